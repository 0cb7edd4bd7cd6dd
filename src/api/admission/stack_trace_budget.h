// Decides whether a task's stack trace is stored. It travels in a worker's report, which no limit refuses, so it must
// be dropped before it can cause the refusal of anything else. coordination/queue/result_room.h is about results.
//
// Stack traces take at most a sixteenth of the cluster's quota and of their namespace's, and stop at its warning level.
// They use only what other writes leave of the write rate.
#pragma once

#include <cstddef>

#include "api/admission/accounts.h"
#include "api/admission/alarms.h"
#include "base/bytes.h"
#include "keyspace/keyspace.h"

namespace conclave::api {

class StackTraceBudget {
 public:
  struct Trace {
    ByteView queue;
    size_t name_bytes = 0;  // of the task
    size_t text_bytes = 0;
  };

  StackTraceBudget(const Alarms& alarms, const Accounts& accounts) : alarms_(alarms), accounts_(accounts) {}

  // Returns false if there is no room. Otherwise it pays the write rate, and the stack trace counts against the quotas
  // once add_growth_to() has passed it to its command.
  [[nodiscard]] bool admit(const keyspace::Keyspace& keyspace, const Trace& trace);
  // Moves the growth of the stack traces that were admitted since the last call to the command's charge.
  void add_growth_to(Charge& command);

 private:
  const Alarms& alarms_;
  const Accounts& accounts_;
  Charge planned_;
};

}  // namespace conclave::api
