// Tells systemd the server's state, as sd_notify(3) describes. Without NOTIFY_SOCKET in the environment it does
// nothing.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/time.h"

namespace conclave::server {

class ServiceManager {
 public:
  // Reads NOTIFY_SOCKET and WATCHDOG_USEC.
  ServiceManager();

  // Sends lines such as "READY=1". It never blocks, and is safe to call from any thread.
  void notify(std::string_view state) const;
  // How often "WATCHDOG=1" must be sent, if systemd expects it.
  [[nodiscard]] std::optional<Duration> watchdog_interval() const { return watchdog_interval_; }

 private:
  std::string socket_path_;
  std::optional<Duration> watchdog_interval_;
};

}  // namespace conclave::server
