// A program of the move suite, on the production session core. It competes for a lock or a term, or works on the pool
// or the queue, in whichever cluster it was started against. It may also hold a lock of the namespace that stays.
// When it loses its session, it is as slow to stop as its TTL and the delays allow.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/random.h"
#include "client/core/owned_items.h"
#include "sim/move/check.h"
#include "sim/region/session_link.h"

namespace conclave::sim {

class MoveClient {
 public:
  enum class Job : uint8_t { kLock, kElection, kPool, kQueue };
  static constexpr Duration kPoolDelay = std::chrono::seconds(1);

  // `check` and `counts` must outlive the client.
  MoveClient(Job job, Random random, MoveCheck& check, std::map<std::string, uint64_t>& counts)
      : job_(job), random_(random), check_(check), counts_(counts) {}

  // A region is null while clients must not reach it.
  void step(Instant now, const std::array<Region*, 2>& regions);
  void cut_off(Instant until) { link_.cut_off(until); }

 private:
  struct Use {
    std::string resource;
    int64_t token = 0;
    Instant until;
  };
  struct Claim {
    std::optional<client::OperationId> request;
    std::optional<client::HeldClaim> held;
    Duration delay{};
  };
  struct Completion {
    std::shared_ptr<RegionCall> call;
    size_t side = 0;
    std::string claim;
    int64_t token = 0;
    std::string result_key;
  };

  void begin_session(Instant now, const std::array<Region*, 2>& regions);
  void handle(const client::SessionEvent& event);
  void ask_for_work(Instant now);
  void work_on(Instant now, Claim& claim, uint64_t mean_steps);
  void work_on_items(Instant now, Region* region);
  void end_task(Instant now, Region* region, const client::PoolItem& item);
  void read_completions(const std::array<Region*, 2>& regions);
  void use(const std::string& resource, int64_t token, Duration delay);

  const Job job_;
  Random random_;
  MoveCheck& check_;
  std::map<std::string, uint64_t>& counts_;

  size_t side_ = 0;
  RegionLink link_;
  std::unique_ptr<client::SessionCore> session_;
  bool is_refused_ = false;
  Claim own_;        // the claim of its job, or the request to be a worker
  Claim neighbour_;  // of the namespace that stays
  client::OwnedItems items_;
  std::vector<Completion> completions_;
  std::map<std::string, Use> uses_;  // until it has given back, or has surely stopped
};

}  // namespace conclave::sim
