// The interface through which Coordinator reaches the replica and its clients.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "access/check.h"
#include "base/bytes.h"
#include "base/time.h"
#include "base/types.h"
#include "conclave/v1/session.pb.h"
#include "coordination/common/refusal.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

struct TaskName;

using BackendRequestId = uint64_t;
using StreamId = uint64_t;

struct ClusterQuota {
  int64_t quota_bytes = 0;  // zero means none
  int64_t stored_bytes = 0;
  bool is_full = false;
};

// Each request gets exactly one result through the matching callback of Coordinator, possibly before the call returns.
class SessionsBackend {
 public:
  virtual ~SessionsBackend() = default;
  // Returns the applied state. Keys must not be read while is_readable() is false, which means that a large entry is
  // only partly applied.
  [[nodiscard]] virtual const keyspace::View& view() const = 0;
  [[nodiscard]] virtual bool is_readable() const = 0;
  // Returns whether further committed entries follow the one that was last applied.
  [[nodiscard]] virtual bool has_entries_to_apply() const { return false; }
  // Returns whether such entries were left at the end of the last turn, so that other servers may have applied them.
  [[nodiscard]] virtual bool has_backlog() const { return false; }
  [[nodiscard]] virtual bool is_stopping() const { return false; }
  // Proposes a command that gives back or drains, and so meets no limit of a namespace.
  virtual void write(BackendRequestId request_id, const keyspace::CommandHeader& header, ByteView body) = 0;
  // Proposes a command of the leader that meets the quotas, the write rate and the limit of memory, as a client's does.
  // It must put keys of only one namespace.
  virtual void write_for_users(BackendRequestId request_id, const keyspace::CommandHeader& header, ByteView body) {
    write(request_id, header, body);
  }
  // Starts a linearizable read round. It completes once the state includes every write acknowledged before this call.
  virtual void read(BackendRequestId request_id) = 0;
  // Renews the leases. The result contains the TTL of each.
  virtual void keep_alive(BackendRequestId request_id, std::vector<LeaseId> leases) = 0;
  // Returns whether the cluster's quota, or that of the queue's namespace, makes it refuse writes.
  [[nodiscard]] virtual bool is_quota_full(ByteView /*queue*/) const { return false; }
  // Returns whether this much more data below the name would fit into the quotas.
  [[nodiscard]] virtual bool has_room_below(ByteView /*name*/, size_t /*bytes*/) const { return true; }
  [[nodiscard]] virtual ClusterQuota cluster_quota() const { return {}; }
  // Returns whether the disks or this server's memory are used up, so that enqueues fail.
  [[nodiscard]] virtual bool is_out_of_room() const { return false; }
  // Returns whether a stack trace of this size may be stored, and if so, charges it to the command being planned.
  [[nodiscard]] virtual bool admit_stack_trace(const TaskName& /*task*/, size_t /*bytes*/) { return true; }
  // Returns false while this server applies old entries, as it does after a restart.
  [[nodiscard]] virtual bool is_up_to_date(Instant /*now*/) const { return true; }
  // Returns false if a new claim on the name would have to wait, and its namespace has reached its limit of waiters.
  [[nodiscard]] virtual bool may_queue_claim(StreamId, SessionId, ByteView /*name*/) { return true; }
  // Only schedules may use the wall clock, and the leader only a reading that is near those of a majority.
  [[nodiscard]] virtual int64_t wall_milliseconds() const { return 0; }
  [[nodiscard]] virtual bool is_near_majority(Instant /*now*/, int64_t /*wall_ms*/) const { return false; }
  // Returns a hash of kSecretHashBytes bytes.
  [[nodiscard]] virtual std::string hash_of(ByteView secret) const = 0;
  // Sends a response on an open stream. It must not call back into Coordinator.
  virtual void send(StreamId stream, v1::SessionResponse&& response) = 0;

  // ---- Access control. The defaults allow everything. ----
  // Returns a refusal if the stream's caller does not meet the requirements. A refusal is audited and sent to the
  // client only if `is_state_current` is set, which means that the state is no older than the request. Pass the session
  // if its secret has been verified, and zero otherwise.
  using Requirements = std::function<void(access::Check& check)>;
  [[nodiscard]] virtual std::optional<Refusal> check_access(StreamId, SessionId, const Requirements&,
                                                            bool /*is_state_current*/) {
    return std::nullopt;
  }
  // Called once the session of a unary call is attached. Returns a refusal if its request must not run.
  [[nodiscard]] virtual std::optional<Refusal> admit_call(StreamId, const v1::SessionRequest&) { return std::nullopt; }
  // Like write(), but the command fails with kAuthOldRevision if a permission is revoked before it is applied.
  virtual void write_checked(StreamId, BackendRequestId request_id, const keyspace::CommandHeader& header,
                             ByteView body) {
    write(request_id, header, body);
  }
  // Returns false if the session may no longer be renewed because its user was deleted.
  [[nodiscard]] virtual bool may_renew(StreamId, SessionId) { return true; }
  // Returns whether the session may be given items or tasks of the named pool or queue.
  [[nodiscard]] virtual bool may_work(SessionId, ByteView /*name*/) { return true; }
  // Returns whether the user of that name may put tasks into the queue.
  [[nodiscard]] virtual bool may_put_tasks(std::string_view /*user*/, ByteView /*queue*/) const { return true; }
  [[nodiscard]] virtual bool has_access_control() const { return false; }
  // Begins a check of the user of that name, who fails it if there is none. A closed namespace makes no difference.
  [[nodiscard]] virtual access::Check check_user(std::string_view /*user*/) const { return {}; }
};

}  // namespace conclave::coordination
