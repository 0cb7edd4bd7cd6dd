#include "sim/families/suite.h"

#include "sim/move/suite.h"
#include "sim/recovery/suite.h"
#include "sim/run/runner.h"

namespace conclave::sim {
namespace {

RunResult run_families(RunContext& context) {
  return context.seed % 2 == 1 ? run_move_with_families(context) : run_recovery_with_families(context);
}

}  // namespace

void add_families_suite() {
  add_suite({.name = "families",
             .description = "tasks that await others, through crashes, cancels, purges, retries, restores and moves",
             .run = &run_families,
             .expected_counts = {"MOVED", "crashes", "restores of a backup", "parents that died",
                                 "parents that were repaired", "results read after their time", "children read as DONE",
                                 "children read as DEAD", "children read as CANCELLED"}});
}

}  // namespace conclave::sim
