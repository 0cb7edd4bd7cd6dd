// A producer of the move suite, which checks what both clusters report about how its tasks have ended. It uses a few
// names again and again, and each put has a value of its own, which workers repeat in their results. So the report of
// an earlier task of that name, or an ending that a move has lost, cannot pass for the truth.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/random.h"
#include "conclave/v1/queue.pb.h"
#include "sim/move/check.h"
#include "sim/region/region.h"

namespace conclave::sim {

class MoveCaller {
 public:
  // `check` and `counts` must outlive the caller.
  MoveCaller(Random random, MoveCheck& check, std::map<std::string, uint64_t>& counts);

  // A region is null while clients must not reach it.
  void step(Instant now, const std::array<Region*, 2>& regions);

 private:
  enum class Action : uint8_t { kPut, kCancel, kAsk };
  struct Name {
    std::string task;
    std::string value;  // of the latest put, or empty before the first: `cancels`, a space, and a number
    uint64_t cancels = 0;
    bool is_cancelled = false;
    bool has_died = false;
    std::optional<size_t> ended_in;  // the cluster that first reported an ending
    std::shared_ptr<RegionCall> call;
    Action action = Action::kAsk;
    size_t side = 0;
    Instant deadline;
  };

  void begin_call(Instant now, Name& name, size_t side, Region& region);
  void end_call(Name& name);
  void check_report(Name& name, const std::optional<v1::TaskDescription>& task);
  void replace(Name& name) { name = {.task = "called" + std::to_string(++last_number_)}; }

  Random random_;
  MoveCheck& check_;
  std::map<std::string, uint64_t>& counts_;
  std::vector<Name> names_;
  uint64_t last_number_ = 0;
};

}  // namespace conclave::sim
