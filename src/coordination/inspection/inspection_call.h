// Base classes for operators' calls, which read the state in slices and may then propose a command. They do no I/O:
// the server gives each call an InspectionHost (api/native/inspection.h).
#pragma once

#include <algorithm>
#include <memory>
#include <string>
#include <utility>

#include "access/check.h"
#include "base/assert.h"
#include "base/rate_limit.h"
#include "base/time.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/refusal.h"
#include "coordination/inspection/ages.h"
#include "coordination/inspection/forced_action.h"
#include "coordination/inspection/listing.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

class Pools;
class Queues;
class SessionsBackend;
class Timers;

// One call's connection to its server and its client. At most one request to the replica may be pending.
class InspectionHost {
 public:
  virtual ~InspectionHost() = default;
  [[nodiscard]] virtual Instant now() = 0;
  [[nodiscard]] virtual const keyspace::Keyspace& keyspace() = 0;
  [[nodiscard]] virtual keyspace::ClusterHistory cluster() = 0;
  [[nodiscard]] virtual const Pools& pools() = 0;
  [[nodiscard]] virtual const Queues& queues() = 0;
  [[nodiscard]] virtual const Timers& timers() = 0;
  [[nodiscard]] virtual const Ages& ages() = 0;
  [[nodiscard]] virtual const SessionsBackend& backend() = 0;
  // Returns the address of the session's client, or an empty string if the session is not attached to this server.
  [[nodiscard]] virtual std::string address_of(int64_t session) = 0;
  [[nodiscard]] virtual access::Check check_caller() = 0;
  [[nodiscard]] virtual const access::Rules& access_rules() = 0;
  // Returns whether the namespace has room for a new queue, and if so keeps it until this call ends. A service declares
  // hundreds at once, and each would otherwise see the same last place.
  [[nodiscard]] virtual bool reserve_queue(const std::string& name) = 0;
  // Returns this server's write rate for the namespace of a queue or pool, as it stands now.
  [[nodiscard]] virtual RateLimit write_rate_of(ByteView name) = 0;

  // Starts a linearizable read round, and then does as begin().
  virtual void read() = 0;
  // Calls run_step(), at once and in later turns, until it returns true.
  virtual void begin() = 0;
  // Proposes a command and calls applied(). If the command is refused, the call ends with that error.
  virtual void write(const keyspace::CommandHeader& header, ByteView body) = 0;
  virtual void request_lease_ttl(LeaseId lease) = 0;
  virtual void set_timer(Instant at) = 0;
  // Like set_timer(), but the timer fires early if the key is deleted. A very large entry may delete it unnoticed.
  virtual void wait_for_deletion(const std::string& key, Instant deadline) = 0;
  // Logs that an operator ended a session or lock by force.
  virtual void log_forced_action(ForcedAction action) = 0;

  // These end the call.
  virtual void answer(std::string message) = 0;
  virtual void fail(const v1::Error& error) = 0;
};

// A call that reads the state after a linearizable read round.
class InspectionCall {
 public:
  explicit InspectionCall(InspectionHost& host) : host_(host) {}
  InspectionCall(const InspectionCall&) = delete;
  InspectionCall& operator=(const InspectionCall&) = delete;
  virtual ~InspectionCall() = default;

  virtual void on_request(ByteView message) = 0;
  // Does one slice of work. Returns true once the call has responded or started its next asynchronous step.
  [[nodiscard]] virtual bool run_step(uint32_t& units) = 0;
  virtual void applied(const keyspace::Reply& /*reply*/) { UNREACHABLE(); }
  // Returns true if the call has answered although its write was refused.
  [[nodiscard]] virtual bool answers_refusal() { return false; }
  virtual void on_lease_ttl(int64_t /*left_ms*/) { UNREACHABLE(); }
  virtual void on_timer(Instant /*now*/) { UNREACHABLE(); }

 protected:
  [[nodiscard]] InspectionHost& host() const { return host_; }
  [[nodiscard]] keyspace::KeyspaceView view() { return keyspace::KeyspaceView(host_.keyspace()); }
  // It is empty while access control is disabled.
  [[nodiscard]] std::string caller_name() const {
    const access::Rights* const rights = host_.check_caller().rights();
    return rights == nullptr ? "" : rights->name;
  }
  static void spend_budget(uint32_t& units, uint32_t used) { units -= std::min(units, used); }

  void read() { host_.read(); }
  void begin() { host_.begin(); }
  void write_command(const std::string& internal) { host_.write({.kind = keyspace::CommandKind::kInternal}, internal); }
  void answer(std::string message) { host_.answer(std::move(message)); }
  void fail(const v1::Error& error) { host_.fail(error); }

  // Ends the call with an error and returns false if the request cannot be parsed.
  template <class Message>
  [[nodiscard]] bool parse_request(ByteView bytes, Message& message) {
    if (message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return true;
    fail(native_error(keyspace::ErrorId::kMalformed));
    return false;
  }
  [[nodiscard]] bool check_name(const std::string& name) {
    const std::optional<std::string_view> name_error = validate_name(name);
    if (name_error) fail(native_error(keyspace::GrpcCode::kInvalidArgument, reason::kInvalidName, *name_error));
    return !name_error;
  }
  [[nodiscard]] bool check(bool holds, std::string_view error_message) {
    if (!holds) fail(native_error(keyspace::GrpcCode::kInvalidArgument, reason::kInvalidRequest, error_message));
    return holds;
  }
  // Ends the call and returns false if there is a refusal.
  [[nodiscard]] bool check(const std::optional<DetailedRefusal>& refusal) {
    if (refusal) fail(native_error(*refusal));
    return !refusal;
  }
  // Checks the fields that the requests for lists of names have in common.
  template <class Request>
  [[nodiscard]] bool check_page(const Request& request) {
    const bool is_short = std::max(request.prefix().size(), request.after().size()) <= kNameBytesMax;
    return check(is_short, "a name has at most 512 bytes") &&
           check(request.count() <= kListedNamesMax, "at most 1,000 names fit into one page");
  }
  template <class Request>
  [[nodiscard]] static size_t page_size_of(const Request& request) {
    return request.count() == 0 ? kDefaultPageSize : request.count();
  }

 private:
  InspectionHost& host_;
};

// A call that reads the state, proposes a guarded command, and starts over if a guard fails.
class ReadModifyWriteCall : public InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 protected:
  virtual void done() {}
  virtual void on_name_conflict(const keyspace::Reply& /*reply*/, const DetailedRefusal& conflict) {
    fail(native_error(conflict));
  }
  // If so, done() is called whatever has become of the command.
  [[nodiscard]] virtual bool may_skip_write() const { return false; }
  bool answers_refusal() final {
    const bool may_skip = may_skip_write();
    if (may_skip) done();
    return may_skip;
  }
  void applied(const keyspace::Reply& reply) final {
    if (may_skip_write()) return done();
    if (reply.error == keyspace::ErrorId::kGuardFailed || reply.error == keyspace::ErrorId::kLeaseNotFound) {
      if (++conflicts_ < kConflictsMax) return begin();
      fail(native_error(keyspace::GrpcCode::kResourceExhausted, reason::kOverloaded,
                        "others keep changing what this call needs: try again later"));
    } else if (const std::optional<DetailedRefusal> conflict = name_conflict_of(reply)) {
      on_name_conflict(reply, *conflict);
    } else if (reply.error != keyspace::ErrorId::kNone) {
      fail(native_error(reply.error));
    } else {
      conflicts_ = 0;
      done();
    }
  }

 private:
  static constexpr int kConflictsMax = 100;  // in a row
  int conflicts_ = 0;
};

// The table of methods (api/methods.cc) names one of these for each operator's call.
using InspectionFactory = std::unique_ptr<InspectionCall> (*)(InspectionHost& host);

template <class Call>
std::unique_ptr<InspectionCall> make_inspection(InspectionHost& host) {
  return std::make_unique<Call>(host);
}

}  // namespace conclave::coordination
