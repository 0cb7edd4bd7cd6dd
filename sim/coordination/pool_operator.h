// An operator who creates, changes and deletes pools, puts and deletes their items, moves and releases items, and
// drains workers.
#pragma once

#include <string>

#include "sim/coordination/session_owner.h"

namespace conclave::sim {

class PoolOperator {
 public:
  PoolOperator(SessionContext& context, Random random) : context_(context), random_(random) {}

  // Acts at random until the liveness phase, and from then on only creates the pools that have workers.
  void start();

 private:
  void do_random_action();
  void create_pool(size_t node, const std::string& pool);
  void tune_pool(size_t node, const std::string& pool);
  void update_pool(size_t node, const std::string& pool);

  SessionContext& context_;
  Random random_;
};

}  // namespace conclave::sim
