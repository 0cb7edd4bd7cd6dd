// CertificateWatcher holds the TLS settings of the client port and the peer port, and renews them when their files
// change. Each port keeps its last good settings while its files are unusable, because they are not replaced at one
// instant. The files are read on a thread of their own, since they may be on a network disk that hangs.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "base/time.h"
#include "net/loop/loop.h"
#include "net/tls/tls.h"
#include "server/background_thread.h"
#include "server/options.h"

namespace conclave::server {

class CertificateWatcher {
 public:
  using Context = std::shared_ptr<const net::TlsContext>;
  static constexpr std::string_view kClientPort = "client";
  static constexpr std::string_view kPeerPort = "peer";
  static constexpr Duration kPollInterval = std::chrono::seconds(2);
  // Files that are unusable for longer than this are reported.
  static constexpr Duration kGracePeriod = std::chrono::seconds(10);

  struct Callbacks {
    // If the server has peers, its peer certificate must name it.
    std::function<bool()> has_peers;
    std::function<void(std::string_view port, const Context&)> on_renewed;
  };

  // The options must outlive this object.
  CertificateWatcher(const ServerOptions& options, net::Loop& loop, Callbacks callbacks);

  // Reads the files for the first time, on the caller's thread.
  [[nodiscard]] Status open();
  // Begins to look for changes.
  void start();
  // Reads all files now, changed or not. `done` gets the first error, and a port without one is renewed.
  void reload(std::function<void(const Status&)> done);
  // Reads the files too. `done` gets an error if they would not let the server start again, or be reached afterwards.
  void check_for_restart(std::function<void(const Status&)> done);

  // Returns null if the port has no certificate.
  [[nodiscard]] Context context_of(std::string_view port) const;
  // Returns a sentence for each port whose files an operator must repair.
  [[nodiscard]] std::vector<std::string> problems() const;
  [[nodiscard]] bool has_tls() const { return !ports_.empty(); }

 private:
  struct Port {
    std::string_view name;
    net::TlsFiles files;
    Context context{};
    std::string version{};        // of the files that the context was made from; empty for pipes
    bool was_acceptable = false;  // The context passed the check of Reading::acceptable.
    Instant unusable_since = kNever;
    std::string problem{};  // empty until it has been reported
  };
  struct Reading {
    std::string version{};
    Result<Context> context{};
    Status acceptable{};  // whether the other side would accept the certificate, as far as this server can tell
    bool has_only_wrong_dates = false;  // set only for the client port
  };
  enum class Cause : uint8_t { kStart, kChange, kSignal, kPermit };

  [[nodiscard]] static Reading read(const Port& port, const std::string& member);
  [[nodiscard]] static std::optional<Reading> read_again(const Port& port, const std::string& member, Cause cause);
  [[nodiscard]] std::string required_member() const;
  void check(Cause cause, std::function<void(const Status&)> done);
  Status apply(Port& port, const Reading& reading, Cause cause);
  void report(Port& port, std::string problem, Cause cause);

  const ServerOptions& options_;
  net::Loop& loop_;
  const Callbacks callbacks_;
  std::vector<Port> ports_;
  BackgroundThread thread_{loop_};
};

}  // namespace conclave::server
