// Examines the locks, pools, queues and schedules of a cluster. It says which calls it needs, and its owner makes them:
//
//   while (true) {
//     const std::vector<Examination::Call> calls = examination.next_calls();
//     if (calls.empty()) break;
//     for each call, in any order: examination.on_answer(call.kind, response), or on_failure(call.kind, ...)
//   }
#pragma once

#include <cstdint>
#include <deque>
#include <string>
#include <string_view>
#include <vector>

#include "base/time.h"
#include "conclave/v1/pool.pb.h"
#include "conclave/v1/queue.pb.h"
#include "conclave/v1/schedule.pb.h"
#include "conclave/v1/session.pb.h"
#include "diagnosis/lock_problems.h"
#include "diagnosis/problem.h"

namespace conclave::diagnosis {

inline constexpr Duration kDefaultLongWait = std::chrono::minutes(5);

class Examination {
 public:
  struct Options {
    std::string prefix;
    // A lock waiter or a queued task that has waited this long is a problem.
    Duration long_wait = kDefaultLongWait;
    // No further page of pools, or of queues, is read beyond this many.
    size_t names_max = SIZE_MAX;
    // The note of a lock can hold anything, so a report that leaves the company has none.
    bool hides_notes = false;
  };
  enum class CallKind : uint8_t {
    kListLocks,
    kDescribeLock,
    kListPools,
    kDescribePool,
    kListQueues,
    kListSessions,
    kListSchedules
  };
  struct Call {
    CallKind kind;
    std::string request;
    [[nodiscard]] std::string_view path() const;
  };
  // The problems of one kind of object: locks, pools, queues or schedules.
  struct Part {
    std::string_view name;
    Problems problems;
    size_t checked = 0;
    bool has_more = false;  // than were checked
    bool has_failed = false;
  };
  struct Report {
    Part locks{.name = "locks"};  // those with waiters, and what retired sessions hold
    Part pools{.name = "pools"};
    Part queues{.name = "queues"};
    Part schedules{.name = "schedules"};
    bool is_partial = false;  // the server has said that the user may not see everything
  };

  explicit Examination(Options options);

  // Returns a few calls that may be made at once. None means that the examination is complete.
  [[nodiscard]] std::vector<Call> next_calls();
  void on_answer(CallKind kind, std::string_view response);
  // The part is reported as not checked, and makes no further calls. Do not call this for NOT_FOUND, which only means
  // that something was deleted after it was listed.
  void on_failure(CallKind kind, std::string_view message, std::string_view remedy);
  [[nodiscard]] bool has_failed(CallKind kind) { return part_of(kind).has_failed; }
  [[nodiscard]] Report finish();

 private:
  [[nodiscard]] Part& part_of(CallKind kind);
  template <class Message>
  void parse_for(CallKind kind, std::string_view response, void (Examination::*handle)(const Message&));
  void on_locks(const v1::LockList& list);
  void on_lock(const v1::LockDescription& lock);
  void list_retired_sessions(int64_t after);
  void on_sessions(const v1::SessionList& list);
  void check_room(std::string_view kind, bool default_is_full, bool is_partial, Part& part) const;
  void on_pools(const v1::PoolList& list);
  void on_pool(const v1::PoolDescription& pool);
  void on_queues(const v1::QueueList& list);
  void list_troubled_schedules(const std::string& after);
  void on_schedules(const v1::ScheduleList& list);
  template <class Request>
  void continue_list(CallKind kind, const std::string& last);

  const Options options_;
  const int64_t long_wait_ms_;
  std::deque<Call> calls_;
  std::vector<ContendedLock> contended_locks_;
  int session_pages_ = 0;
  Report report_;
};

// The problem that stands for a check that has failed.
[[nodiscard]] Problem not_checked(std::string_view what, std::string_view message, std::string_view remedy);

}  // namespace conclave::diagnosis
