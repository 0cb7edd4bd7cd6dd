// Lets namespaces take turns at writing, and enforces their write rates (docs/internals/namespaces.md).
//
// Writes pass through the log in order, so a namespace's throughput is proportional to what it has in flight. The
// namespaces that have writes waiting each get an equal share of a window. One that stays below that share never waits.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <unordered_map>
#include <vector>

#include "api/admission/accounts.h"
#include "base/bytes.h"
#include "base/time.h"
#include "keyspace/store/store.h"
#include "node/common/write_window.h"

namespace conclave::coordination {
class StateCheck;
}

namespace conclave::api {

// Returns the size of the values that the charge's kept keys have now.
[[nodiscard]] size_t kept_value_bytes_of(const Charge& charge, const keyspace::Store& store);

class FairWrites {
 public:
  // A write counts as this much more than its size, which is about what a small one costs the servers.
  static constexpr size_t kWriteOverheadBytes = 512;

  // Its functions may call back into FairWrites.
  class Sink {
   public:
    virtual ~Sink() = default;
    virtual void send(uint64_t request_id, const keyspace::CommandHeader& header, ByteView body) = 0;
    virtual void refuse(uint64_t request_id, keyspace::ErrorId error) = 0;
    [[nodiscard]] virtual bool is_wanted(uint64_t request_id) const = 0;
  };

  FairWrites(const node::WriteWindow::Options& window, Sink& sink) : window_(window), sink_(sink) {}

  void write(Instant now, uint64_t request_id, const Charge& charge, const keyspace::CommandHeader& header,
             ByteView body);
  // Call this first if the write was applied. Another write may have enlarged a value that it keeps.
  void pay_for_kept_values(Instant now, uint64_t request_id, const keyspace::Store& store);
  // Call this with every result of a write that was sent. It ignores other requests.
  void on_finished(Instant now, uint64_t request_id, bool was_applied);
  // Sends or refuses the waiting writes whose time has come. Returns true if there were any.
  bool run(Instant now);
  [[nodiscard]] Instant next_deadline() const { return next_deadline_; }
  // Returns false while so much waits that further large requests had better stay with their clients. `account` is
  // null if only the request itself will tell its namespace.
  [[nodiscard]] bool wants_upload(const Account* account) const;
  // An account that counts a write which has ended would refuse its team for ever.
  void check_state(const Account& account, coordination::StateCheck& check) const;

 private:
  struct Admitted {
    Charge charge;
    size_t cost = 0;
    [[nodiscard]] WriteLine& line() const { return charge.account->line(charge.kind); }
  };
  using AdmittedWrites = std::unordered_map<uint64_t, Admitted>;
  struct Backlog {
    std::shared_ptr<Account> account;
    WriteKind kind = WriteKind::kOrdinary;
    [[nodiscard]] WriteLine& line() const { return account->line(kind); }
  };

  [[nodiscard]] bool has_room(Instant now, const WriteLine& line) const;
  [[nodiscard]] bool may_hold(const WriteLine& line) const;
  void hold(Instant now, uint64_t request_id, const keyspace::CommandHeader& header, ByteView body);
  void send(Instant now, uint64_t request_id, const keyspace::CommandHeader& header, ByteView body);
  void refuse(uint64_t request_id, keyspace::ErrorId error);
  void forget(AdmittedWrites::iterator write);
  // Sends or refuses the line's first write. Returns false, and notes when to look again, if that has to wait.
  bool run_first(Instant now, const Backlog& backlog);

  node::WriteWindow window_;
  Sink& sink_;
  AdmittedWrites admitted_;          // waiting or in flight
  std::vector<Backlog> backlogs_;    // the lines that have writes waiting
  size_t lines_sharing_window_ = 0;  // those of them that wait for room, and not for their rate
  size_t waiting_cost_ = 0;
  Instant next_deadline_ = kNever;
};

}  // namespace conclave::api
