// OriginGuard protects the server from cross-site requests. Any web page can make a browser send requests to this
// server, even on loopback. Browsers mark such requests with Origin and Sec-Fetch-Site, which a page cannot forge.
// Requests without these headers always pass.
//
// A page may change data only if this server served it. In addition, every browser request must address the server by
// an IP address or a known host name, which defeats DNS rebinding.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "net/server.h"

namespace conclave::net {

class OriginGuard {
 public:
  // `hosts` lists the server's names, in addition to IP addresses and "localhost".
  explicit OriginGuard(const std::vector<std::string>& hosts);
  // Returns whether this lower-case header name marks a browser request.
  [[nodiscard]] static bool is_from_browser(std::string_view field) {
    return field == "origin" || field == "sec-fetch-site";
  }
  // Returns a 403 response that explains the problem, or nullopt if the request is allowed.
  [[nodiscard]] std::optional<HttpResponse> refusal(const HttpRequest& request) const;

 private:
  // Describes the violation in one line, or returns an empty string.
  [[nodiscard]] std::string find_violation(const HttpRequest& request) const;
  std::vector<std::string> allowed_hosts_;
};

// Parses the "HOST,HOST" list of --allowed-hosts. Fails with kInvalidArgument.
[[nodiscard]] Result<std::vector<std::string>> parse_hosts(std::string_view list);

}  // namespace conclave::net
