// Removes the claims of operations that timed out or whose client disconnected. Each removal is retried until it has
// been applied.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <utility>
#include "layers/asked.h"
#include "layers/command_builder.h"
#include "layers/speakers.h"

namespace conclave::layers {

// What an operation has in line that nobody waits for any more.
class Remains {
 public:
  virtual ~Remains() = default;
  // It turned out that there is none: the operation was not done, and will not be.
  virtual void clear() = 0;
  // The command that takes back what stands and may be taken back; nothing: there is no more of that.
  [[nodiscard]] virtual std::optional<CommandBuilder> next() = 0;
  // After that. True: nothing is left. What is left was granted, and is told to whoever speaks for the session.
  [[nodiscard]] virtual bool finish() = 0;
};

struct Withdrawal {
  SessionId session;
  uint64_t sequence = 0;
  uint64_t incarnation = 0;
  bool may_happen = false;  // to be marked first
  bool tells = false;       // its client waits for it: the time it gave is over
  std::unique_ptr<Remains> remains;
};

class Withdrawals {
 public:
  Withdrawals(SessionsWorld& world, Asked& asked, Speakers& speakers)
      : world_(world), asked_(asked), speakers_(speakers) {}

  void start(Instant now, Withdrawal withdrawal);
  [[nodiscard]] bool has_session(SessionId session) const;
  void tick(Instant now);
  [[nodiscard]] Instant next_deadline() const { return retries_.empty() ? kNever : retries_.begin()->first; }

 private:
  void run_withdrawal(Instant now, uint64_t number);

  SessionsWorld& world_;
  Asked& asked_;
  Speakers& speakers_;
  std::map<uint64_t, Withdrawal> withdrawals_;
  uint64_t last_number_ = 0;
  std::set<std::pair<Instant, uint64_t>> retries_;
};

}  // namespace conclave::layers
