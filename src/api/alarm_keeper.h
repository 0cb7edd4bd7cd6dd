// Raises and clears the NOSPACE alarm (alarms.h). Checking once a second is enough, because writes that exceed the
// quota are refused whether or not the alarm is active.
#pragma once

#include "api/context.h"
#include "keyspace/internal_command.h"

namespace conclave::api {

class AlarmKeeper final : public Waiter, public Timed {
 public:
  explicit AlarmKeeper(Context& context);
  ~AlarmKeeper() override;
  AlarmKeeper(const AlarmKeeper&) = delete;
  AlarmKeeper& operator=(const AlarmKeeper&) = delete;

  void on_time(Instant now) override;
  void on_applied(node::Ticket ticket, const keyspace::Reply& reply) override;
  void on_refused(node::Ticket ticket, keyspace::ErrorId error) override;

 private:
  void look();
  void write(const keyspace::InternalOperation& operation);

  Context& context_;
  node::Ticket ticket_ = 0;  // the proposal in flight; zero if there is none
};

}  // namespace conclave::api
