// The control socket of `conclave dev`. Each port of a throw-away cluster has a socket of the same number in Linux's
// abstract namespace. So `conclave dev kill` finds the cluster by the endpoints that every other command would use, and
// no file can be left behind. It serves only its own user and root.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "cli/descriptor.h"

namespace conclave::cli {

// A port on 127.0.0.1 that is kept for one server, also while that server is down.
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

// Returns the answer of the `conclave dev` that has this port, or nullopt if there is none.
[[nodiscard]] std::optional<std::string> send_dev_request(uint16_t port, const std::string& request);

}  // namespace conclave::cli
