// The state machine of the raft suites: a few integer registers with put, compare-and-set and append, plus one cluster
// setting. It also serves as its own model, since the checker replays the committed log on a second instance.
//
// Each command carries (client, sequence) and is ignored unless it is newer than the client's last, so duplicates are
// harmless.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <vector>

#include "base/entry.h"
#include "base/error.h"

namespace conclave::sim {

inline constexpr size_t kRegisterCount = 6;
// Commands from clients with ids beyond this limit are ignored.
inline constexpr size_t kRegisterClientsMax = 64;

enum class CommandKind : uint8_t {
  kPut = 1,
  kCompareAndSet = 2,
  kAppend = 3,      // hashes the value into the register, so the result depends on every append
  kClockLease = 4,  // a value of 1 enables leader lease reads
};

struct Command {
  uint32_t client = 0;
  uint64_t sequence = 0;  // increases with each command of the client
  CommandKind kind = CommandKind::kPut;
  uint8_t register_index = 0;
  uint64_t value = 0;     // unique in the run
  uint64_t expected = 0;  // used by kCompareAndSet
  friend bool operator==(const Command&, const Command&) = default;
};

[[nodiscard]] std::string encode(const Command& command);
// Fails with kMalformed.
[[nodiscard]] Result<Command> decode_command(ByteView bytes);

struct ApplyResult {
  bool took_effect = false;  // false for a duplicate, an outdated command or an entry without a command
  bool success = false;      // whether a compare-and-set found the expected value
  uint64_t before = 0;       // the register's previous value
  friend bool operator==(const ApplyResult&, const ApplyResult&) = default;
};

class RegisterMachine {
 public:
  // Each entry must be applied exactly once, in index order.
  ApplyResult apply(const Entry& entry);

  [[nodiscard]] LogIndex applied() const { return applied_; }
  [[nodiscard]] uint64_t value(size_t register_index) const { return registers_[register_index]; }
  [[nodiscard]] bool clock_lease() const { return lease_reads_enabled_; }
  // Returns a hash of the state, excluding the applied index.
  [[nodiscard]] uint64_t digest() const;

  // The encoding is identical on all servers at the same index.
  [[nodiscard]] std::string encode_state() const;
  [[nodiscard]] static Result<RegisterMachine> decode_state(ByteView bytes);

 private:
  LogIndex applied_;
  std::array<uint64_t, kRegisterCount> registers_{};
  std::vector<uint64_t> last_sequence_by_client_;  // the last applied sequence number of each client
  bool lease_reads_enabled_ = false;
};

}  // namespace conclave::sim
