// RenewableTls gives a client the TLS settings for each new connection, and reads the files again when they have
// changed. It is thread-safe.
#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "base/error.h"
#include "net/tls/tls.h"

namespace conclave::net {

// Returns a text that changes whenever one of the files does, also behind a symbolic link. Fails if one is missing, or
// is a pipe or the like, which cannot be read twice.
[[nodiscard]] Result<std::string> version_of_files(const TlsFiles& files);

struct MissedRenewal {
  std::string text;
  bool has_expired = false;
};
// Returns nothing until a client's certificate has used nine tenths of its life. Agents renew theirs by four fifths.
[[nodiscard]] std::optional<MissedRenewal> missed_renewal_of(const TlsContext& context);

class RenewableTls {
 public:
  // Fails as TlsContext::load() does. Without a key file, the key must be in the certificate's file.
  [[nodiscard]] static Result<std::shared_ptr<RenewableTls>> load(TlsFiles files, std::vector<std::string> protocols);

  // The files are not renewed at one instant. While they cannot be read or do not match, the last good ones are used.
  [[nodiscard]] std::shared_ptr<const TlsContext> current();
  // Returns what current() has returned last, without looking at the files.
  [[nodiscard]] std::shared_ptr<const TlsContext> last_read();

 private:
  RenewableTls(TlsFiles files, std::vector<std::string> protocols);

  const TlsFiles files_;
  const std::vector<std::string> protocols_;
  std::mutex mutex_;
  std::string version_;                        // of the files that the context was made from; guarded by the mutex
  std::shared_ptr<const TlsContext> context_;  // guarded by the mutex
};

}  // namespace conclave::net
