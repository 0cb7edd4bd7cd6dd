// TLS 1.2 and 1.3 as a state machine that converts between ciphertext and plaintext, without sockets.
//
// Renegotiation and compression are disabled, because they only enable attacks. Session tickets are disabled too.
// Connections are long-lived, so resumption saves little; a resumed session would skip the check against a replaced CA;
// and the ticket key would be another secret to rotate.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/error.h"
#include "base/time.h"

struct ssl_ctx_st;
struct ssl_st;
struct x509_store_ctx_st;

namespace conclave::net {

class WorkloadTrust;

// A peer certificate names its member with this URI prefix followed by the member's exact name.
inline constexpr std::string_view kMemberUriPrefix = "conclave://member/";

// A file of CAs whose certificates name their user by a SPIFFE ID (workload_identity.h).
struct WorkloadCa {
  std::string file;
  std::string trust_domain{};  // if set, the file's CAs vouch for no other
  friend bool operator==(const WorkloadCa&, const WorkloadCa&) = default;
};

// The paths of PEM files. Each may be empty.
struct TlsFiles {
  std::string certificate;                 // includes the intermediate certificates, but not the CA
  std::string key;                         // a server's must not be world-readable
  std::string ca;                          // the trusted CAs
  std::vector<WorkloadCa> workload_cas{};  // only for a server
  friend bool operator==(const TlsFiles&, const TlsFiles&) = default;
};

// Receives a one-line description of a failed handshake, and the remote address.
using OnTlsRefused = std::function<void(std::string_view why, const std::string& from)>;

// The earliest expiry among the certificates in a file.
struct CertificateExpiry {
  std::string file;
  int64_t ends = 0;    // seconds since 1970
  int64_t begins = 0;  // when the certificate with that expiry became valid
  friend bool operator==(const CertificateExpiry&, const CertificateExpiry&) = default;
};

enum class TlsRole : uint8_t {
  kServer,  // presents a certificate; requires client certificates if a CA is given
  kClient,  // trusts the given CA or else the system's; a certificate is optional
  kPeer,    // both presents and requires a certificate from the CA
};

// The keys, certificates and settings that many sessions share. It is immutable and thread-safe. To reload, create a
// new context; existing sessions keep the old one.
class TlsContext {
 public:
  // Fails with kInvalidArgument, naming the bad file. `protocols` is the ALPN list in order of preference. A peer that
  // uses ALPN must offer one of them.
  [[nodiscard]] static Result<std::shared_ptr<const TlsContext>> load(TlsRole role, const TlsFiles& files,
                                                                      const std::vector<std::string>& protocols);
  TlsContext(const TlsContext&) = delete;
  TlsContext& operator=(const TlsContext&) = delete;
  ~TlsContext();
  // Returns the expiry of the certificate file and of the CA file, if they were given.
  [[nodiscard]] const std::vector<CertificateExpiry>& ends() const { return expiries_; }
  // Returns whether this context's own certificate names the member; see TlsSession::identifies_member().
  [[nodiscard]] bool identifies_member(std::string_view name) const;
  // Returns whether this context's own certificate has become valid and has not expired. It must have one.
  [[nodiscard]] bool is_own_certificate_current() const;
  // Returns whether its key usage and extended key usage allow that certificate to identify a server.
  [[nodiscard]] bool is_own_certificate_for_servers() const;
  // Returns why a peer with the same CA file would refuse this context's own certificate now, at either end of a link.
  [[nodiscard]] std::optional<std::string> why_own_ca_rejects() const;
  // Returns the dates of this context's own certificate, without its intermediate CAs. `ends` is zero if it has none.
  [[nodiscard]] const CertificateExpiry& own_expiry() const { return own_expiry_; }
  // Returns null if there is no CA for workloads.
  [[nodiscard]] const WorkloadTrust* workload_trust() const { return workload_trust_.get(); }

 private:
  friend class TlsSession;
  TlsContext() = default;

  ssl_ctx_st* native_ = nullptr;
  std::shared_ptr<const WorkloadTrust> workload_trust_;
  CertificateExpiry own_expiry_;
  std::string protocols_;  // in ALPN wire format, each name prefixed by its length
  std::vector<CertificateExpiry> expiries_;
};

enum class CertificateKind : uint8_t {
  kNone,
  kClient,    // from TlsFiles::ca
  kWorkload,  // from TlsFiles::workload_cas
};

// The names in the peer's verified certificate. All are empty if it presented none.
struct CertificateNames {
  CertificateKind kind = CertificateKind::kNone;
  // The common name in UTF-8, and the last one if there are several, as etcd takes it. A workload has its SPIFFE ID
  // here, and no other names.
  std::string user;
  std::string why_no_user;  // set if a workload's certificate names none
  std::vector<std::string> dns_names;
  bool has_member_uri = false;
};

// A certificate that the trusted CA has signed, although it may have expired. Times are in seconds since 1970.
struct RemoteCertificate {
  std::string name;
  int64_t begins = 0;
  int64_t ends = 0;  // zero if there is none
};

// The TLS state of one connection. It holds a few KiB of OpenSSL state and at most one incomplete record.
class TlsSession {
 public:
  enum class Phase : uint8_t {
    kHandshake,
    kOpen,
    kEnded,  // the peer closed the session cleanly
    kFailed  // see failure()
  };

  [[nodiscard]] static std::unique_ptr<TlsSession> accept(std::shared_ptr<const TlsContext> context);
  // The server's certificate must be valid for `host`. If `host` is empty, any certificate from the CA is accepted, and
  // the caller checks it with identifies_member().
  [[nodiscard]] static std::unique_ptr<TlsSession> connect(std::shared_ptr<const TlsContext> context,
                                                           const std::string& host);
  TlsSession(const TlsSession&) = delete;
  TlsSession& operator=(const TlsSession&) = delete;
  ~TlsSession();

  // Consumes all of `wire`, appending plaintext to `plain` and protocol output to `wire_out`. A client starts the
  // handshake by passing empty input.
  void receive(ByteView wire, std::string& plain, std::string& wire_out);
  // Encrypts `plain`, or returns false on failure. The phase must be kOpen.
  [[nodiscard]] bool send(ByteView plain, std::string& wire_out);
  // Appends the close_notify alert.
  void end(std::string& wire_out);

  [[nodiscard]] Phase phase() const { return phase_; }
  // Returns a one-line description of the error in phase kFailed.
  [[nodiscard]] const std::string& failure() const { return failure_; }
  // Returns that error's reason, which is of the class `tls`.
  [[nodiscard]] std::string_view failure_reason() const;
  // Returns the negotiated ALPN protocol, or an empty string.
  [[nodiscard]] std::string protocol() const;
  // Returns whether the peer's certificate names this member, by the alternative name kMemberUriPrefix + name. If the
  // certificate has no such URI, an identical DNS name also counts.
  [[nodiscard]] bool identifies_member(std::string_view name) const;
  [[nodiscard]] CertificateNames remote_names() const;
  // Returns the time until the first certificate of the peer's verified chain expires, or nothing if it presented none.
  [[nodiscard]] std::optional<Duration> remote_validity_left() const;
  // Only an accepted session knows it. It proves no identity, because the handshake may have failed.
  [[nodiscard]] const RemoteCertificate& remote_certificate() const { return remote_certificate_; }

 private:
  struct BufferBio;
  explicit TlsSession(std::shared_ptr<const TlsContext> context);
  void record_failure(int result);
  static int note_certificate(int is_valid, x509_store_ctx_st* check);

  const std::shared_ptr<const TlsContext> context_;
  ssl_st* native_ = nullptr;
  // OpenSSL's input and output, valid only during a call.
  ByteView wire_input_;
  std::string* wire_output_ = nullptr;
  Phase phase_ = Phase::kHandshake;
  RemoteCertificate remote_certificate_;
  std::string failure_;
  std::string_view failure_reason_;  // empty for TLS_FAILED
};

}  // namespace conclave::net
