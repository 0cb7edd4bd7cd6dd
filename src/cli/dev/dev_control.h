// The control sockets of `conclave dev`. For each TCP port of a throw-away cluster there is a Unix socket named after
// that port, in Linux's abstract namespace. So `conclave dev kill` finds the cluster from the usual endpoints, and no
// socket file can be left behind. Only the same user and root are served.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "cli/framework/descriptor.h"

namespace conclave::cli {

// A port on 127.0.0.1 that is reserved for one server, even while that server is down.
class DevPort {
 public:
  // Returns nullopt if another program listens there, or if another `conclave dev` has reserved the port.
  [[nodiscard]] static std::optional<DevPort> reserve(uint16_t port);
  [[nodiscard]] static std::optional<DevPort> reserve_any();

  [[nodiscard]] uint16_t number() const { return number_; }
  [[nodiscard]] std::string address() const;
  // Answers the requests that are waiting at the control socket.
  void serve(const std::function<std::string(const std::string& request)>& answer) const;

 private:
  DevPort(uint16_t number, Descriptor placeholder, Descriptor control)
      : number_(number), placeholder_(std::move(placeholder)), control_(std::move(control)) {}
  uint16_t number_;
  Descriptor placeholder_;  // bound but not listening, which keeps outgoing connections off the port
  Descriptor control_;
};

// Sends a request to the `conclave dev` process that has reserved `port`, and returns its answer, or nullopt if there
// is none.
[[nodiscard]] std::optional<std::string> send_dev_request(uint16_t port, const std::string& request);

}  // namespace conclave::cli
