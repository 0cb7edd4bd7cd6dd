#include "net/answer_budget.h"

#include <algorithm>
#include <vector>

#include "base/assert.h"

namespace conclave::net {
namespace {

// A namespace and a connection may have this much however full the budget is. It keeps a connection busy.
constexpr size_t kNamespaceAnswerBytesMin = size_t{4} << 20;
constexpr size_t kShareBytesMin = size_t{256} << 10;
constexpr size_t kShareBytesMax = size_t{64} << 20;
// This is twice what a library can ask for with 64 writes that each return the largest value.
constexpr size_t kShareWithFinishedBytesMax = size_t{256} << 20;
// Renewals must not wait because a few streams of their connection are unread.
constexpr size_t kUnreadBeforeCallsWaitBytes = size_t{4} << 20;
// A client has stopped reading if it takes less than a small answer in this time.
constexpr uint32_t kStalledSecondsMax = 5;
// A call that reserves nothing takes its room only later. Waking all of them would mostly make them wait again.
constexpr size_t kWokenPerLineMax = 64;
constexpr uint64_t kFirstShareId = uint64_t{1} << 62;

}  // namespace

// ---- AnswerBudget ----

void AnswerBudget::set_limit(size_t bytes) {
  limit_ = std::min(bytes, kBytesMax);
}

AnswerBudget::Usage& AnswerBudget::usage_of(uint64_t namespace_id) {
  return namespaces_.try_emplace(namespace_id, Usage{.id = namespaces_.size() + 1}).first->second;
}

size_t AnswerBudget::namespace_bytes_max() const {
  return std::max(limit_ - std::min(limit_, all_.bytes()), kNamespaceAnswerBytesMin);
}

bool AnswerBudget::wake() {
  bool has_woken = false;
  for (auto first = waiting_.begin(); first != waiting_.end();) {
    const uint64_t line = first->first.first;
    for (size_t left = kWokenPerLineMax; left > 0 && first != waiting_.end() && first->first.first == line; --left) {
      AnswerHold& hold = *first->second;
      const uint64_t next_line = hold.line_for(hold.need_);
      if (next_line == line) break;
      has_woken = true;
      hold.wait_in(next_line);
      if (next_line == 0) {
        hold.keep(hold.need_.bytes);
        hold.on_room_();
      }
      first = waiting_.lower_bound({line, 0});
    }
    first = waiting_.lower_bound({line + 1, 0});
  }
  return has_woken;
}

// A namespace is short of room before it has used up all, because its connections' shares are very small by then.
bool AnswerBudget::may_be_short() const {
  return all_.bytes() > namespace_bytes_max() / 4 * 3;
}

uint64_t AnswerBudget::namespace_with_most_connections() const {
  const auto most = std::ranges::max_element(namespaces_, {}, [](const auto& each) { return each.second.connections; });
  return most == namespaces_.end() ? 0 : most->first;
}

void AnswerBudget::close_stalled() {
  std::vector<AnswerShare*> stalled;
  for (const auto& [id, share] : shares_) {
    if (share->usage_.unread > kTinyAnswerBytesMax && ++share->stalled_seconds_ >= kStalledSecondsMax)
      stalled.push_back(share);
  }
  std::ranges::stable_sort(stalled, std::greater(), [](const AnswerShare* share) { return share->usage_.bytes(); });
  // A closed connection frees its bytes only later, so all are chosen first.
  std::map<uint64_t, size_t> freed_by_namespace;
  std::vector<AnswerShare*> chosen;
  for (AnswerShare* const share : stalled) {
    size_t& freed = freed_by_namespace[share->namespace_id_];
    if (share->namespace_->bytes() - freed <= namespace_bytes_max() / 4 * 3) continue;
    freed += share->usage_.bytes();
    chosen.push_back(share);
  }
  for (AnswerShare* const share : chosen) share->close_();
}

// ---- AnswerShare ----

AnswerShare::AnswerShare(AnswerBudget& budget, std::function<void()> close)
    : budget_(budget),
      close_(std::move(close)),
      usage_{.id = kFirstShareId + ++budget.last_number_},
      namespace_(&budget.usage_of(0)) {
  budget_.shares_.emplace(usage_.id, this);
  ++namespace_->connections;
}

AnswerShare::~AnswerShare() {
  ASSERT_CMP(usage_.reserved, ==, 0U);
  drop_unread(usage_.unread);
  budget_.shares_.erase(usage_.id);
  --namespace_->connections;
}

void AnswerShare::add_unread(size_t bytes) {
  for (AnswerBudget::Usage* const usage : {&usage_, namespace_, &budget_.all_}) usage->unread += bytes;
}

void AnswerShare::drop_unread(size_t bytes) {
  ASSERT_CMP(bytes, <=, usage_.unread);
  for (AnswerBudget::Usage* const usage : {&usage_, namespace_, &budget_.all_}) usage->unread -= bytes;
  taken_bytes_ += bytes;
  if (taken_bytes_ < kSmallAnswerBytesMax && usage_.unread > 0) return;
  taken_bytes_ = 0;
  stalled_seconds_ = 0;
}

void AnswerShare::join(uint64_t namespace_id) {
  if (namespace_id == namespace_id_ || usage_.bytes() > kSmallAnswerBytesMax) return;
  namespace_->unread -= usage_.unread;
  namespace_->reserved -= usage_.reserved;
  --namespace_->connections;
  namespace_id_ = namespace_id;
  namespace_ = &budget_.usage_of(namespace_id);
  ++namespace_->connections;
  namespace_->unread += usage_.unread;
  namespace_->reserved += usage_.reserved;
}

size_t AnswerShare::bytes_max() const {
  const size_t of_namespace = budget_.namespace_bytes_max();
  return std::clamp((of_namespace - std::min(of_namespace, namespace_->bytes())) / 4, kShareBytesMin, kShareBytesMax);
}

bool AnswerShare::takes_calls() const {
  return usage_.unread <= kUnreadBeforeCallsWaitBytes || usage_.unread <= bytes_max();
}

bool AnswerShare::takes_finished(size_t bytes) const {
  if (bytes <= kTinyAnswerBytesMax || (bytes <= kSmallAnswerBytesMax && usage_.bytes() <= kShareBytesMin)) return true;
  return usage_.bytes() <= kShareWithFinishedBytesMax && namespace_->bytes() <= 3 * budget_.namespace_bytes_max();
}

// ---- AnswerHold ----

uint64_t AnswerHold::line_for(Need need) const {
  const bool reserves = need.bytes > 0;
  const auto line_of = [reserves](const AnswerBudget::Usage& usage, size_t bytes_max) -> uint64_t {
    return (reserves ? usage.bytes() : usage.unread) <= bytes_max ? 0 : 2 * usage.id + (reserves ? 1 : 0);
  };
  const uint64_t own = line_of(share_->usage_, share_->bytes_max());
  return own != 0 || !need.is_large ? own : line_of(*share_->namespace_, share_->budget_.namespace_bytes_max());
}

bool AnswerHold::try_take(Need need) {
  if (share_ == nullptr || (reserved_ > 0 && need.bytes <= reserved_)) return true;
  keep(0);
  if (line_for(need) != 0) return false;
  wait_in(0);
  place_ = {};
  keep(need.bytes);
  return true;
}

bool AnswerHold::take_or_wait(Need need) {
  if (try_take(need)) return true;
  need_ = need;
  // A call that was woken in vain keeps its age.
  if (place_.second == 0) place_.second = ++share_->budget_.last_number_;
  wait_in(line_for(need));
  return false;
}

void AnswerHold::wait_in(uint64_t line) {
  if (line == place_.first) return;
  share_->budget_.waiting_.erase(place_);
  place_.first = line;
  if (line != 0) share_->budget_.waiting_.emplace(place_, this);
}

void AnswerHold::keep(size_t bytes) {
  if (share_ == nullptr || bytes == reserved_) return;
  for (AnswerBudget::Usage* const usage : {&share_->usage_, share_->namespace_, &share_->budget_.all_})
    usage->reserved = usage->reserved - reserved_ + bytes;
  reserved_ = bytes;
}

void AnswerHold::release() {
  wait_in(0);
  keep(0);
}

}  // namespace conclave::net
