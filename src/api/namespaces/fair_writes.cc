#include "api/namespaces/fair_writes.h"

#include <algorithm>
#include <utility>

#include "api/limits.h"
#include "base/mark.h"

namespace conclave::api {
namespace {

using keyspace::ErrorId;

// After a pause, a namespace may write at once what its rate allows in this time.
constexpr Duration kRateBurst = std::chrono::seconds(1);
// etcd's Go client does not retry a refused write, so a write waits this long for its rate first.
constexpr Duration kRateWaitMax = std::chrono::seconds(2);
// A write waits longer for its turn, because none comes during an election.
constexpr Duration kTurnWaitMax = std::chrono::seconds(5);
// These limit the waiting writes of one namespace and of all. A namespace may always have the least.
constexpr size_t kLineCostMin = size_t{256} << 10;
constexpr size_t kLineCostMax = size_t{48} << 20;
constexpr size_t kWaitingCostMax = size_t{128} << 20;

uint64_t write_rate_of(const Account& account) {
  return account.record.limit(keyspace::Limit::kWriteRate);
}

Instant rate_opens_at(const Account& account, bool is_release) {
  return is_release || write_rate_of(account) == 0 ? Instant::min() : account.rate_paid_until - kRateBurst;
}

}  // namespace

bool FairWrites::wants_upload(const Account& account) {
  const uint64_t rate = write_rate_of(account);
  return account.writes.waiting_cost <=
         (rate == 0 ? kUploadsAheadBytes : std::min<uint64_t>(rate / 4, kUploadsAheadBytes));
}

bool FairWrites::has_room(Instant now, const WriteLine& line) const {
  return line.cost_in_flight <= window_.bytes(now) / std::max<size_t>(1, backlogs_.size());
}

bool FairWrites::may_hold(const WriteLine& line) const {
  return line.waiting_cost < kLineCostMin || (line.waiting_cost < kLineCostMax && waiting_cost_ < kWaitingCostMax);
}

void FairWrites::write(Instant now, uint64_t request_id, const Charge& charge, const keyspace::CommandHeader& header,
                       ByteView body) {
  const size_t cost = body.size() + kWriteOverheadBytes;
  admitted_.emplace(request_id, Admitted{.charge = charge, .cost = cost});
  if (charge.grown) charge.grown->pending.add(charge.growth);
  Account& account = *charge.account;
  WriteLine& line = charge.is_release ? account.releases : account.writes;
  const bool is_too_fast = rate_opens_at(account, charge.is_release) > now;
  if (line.waiting.empty() && !is_too_fast && has_room(now, line)) return send(now, request_id, header, body);
  if (!may_hold(line)) {
    if (charge.is_release) return send(now, request_id, header, body);
    return refuse(request_id,
                  is_too_fast ? account.refuse(now, ErrorId::kNamespaceWriteRate) : ErrorId::kTooManyRequests);
  }
  REACHED(namespace_write_waits);
  if (std::ranges::none_of(backlogs_, [&](const Backlog& each) { return &each.line() == &line; })) {
    backlogs_.push_back({.account = charge.account, .is_release = charge.is_release});
    next_deadline_ = now;
  }
  HeldWrite& held = line.waiting.emplace_back(
      HeldWrite{.request_id = request_id, .header = header, .body = std::string(body), .arrived_at = now});
  if (header.lease_keys) held.lease_keys.emplace(*header.lease_keys);
  held.header.lease_keys.reset();
  line.waiting_cost += cost;
  waiting_cost_ += cost;
}

void FairWrites::send(Instant now, uint64_t request_id, const keyspace::CommandHeader& header, ByteView body) {
  const auto& [charge, cost] = admitted_.at(request_id);
  Account& account = *charge.account;
  (charge.is_release ? account.releases : account.writes).cost_in_flight += cost;
  account.write_count.add(now, 1);
  account.written_bytes.add(now, cost);
  if (const uint64_t rate = write_rate_of(account); rate != 0 && !charge.is_release) {
    account.rate_paid_until = std::max(account.rate_paid_until, now) + Duration(std::chrono::seconds(1)) *
                                                                           static_cast<int64_t>(cost) /
                                                                           static_cast<int64_t>(rate);
  }
  sink_.send(request_id, header, body);
}

void FairWrites::refuse(uint64_t request_id, ErrorId error) {
  forget(request_id);
  sink_.refuse(request_id, error);
}

void FairWrites::forget(uint64_t request_id) {
  const auto entry = admitted_.extract(request_id);
  const Charge& charge = entry.mapped().charge;
  if (charge.grown) charge.grown->pending.add(charge.growth, -1);
}

void FairWrites::on_finished(Instant now, uint64_t request_id, bool was_applied) {
  const auto found = admitted_.find(request_id);
  if (found == admitted_.end()) return;
  const auto& [charge, cost] = found->second;
  WriteLine& line = charge.is_release ? charge.account->releases : charge.account->writes;
  line.cost_in_flight -= cost;
  if (was_applied) window_.record_applied(now, cost);
  if (!line.waiting.empty()) next_deadline_ = now;
  forget(request_id);
}

bool FairWrites::run(Instant now) {
  if (now < next_deadline_) return false;
  next_deadline_ = kNever;
  bool has_run = false;
  // The sink may add lines.
  for (const Backlog& backlog : std::vector(backlogs_)) {
    while (!backlog.line().waiting.empty() && run_first(now, backlog)) has_run = true;
  }
  std::erase_if(backlogs_, [](const Backlog& backlog) { return backlog.line().waiting.empty(); });
  return has_run;
}

bool FairWrites::run_first(Instant now, const Backlog& backlog) {
  WriteLine& line = backlog.line();
  const HeldWrite& first = line.waiting.front();
  const Instant opens_at = rate_opens_at(*backlog.account, backlog.is_release);
  const bool is_too_fast = opens_at > now;
  const Instant gives_up_at = first.arrived_at + (is_too_fast ? kRateWaitMax : kTurnWaitMax);
  const bool has_turn = !is_too_fast && has_room(now, line);
  if (!has_turn && now < gives_up_at) {
    next_deadline_ = std::min({next_deadline_, gives_up_at, is_too_fast ? opens_at : kNever});
    return false;
  }
  HeldWrite write = std::move(line.waiting.front());
  line.waiting.pop_front();
  line.waiting_cost -= write.body.size() + kWriteOverheadBytes;
  waiting_cost_ -= write.body.size() + kWriteOverheadBytes;
  if (backlog.is_release || (has_turn && sink_.is_wanted(write.request_id))) {
    if (write.lease_keys) write.header.lease_keys = *write.lease_keys;
    send(now, write.request_id, write.header, write.body);
  } else {
    REACHED(namespace_write_refused);
    refuse(write.request_id,
           is_too_fast ? backlog.account->refuse(now, ErrorId::kNamespaceWriteRate) : ErrorId::kTooManyRequests);
  }
  return true;
}

}  // namespace conclave::api
