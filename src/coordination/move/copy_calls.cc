// Moves.Describe, ReadCopy and WriteCopy.
#include <algorithm>
#include <optional>
#include <string>

#include "base/key_layout.h"
#include "coordination/move/facts.h"
#include "coordination/move/move_call.h"

namespace conclave::coordination {
namespace {

// A page has more only if one key is larger.
constexpr size_t kCopyPageBytes = size_t{1} << 20;
constexpr int kCopyPageKeysMax = 1024;

class DescribeMoveCall final : public InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 protected:
  void on_request(ByteView message) override {
    if (parse_request(message, request_)) read();
  }
  bool run_step(uint32_t& /*units*/) override {
    const keyspace::Namespace* const space = host().keyspace().namespaces().named(request_.name());
    answer(move_status_of(site_of(host()), request_.name(), space).SerializeAsString());
    return true;
  }

 private:
  v1::DescribeMove request_;
};

// Nothing can be written, so the pages need no common revision, which the writes of others could get compacted.
class ReadCopyCall final : public MoveCall<v1::ReadCopyPage> {
 public:
  using MoveCall::MoveCall;

 protected:
  bool run_move_step(const keyspace::Namespace& space, uint32_t& units) override {
    if (space.move.state != keyspace::MoveState::kDrained) return refuse_as_conflict("the namespace is not drained");
    if (request().facts()) {
      spend_budget(units, units);
      scan_.emplace(fact_ranges_of(space), request().cursor());
      page_.Clear();
      if (!read_facts(host(), *scan_, *page_.mutable_facts())) return false;
    } else {
      if (!scan_) scan_.emplace(ranges_of(space, {kUsersKind}), request().cursor());
      if (!scan_->run(view(), units, [this](const OwnedScan::Entry& entry) { return add_key(entry); }) && !is_full_)
        return false;
    }
    page_.set_cursor(scan_->cursor());
    return end_with(page_);
  }

 private:
  [[nodiscard]] bool add_key(const OwnedScan::Entry& entry) {
    bytes_ += entry.key.size() + entry.value.size();
    is_full_ = page_.keys_size() == kCopyPageKeysMax || (page_.keys_size() > 0 && bytes_ > kCopyPageBytes);
    if (is_full_) return false;
    v1::CopiedKey& key = *page_.add_keys();
    key.set_key(std::string(entry.key));
    key.set_value(std::string(entry.value));
    key.set_create_revision(entry.create.value());
    return true;
  }

  std::optional<OwnedScan> scan_;
  v1::CopyPage page_;
  size_t bytes_ = 0;
  bool is_full_ = false;
};

class WriteCopyCall final : public MoveCall<v1::WriteCopyPage> {
 public:
  using MoveCall::MoveCall;

 protected:
  bool run_move_step(const keyspace::Namespace& space, uint32_t& /*units*/) override {
    if (space.move.state != keyspace::MoveState::kArriving) return refuse_as_conflict("the namespace is not arriving");
    const uint64_t written = pages_written(view(), space.name);
    if (request().page() < written) return end_with(v1::CopyPageWritten());
    if (request().page() > written) return refuse(invalid_request("an earlier page is missing"));
    const std::string counter = pages_record_key(space.name);
    const keyspace::Record* const before = view().system_record(counter);
    CommandBuilder command = command_of_move();
    command.if_record_written_at(counter, before == nullptr ? LogIndex() : before->last_write_index)
        .put_record(counter, keyspace::encode_number_record(written + 1), {});
    if (const std::string_view fault = add_page(space, command); !fault.empty()) return refuse(invalid_request(fault));
    write_command(command.build());
    return true;
  }

 private:
  // Returns what is wrong with the page, or an empty string.
  [[nodiscard]] std::string_view add_page(const keyspace::Namespace& space, CommandBuilder& command) {
    if (request().keys_size() > kCopyPageKeysMax || static_cast<size_t>(request().facts_size()) > kFactsPerPageMax)
      return "a page has at most 1,024 keys and 128 facts";
    const keyspace::Namespaces& namespaces = host().keyspace().namespaces();
    constexpr std::string_view kForeign =
        "the copy has a key that belongs to another namespace here; `conclave doctor` names the overlap";
    int64_t created = 0;
    for (const v1::CopiedKey& key : request().keys()) {
      if (key.key().starts_with(kReservedKeyPrefix) || namespaces.of_key(key.key()) != &space) return kForeign;
      // The order of creation is the order of a queue.
      if (std::exchange(created, key.create_revision()) != key.create_revision()) command.next_revision();
      command.put(key.key(), key.value(), {});
    }
    for (const v1::Fact& fact : request().facts()) {
      if (namespaces.of_name(fact.name()) != &space) return kForeign;
      if (const std::string_view fault = add_fact(host(), fact, command); !fault.empty()) return fault;
    }
    return {};
  }
};

}  // namespace

constinit const InspectionFactory kDescribeMove = make_inspection<DescribeMoveCall>;
constinit const InspectionFactory kReadCopy = make_inspection<ReadCopyCall>;
constinit const InspectionFactory kWriteCopy = make_inspection<WriteCopyCall>;

}  // namespace conclave::coordination
