// Remembers the newest certificate of each client's name, so that operators can be warned before it expires.
#pragma once

#include <chrono>
#include <cstddef>
#include <map>
#include <string>

#include "base/time.h"
#include "net/tls/tls.h"

namespace conclave::net {

class ClientCertificates {
 public:
  static constexpr Duration kRecent = std::chrono::hours(1);

  struct Seen {
    RemoteCertificate certificate;
    Instant shown_at{};
    size_t connections = 0;
  };

  // Returns whether it has counted the connection. If so, on_closed() must follow.
  [[nodiscard]] bool on_shown(Instant now, const RemoteCertificate& certificate) {
    if (certificate.ends == 0 || (by_name_.size() >= kNamesMax && !by_name_.contains(certificate.name))) return false;
    Seen& seen = by_name_[certificate.name];
    ++seen.connections;
    if (certificate.ends >= seen.certificate.ends) {
      seen.certificate = certificate;
      seen.shown_at = now;
    }
    return true;
  }
  void on_closed(const RemoteCertificate& certificate) { --by_name_.at(certificate.name).connections; }

  // Returns those that have a connection or were shown recently, and forgets the others.
  [[nodiscard]] const std::map<std::string, Seen>& in_use(Instant now) {
    std::erase_if(by_name_, [now](const auto& each) {
      return each.second.connections == 0 && now >= each.second.shown_at + kRecent;
    });
    return by_name_;
  }

 private:
  static constexpr size_t kNamesMax = 20'000;

  std::map<std::string, Seen> by_name_;
};

}  // namespace conclave::net
