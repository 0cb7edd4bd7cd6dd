#include "diagnosis/examination.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include <fmt/format.h>

#include "conclave/v1/methods.h"
#include "diagnosis/namespace_problems.h"
#include "diagnosis/schedule_problems.h"
#include "diagnosis/session_problems.h"
#include "diagnosis/work_problems.h"

namespace conclave::diagnosis {
namespace {

// Each lock with waiters takes a call.
constexpr uint32_t kContendedLocksMax = 500;
constexpr size_t kCallsAtOnceMax = 25;
// A page has 100 sessions, and the server asks the leader about each.
constexpr int kSessionPagesMax = 10;

// The lists of pools and queues take no prefix, so they are begun just before it. A character is never cut in two.
std::string name_before(std::string prefix) {
  while (!prefix.empty() && (static_cast<unsigned char>(prefix.back()) & 0xc0U) == 0x80U) prefix.pop_back();
  if (!prefix.empty()) prefix.pop_back();
  return prefix;
}

template <class Request>
Examination::Call list_after(Examination::CallKind kind, const std::string& after) {
  Request request;
  request.set_after(after);
  return {.kind = kind, .request = request.SerializeAsString()};
}

template <class Request>
Examination::Call describe_named(Examination::CallKind kind, const std::string& name) {
  Request request;
  request.set_name(name);
  return {.kind = kind, .request = request.SerializeAsString()};
}

void append(Problems more, Problems& problems) {
  std::ranges::move(more, std::back_inserter(problems));
}

}  // namespace

Problem not_checked(std::string_view what, std::string_view message, std::string_view remedy) {
  return make_problem({}, kWarning, "not_checked", fmt::format("the {} could not be checked: {}", what, message),
                      std::string(remedy.empty() ? "Try again." : remedy));
}

std::string_view Examination::Call::path() const {
  switch (kind) {
    case CallKind::kListLocks:
      return rpc::locks::kList.path;
    case CallKind::kDescribeLock:
      return rpc::locks::kDescribe.path;
    case CallKind::kListPools:
      return rpc::pools::kList.path;
    case CallKind::kDescribePool:
      return rpc::pools::kDescribe.path;
    case CallKind::kListQueues:
      return rpc::queues::kList.path;
    case CallKind::kListSessions:
      return rpc::sessions::kList.path;
    case CallKind::kListSchedules:
      return rpc::schedules::kList.path;
  }
  std::unreachable();
}

Examination::Examination(Options options)
    : options_(std::move(options)),
      long_wait_ms_(std::chrono::ceil<std::chrono::milliseconds>(options_.long_wait).count()) {
  v1::ListLocks locks;
  locks.set_prefix(options_.prefix);
  locks.set_count(kContendedLocksMax);
  locks.set_only_waited_for(true);
  calls_.push_back({.kind = CallKind::kListLocks, .request = locks.SerializeAsString()});
  calls_.push_back(list_after<v1::ListPools>(CallKind::kListPools, name_before(options_.prefix)));
  calls_.push_back(list_after<v1::ListQueues>(CallKind::kListQueues, name_before(options_.prefix)));
  list_retired_sessions(0);
  list_troubled_schedules({});
}

std::vector<Examination::Call> Examination::next_calls() {
  std::vector<Call> calls;
  for (; !calls_.empty() && calls.size() < kCallsAtOnceMax; calls_.pop_front()) {
    if (!part_of(calls_.front().kind).has_failed) calls.push_back(std::move(calls_.front()));
  }
  return calls;
}

void Examination::on_answer(CallKind kind, std::string_view response) {
  switch (kind) {
    case CallKind::kListLocks:
      return parse_for(kind, response, &Examination::on_locks);
    case CallKind::kDescribeLock:
      return parse_for(kind, response, &Examination::on_lock);
    case CallKind::kListPools:
      return parse_for(kind, response, &Examination::on_pools);
    case CallKind::kDescribePool:
      return parse_for(kind, response, &Examination::on_pool);
    case CallKind::kListQueues:
      return parse_for(kind, response, &Examination::on_queues);
    case CallKind::kListSessions:
      return parse_for(kind, response, &Examination::on_sessions);
    case CallKind::kListSchedules:
      return parse_for(kind, response, &Examination::on_schedules);
  }
}

void Examination::on_failure(CallKind kind, std::string_view message, std::string_view remedy) {
  Part& part = part_of(kind);
  if (!std::exchange(part.has_failed, true)) part.problems.push_back(not_checked(part.name, message, remedy));
}

Examination::Report Examination::finish() {
  // The answers may have come in any order.
  std::ranges::sort(contended_locks_, {}, &ContendedLock::name);
  if (options_.hides_notes) {
    for (ContendedLock& lock : contended_locks_) lock.owner.clear_note();
  }
  append(lock_problems(contended_locks_, long_wait_ms_), report_.locks.problems);
  std::ranges::stable_sort(report_.pools.problems, {}, &Problem::name);
  return std::move(report_);
}

Examination::Part& Examination::part_of(CallKind kind) {
  if (kind == CallKind::kListQueues) return report_.queues;
  if (kind == CallKind::kListSchedules) return report_.schedules;
  return kind == CallKind::kListPools || kind == CallKind::kDescribePool ? report_.pools : report_.locks;
}

template <class Message>
void Examination::parse_for(CallKind kind, std::string_view response, void (Examination::*handle)(const Message&)) {
  Message message;
  if (!message.ParseFromArray(response.data(), static_cast<int>(response.size())))
    return on_failure(kind, "the server's response cannot be parsed", {});
  (this->*handle)(message);
}

void Examination::on_locks(const v1::LockList& list) {
  if (list.more()) report_.locks.has_more = true;
  for (const v1::LockDescription& lock : list.locks())
    calls_.push_back(describe_named<v1::DescribeLock>(CallKind::kDescribeLock, lock.name()));
}

void Examination::on_lock(const v1::LockDescription& lock) {
  ++report_.locks.checked;
  contended_locks_.emplace_back(lock);
}

void Examination::list_retired_sessions(int64_t after) {
  v1::ListSessions request;
  request.set_after(after);
  request.set_details(true);
  request.set_retired(true);
  calls_.push_back({.kind = CallKind::kListSessions, .request = request.SerializeAsString()});
}

void Examination::on_sessions(const v1::SessionList& list) {
  for (const v1::SessionDescription& session : list.sessions())
    append(session_problems(session, options_.prefix, long_wait_ms_), report_.locks.problems);
  if (!list.more() || list.sessions().empty()) return;
  if (++session_pages_ < kSessionPagesMax) return list_retired_sessions(list.sessions().rbegin()->session());
  report_.locks.has_more = true;
}

void Examination::check_room(std::string_view kind, bool default_is_full, bool is_partial, Part& part) const {
  // An operator who asks about one prefix is told nothing else.
  if (!default_is_full || (!options_.prefix.empty() && !is_partial)) return;
  Problem problem = no_room_in_default(kind);
  // Each page says so.
  if (std::ranges::count(part.problems, problem.finding().name(),
                         [](const Problem& each) { return each.finding().name(); }) == 0)
    part.problems.push_back(std::move(problem));
}

void Examination::on_pools(const v1::PoolList& list) {
  check_room("pool", list.default_is_full(), list.partial(), report_.pools);
  report_.is_partial = report_.is_partial || list.partial();
  for (const v1::PoolDescription& pool : list.pools()) {
    if (!pool.name().starts_with(options_.prefix)) continue;
    ++report_.pools.checked;
    if (needs_workers(pool)) {
      calls_.push_back(describe_named<v1::DescribePool>(CallKind::kDescribePool, pool.name()));
    } else {
      on_pool(pool);
    }
  }
  if (list.more() && !list.pools().empty())
    continue_list<v1::ListPools>(CallKind::kListPools, list.pools().rbegin()->name());
}

void Examination::on_pool(const v1::PoolDescription& pool) {
  append(pool_problems(pool), report_.pools.problems);
}

void Examination::on_queues(const v1::QueueList& list) {
  check_room("queue", list.default_is_full(), list.partial(), report_.queues);
  for (const v1::QueueDescription& queue : list.queues()) {
    if (!queue.name().starts_with(options_.prefix)) continue;
    ++report_.queues.checked;
    append(queue_problems(queue, long_wait_ms_), report_.queues.problems);
  }
  if (list.more() && !list.queues().empty())
    continue_list<v1::ListQueues>(CallKind::kListQueues, list.queues().rbegin()->name());
}

void Examination::list_troubled_schedules(const std::string& after) {
  v1::ListSchedules request;
  request.set_prefix(options_.prefix);
  request.set_after(after);
  request.set_only_troubled(true);
  calls_.push_back({.kind = CallKind::kListSchedules, .request = request.SerializeAsString()});
}

void Examination::on_schedules(const v1::ScheduleList& list) {
  Part& part = report_.schedules;
  part.checked += list.examined();
  for (const v1::ScheduleDescription& schedule : list.schedules()) append(schedule_problems(schedule), part.problems);
  part.has_more = list.more() && part.checked >= options_.names_max;
  if (list.more() && !part.has_more) list_troubled_schedules(list.last());
}

template <class Request>
void Examination::continue_list(CallKind kind, const std::string& last) {
  if (last > options_.prefix && !last.starts_with(options_.prefix)) return;
  Part& part = part_of(kind);
  part.has_more = part.checked >= options_.names_max;
  if (!part.has_more) calls_.push_back(list_after<Request>(kind, last));
}

}  // namespace conclave::diagnosis
