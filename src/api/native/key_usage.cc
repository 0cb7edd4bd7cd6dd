#include "api/native/key_usage.h"

#include <algorithm>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "api/gate/needs.h"
#include "conclave/v1/keys.pb.h"

namespace conclave::api {
namespace {

constexpr uint32_t kUsageKeysPerStep = 256;
constexpr uint32_t kDefaultUsageParts = 20;
constexpr uint32_t kUsagePartsMax = 1000;
constexpr size_t kUsagePartBytesMax = 1024;

// The keys of one part are adjacent, so only the current part and the largest ones are kept.
class KeyUsageCall final : public coordination::InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 protected:
  void on_request(ByteView message) override {
    if (!parse_request(message, request_)) return;
    if (!check(request_.count() <= kUsagePartsMax, "at most 1,000 prefixes fit into the answer")) return;
    next_key_ = request_.prefix();
    read();
  }
  bool run_step(uint32_t& units) override {
    if (!std::exchange(has_begun_, true)) find_outputs();
    while (units > 0 && next_key_) {
      spend_budget(units, kUsageKeysPerStep);
      next_key_ = view().scan({.begin = *next_key_, .kind = keyspace::KeyRange::Kind::kFrom}, kUsageKeysPerStep,
                              [this](const keyspace::KeyValue& key) { return add(key); });
    }
    if (next_key_) return false;
    finish_part();
    while (!outputs_.empty()) {
      part_.set_prefix(outputs_.begin()->first);
      finish_part();
    }
    for (auto& [bytes, part] : largest_) *usage_.add_largest() = std::move(part);
    answer(usage_.SerializeAsString());
    return true;
  }

 private:
  [[nodiscard]] ByteView part_of(ByteView key) const {
    // A slash at the very beginning ends no part, or all keys of Kubernetes would be in "/".
    const size_t slash = key.find('/', request_.prefix().size() + 1);
    return key.substr(0, slash == ByteView::npos ? slash : slash + 1).substr(0, kUsagePartBytesMax);
  }
  // Results and stack traces count where the tasks of their queue do.
  void find_outputs() {
    for (const auto& [queue, bytes] : host().keyspace().tables().task_outputs().by_queue()) {
      const std::string tasks = queue + '/';
      if (tasks.starts_with(request_.prefix())) outputs_[std::string(part_of(tasks))].add(bytes);
    }
  }
  // Returns false at the first key without the prefix.
  [[nodiscard]] bool add(const keyspace::KeyValue& key) {
    if (!key.key.starts_with(request_.prefix())) return false;
    const ByteView part = part_of(key.key);
    if (part != part_.prefix()) {
      finish_part();
      part_.set_prefix(std::string(part));
    }
    part_.set_keys(part_.keys() + 1);
    part_.set_bytes(part_.bytes() +
                    static_cast<int64_t>(keyspace::Store::live_bytes_of(key.key.size(), key.value.size())));
    return true;
  }
  void finish_part() {
    if (const auto outputs = outputs_.extract(part_.prefix())) {
      part_.set_result_bytes(outputs.mapped().results);
      part_.set_stack_trace_bytes(outputs.mapped().stack_traces);
      part_.set_bytes(part_.bytes() + part_.result_bytes() + part_.stack_trace_bytes());
    }
    if (part_.bytes() == 0) return;
    usage_.set_result_bytes(usage_.result_bytes() + part_.result_bytes());
    usage_.set_stack_trace_bytes(usage_.stack_trace_bytes() + part_.stack_trace_bytes());
    usage_.set_keys(usage_.keys() + part_.keys());
    usage_.set_bytes(usage_.bytes() + part_.bytes());
    const bool is_full = largest_.size() == (request_.count() == 0 ? kDefaultUsageParts : request_.count());
    if (!is_full || part_.bytes() > largest_.rbegin()->first) {
      largest_.emplace(part_.bytes(), part_);
      if (is_full) largest_.erase(std::prev(largest_.end()));
    }
    part_.Clear();
  }

  v1::GetKeyUsage request_;
  std::optional<std::string> next_key_;
  bool has_begun_ = false;
  std::map<std::string, keyspace::OutputBytes> outputs_;  // of the parts that are not finished
  v1::PrefixUsage part_;
  std::multimap<int64_t, v1::PrefixUsage, std::greater<>> largest_;
  v1::KeyUsage usage_;
};

}  // namespace

void key_usage_needs(access::Check& check, ByteView message) {
  const std::string prefix = needs::field_of(&v1::GetKeyUsage::prefix, message);
  // The lowest key is a zero byte, which is where a permission for all keys begins.
  prefix.empty() ? check.require_read({.begin = ByteView("\0", 1), .kind = keyspace::KeyRange::Kind::kFrom})
                 : check.require_read_prefix(prefix);
}

constinit const coordination::InspectionFactory kKeyUsage = coordination::make_inspection<KeyUsageCall>;

}  // namespace conclave::api
