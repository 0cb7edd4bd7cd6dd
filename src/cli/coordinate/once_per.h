// The part of `conclave lock --once-per` that reads and writes the record of the last success.
#pragma once

#include <functional>
#include <string>

#include "base/time.h"
#include "cli/framework/outcome.h"
#include "client/periodic/period_record.h"

namespace conclave::cli {

class OncePer {
 public:
  // Waits before another attempt while the cluster is unavailable. Its failure ends the attempts.
  using Pause = std::function<Outcome<>(const client::Error& error)>;

  // The period is the one in which this is called.
  OncePer(const std::string& name, Duration period, client::Kv kv);

  // Succeeds if the command is still to be run. If it has succeeded in this period, the failure has the exit code 0.
  [[nodiscard]] Outcome<> check_due(bool has_lock, const Pause& pause) const;
  [[nodiscard]] Outcome<> record_success(const client::Held& lock, const Pause& pause) const;
  // Returns the variable that tells the command its period.
  [[nodiscard]] std::string variable() const;

 private:
  std::string name_;
  client::PeriodRecord record_;
  client::Kv kv_;
};

}  // namespace conclave::cli
