// Validates the server's options and resolves its addresses, without opening anything. The listen address and the
// advertised address differ behind a published port, a load balancer or a second network card.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "server/data/identity.h"
#include "server/options.h"

namespace conclave::server {

struct StartupPlan {
  std::vector<JoinEntry> servers;  // the --join list sorted by name, or only this server
  JoinEntry self;                  // this server's advertised address; port 0 means the port it will listen on
  bool is_guessed = false;         // The advertised address is a guess, because the server listens on a wildcard.
  Address peer_listen;
  std::vector<std::string> client_urls;  // the value of --client-advertise; may be empty
  std::optional<ClusterId> cluster;      // the value of --cluster
};

// Fails with kInvalidArgument.
[[nodiscard]] Result<StartupPlan> make_startup_plan(const ServerOptions& options);

}  // namespace conclave::server
