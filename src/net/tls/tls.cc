#include "net/tls/tls.h"

#include <arpa/inet.h>
#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <ctime>
#include <limits>
#include <optional>
#include <system_error>
#include <utility>

#include "base/assert.h"
#include "base/reasons.h"
#include "net/tls/workload_identity.h"

namespace conclave::net {
namespace {

// This allows an intermediate CA or two, and limits the cost of verifying a chain.
constexpr int kChainDepthMax = 4;
constexpr size_t kRecordBytes = size_t{16} << 10;
// The TLS 1.2 suites with forward secrecy and authenticated encryption. All TLS 1.3 suites have both.
constexpr const char* kTls12Ciphers =
    "ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES256-GCM-SHA384:"
    "ECDHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-CHACHA20-POLY1305:ECDHE-RSA-CHACHA20-POLY1305";

// Returns the first error in OpenSSL's queue, and clears the queue.
std::string take_openssl_error() {
  const unsigned long error = ERR_get_error();
  ERR_clear_error();
  const char* const reason = error == 0 ? nullptr : ERR_reason_error_string(error);
  return reason == nullptr ? "unknown reason" : reason;
}

// Reports an unreadable file with the system's error, which OpenSSL would hide. `maker` is the command that creates
// such a file.
Status check_file(std::string_view what, const std::string& path, std::string_view maker) {
  if (::access(path.c_str(), R_OK) == 0) return {};
  return fail(ErrorCode::kInvalidArgument, "{} {}: {}; `{}` makes one", what, path,
              std::generic_category().message(errno), maker);
}
constexpr std::string_view kIssueCommand = "conclave cert issue";

// A client's key is not checked, because agents such as Istio's write it for all users of the pod to read.
Status check_server_key_is_private(const std::string& path) {
  struct stat found{};
  if (::stat(path.c_str(), &found) != 0) {
    return fail(ErrorCode::kInvalidArgument, "key {}: {}", path, std::generic_category().message(errno));
  }
  if ((found.st_mode & S_IROTH) != 0) {
    return fail(ErrorCode::kInvalidArgument,
                "key {}: everybody may read it; chmod 600 it first, or in a pod give its volume defaultMode 0440 and "
                "the pod an fsGroup",
                path);
  }
  return {};
}

Status use_certificate(ssl_ctx_st* native, TlsRole role, const TlsFiles& files) {
  RETURN_IF_ERROR(check_file("certificate", files.certificate, kIssueCommand));
  RETURN_IF_ERROR(check_file("key", files.key, kIssueCommand));
  if (role != TlsRole::kClient) RETURN_IF_ERROR(check_server_key_is_private(files.key));
  ERR_clear_error();
  if (SSL_CTX_use_certificate_chain_file(native, files.certificate.c_str()) != 1) {
    return fail(ErrorCode::kInvalidArgument, "certificate {}: {}", files.certificate, take_openssl_error());
  }
  const bool is_loaded = SSL_CTX_use_PrivateKey_file(native, files.key.c_str(), SSL_FILETYPE_PEM) == 1;
  if (!is_loaded && ERR_GET_LIB(ERR_peek_error()) != ERR_LIB_X509) {
    return fail(ErrorCode::kInvalidArgument, "key {}: {}; it must hold an unencrypted key in PEM format", files.key,
                take_openssl_error());
  }
  // Loading compares the key only with a certificate of the same type.
  if (!is_loaded || SSL_CTX_check_private_key(native) != 1) {
    ERR_clear_error();
    return fail(ErrorCode::kInvalidArgument, "key {}: it does not match the certificate {}", files.key,
                files.certificate);
  }
  return {};
}

Status use_ca(ssl_ctx_st* native, const std::string& path) {
  RETURN_IF_ERROR(check_file("CA", path, "conclave cert init"));
  ERR_clear_error();
  if (SSL_CTX_load_verify_file(native, path.c_str()) != 1) {
    return fail(ErrorCode::kInvalidArgument, "CA {}: {}", path, take_openssl_error());
  }
  // As in etcd, every certificate in the file is a trust anchor. An intermediate CA would otherwise need its root,
  // which would admit everything else that the root has signed.
  X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(native), X509_V_FLAG_PARTIAL_CHAIN);
  return {};
}

// Returns the seconds since 1970, or zero.
int64_t seconds_of(const ASN1_TIME* time) {
  std::tm parts{};
  return ASN1_TIME_to_tm(time, &parts) == 1 ? ::timegm(&parts) : 0;
}

CertificateExpiry expiry_of(const X509* certificate, const std::string& path) {
  return {.file = path,
          .ends = seconds_of(X509_get0_notAfter(certificate)),
          .begins = seconds_of(X509_get0_notBefore(certificate))};
}

// Returns the earliest expiry in a file that OpenSSL has already loaded successfully.
CertificateExpiry earliest_expiry_in(const std::string& path) {
  CertificateExpiry first{.file = path, .ends = std::numeric_limits<int64_t>::max()};
  const std::unique_ptr<BIO, decltype(&BIO_free)> file(BIO_new_file(path.c_str(), "r"), BIO_free);
  while (file) {
    const std::unique_ptr<X509, decltype(&X509_free)> certificate(
        PEM_read_bio_X509(file.get(), nullptr, nullptr, nullptr), X509_free);
    if (!certificate) break;
    if (CertificateExpiry each = expiry_of(certificate.get(), path); each.ends != 0 && each.ends < first.ends)
      first = std::move(each);
  }
  ERR_clear_error();
  return first;
}

std::string encode_protocols(const std::vector<std::string>& protocols) {
  std::string encoded;
  for (const std::string& protocol : protocols) {
    encoded.push_back(static_cast<char>(protocol.size()));
    encoded.append(protocol);
  }
  return encoded;
}

const unsigned char* bytes_of(std::string_view text) {
  return reinterpret_cast<const unsigned char*>(text.data());
}

int choose_protocol(SSL*, const unsigned char** chosen, unsigned char* chosen_size, const unsigned char* offered,
                    unsigned offered_size, void* own) {
  const auto& protocols = *static_cast<const std::string*>(own);
  unsigned char* found = nullptr;
  const int result = SSL_select_next_proto(&found, chosen_size, bytes_of(protocols),
                                           static_cast<unsigned>(protocols.size()), offered, offered_size);
  *chosen = found;
  return result == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_ALERT_FATAL;
}

bool is_address(const std::string& host) {
  in6_addr ignored{};
  return ::inet_pton(AF_INET, host.c_str(), &ignored) == 1 || ::inet_pton(AF_INET6, host.c_str(), &ignored) == 1;
}

std::string_view text_of(const ASN1_STRING* text) {
  return {reinterpret_cast<const char*>(ASN1_STRING_get0_data(text)), static_cast<size_t>(ASN1_STRING_length(text))};
}

struct AlternativeNames {
  std::vector<std::string> dns;
  std::vector<std::string> members;  // the member URIs, without the prefix kMemberUriPrefix
};

AlternativeNames alternative_names_of(const X509* certificate) {
  const std::unique_ptr<GENERAL_NAMES, decltype(&GENERAL_NAMES_free)> names(
      static_cast<GENERAL_NAMES*>(X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)),
      GENERAL_NAMES_free);
  AlternativeNames found;
  for (int i = 0; names && i < sk_GENERAL_NAME_num(names.get()); ++i) {
    const GENERAL_NAME* const one = sk_GENERAL_NAME_value(names.get(), i);
    if (one->type == GEN_DNS) found.dns.emplace_back(text_of(one->d.dNSName));
    if (one->type != GEN_URI) continue;
    const std::string_view uri = text_of(one->d.uniformResourceIdentifier);
    if (uri.starts_with(kMemberUriPrefix)) found.members.emplace_back(uri.substr(kMemberUriPrefix.size()));
  }
  return found;
}

bool certificate_identifies_member(const X509* certificate, std::string_view name) {
  if (certificate == nullptr || name.empty()) return false;
  const AlternativeNames names = alternative_names_of(certificate);
  return std::ranges::count(names.members.empty() ? names.dns : names.members, name) > 0;
}

std::string common_name_of(const X509* certificate) {
  const X509_NAME* const subject = X509_get_subject_name(certificate);
  for (int i = X509_NAME_entry_count(subject) - 1; i >= 0; --i) {
    const X509_NAME_ENTRY* const entry = X509_NAME_get_entry(subject, i);
    if (OBJ_obj2nid(X509_NAME_ENTRY_get_object(entry)) != NID_commonName) continue;
    unsigned char* bytes = nullptr;
    const int size = ASN1_STRING_to_UTF8(&bytes, X509_NAME_ENTRY_get_data(entry));
    if (size < 0) return {};
    // Copy with the explicit size, so that a name such as "root\0x" is not truncated to "root".
    std::string name(reinterpret_cast<const char*>(bytes), static_cast<size_t>(size));
    OPENSSL_free(bytes);
    return name;
  }
  return {};
}

}  // namespace

// ---- Context ----

Result<std::shared_ptr<const TlsContext>> TlsContext::load(TlsRole role, const TlsFiles& files,
                                                           const std::vector<std::string>& protocols) {
  if (files.certificate.empty() != files.key.empty()) {
    return fail(ErrorCode::kInvalidArgument, "a certificate and its key must be given together");
  }
  if (role != TlsRole::kClient && files.certificate.empty()) {
    return fail(ErrorCode::kInvalidArgument, "TLS needs a certificate and its key");
  }
  if (role == TlsRole::kPeer && files.ca.empty()) {
    return fail(ErrorCode::kInvalidArgument, "TLS between servers needs the CA of their certificates");
  }
  std::shared_ptr<TlsContext> context(new TlsContext);
  context->protocols_ = encode_protocols(protocols);
  ssl_ctx_st* const native = context->native_ = SSL_CTX_new(TLS_method());
  ASSERT(native != nullptr);
  SSL_CTX_set_min_proto_version(native, TLS1_2_VERSION);
  SSL_CTX_set_options(
      native, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_NO_TICKET | SSL_OP_CIPHER_SERVER_PREFERENCE);
  SSL_CTX_set_num_tickets(native, 0);
  SSL_CTX_set_session_cache_mode(native, SSL_SESS_CACHE_OFF);
  // Release empty buffers, because most connections are idle.
  SSL_CTX_set_mode(native, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  SSL_CTX_set_verify_depth(native, kChainDepthMax);
  // Refuse a key that needs a passphrase. By default OpenSSL would prompt on the terminal and hang the server.
  SSL_CTX_set_default_passwd_cb(native, [](char*, int, int, void*) { return 0; });
  if (SSL_CTX_set_cipher_list(native, kTls12Ciphers) != 1) {
    return fail(ErrorCode::kInvalidArgument, "this OpenSSL has none of our ciphers");
  }
  if (!files.certificate.empty()) {
    RETURN_IF_ERROR(use_certificate(native, role, files));
    context->own_expiry_ = expiry_of(SSL_CTX_get0_certificate(native), files.certificate);
  }
  if (!files.ca.empty()) RETURN_IF_ERROR(use_ca(native, files.ca));
  for (const WorkloadCa& each : files.workload_cas) RETURN_IF_ERROR(use_ca(native, each.file));
  if (files.ca.empty() && role == TlsRole::kClient) SSL_CTX_set_default_verify_paths(native);
  if (!files.workload_cas.empty()) {
    context->workload_trust_ = std::make_shared<const WorkloadTrust>(files);
  } else if (!files.ca.empty() && role != TlsRole::kClient) {
    // A client may withhold a certificate whose issuer is not listed, and SPIRE's issuers are intermediates of a day.
    SSL_CTX_set_client_CA_list(native, SSL_load_client_CA_file(files.ca.c_str()));
  }
  // The bundle of a workload CA is renewed all the time, and keeps certificates that are about to expire.
  for (const std::string* file : {&files.certificate, &files.ca}) {
    if (file->empty()) continue;
    const CertificateExpiry end = earliest_expiry_in(*file);
    if (end.ends != std::numeric_limits<int64_t>::max()) context->expiries_.push_back(end);
  }
  const bool verifies = role != TlsRole::kServer || !files.ca.empty();
  // A workload CA alone must not lock out those who have a password.
  const int otherwise = files.workload_cas.empty() ? SSL_VERIFY_NONE : SSL_VERIFY_PEER;
  SSL_CTX_set_verify(native, verifies ? SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT : otherwise, nullptr);
  if (!context->protocols_.empty()) {
    SSL_CTX_set_alpn_protos(native, bytes_of(context->protocols_), static_cast<unsigned>(context->protocols_.size()));
    SSL_CTX_set_alpn_select_cb(native, choose_protocol, &context->protocols_);
  }
  return context;
}

TlsContext::~TlsContext() {
  SSL_CTX_free(native_);
}

bool TlsContext::identifies_member(std::string_view name) const {
  return certificate_identifies_member(SSL_CTX_get0_certificate(native_), name);
}

bool TlsContext::is_own_certificate_current() const {
  const X509* const own = SSL_CTX_get0_certificate(native_);
  return X509_cmp_timeframe(nullptr, X509_get0_notBefore(own), X509_get0_notAfter(own)) == 0;
}

bool TlsContext::is_own_certificate_for_servers() const {
  return X509_check_purpose(SSL_CTX_get0_certificate(native_), X509_PURPOSE_SSL_SERVER, 0) == 1;
}

std::optional<std::string> TlsContext::why_own_ca_rejects() const {
  STACK_OF(X509)* intermediates = nullptr;
  SSL_CTX_get0_chain_certs(native_, static_cast<void*>(&intermediates));
  for (const char* const purpose : {"ssl_server", "ssl_client"}) {
    const std::unique_ptr<X509_STORE_CTX, decltype(&X509_STORE_CTX_free)> check(X509_STORE_CTX_new(),
                                                                                X509_STORE_CTX_free);
    const bool is_ready =
        check &&
        X509_STORE_CTX_init(check.get(), SSL_CTX_get_cert_store(native_), SSL_CTX_get0_certificate(native_),
                            intermediates) == 1 &&
        X509_STORE_CTX_set_default(check.get(), purpose) == 1 &&
        X509_VERIFY_PARAM_set1(X509_STORE_CTX_get0_param(check.get()), SSL_CTX_get0_param(native_)) == 1;
    if (!is_ready) return take_openssl_error();
    if (X509_verify_cert(check.get()) == 1) continue;
    ERR_clear_error();
    return X509_verify_cert_error_string(X509_STORE_CTX_get_error(check.get()));
  }
  return std::nullopt;
}

// ---- Session ----

// A BIO that reads and writes the caller's buffers directly. OpenSSL's memory BIO would keep a buffer per connection
// and never shrink it.
struct TlsSession::BufferBio {
  static int read(BIO* bio, char* into, int size) {
    auto& session = *static_cast<TlsSession*>(BIO_get_data(bio));
    BIO_clear_retry_flags(bio);
    if (session.wire_input_.empty()) {
      BIO_set_retry_read(bio);
      return -1;
    }
    const size_t count = std::min(static_cast<size_t>(size), session.wire_input_.size());
    std::memcpy(into, session.wire_input_.data(), count);
    session.wire_input_.remove_prefix(count);
    return static_cast<int>(count);
  }
  static int write(BIO* bio, const char* from, int size) {
    auto& session = *static_cast<TlsSession*>(BIO_get_data(bio));
    ASSERT(session.wire_output_ != nullptr);
    session.wire_output_->append(from, static_cast<size_t>(size));
    return size;
  }
  static long control(BIO*, int command, long, void*) { return command == BIO_CTRL_FLUSH ? 1 : 0; }

  static BIO_METHOD* method() {
    static BIO_METHOD* const kMethod = [] {
      BIO_METHOD* const made = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "conclave wire");
      BIO_meth_set_read(made, read);
      BIO_meth_set_write(made, write);
      BIO_meth_set_ctrl(made, control);
      return made;
    }();
    return kMethod;
  }
};

TlsSession::TlsSession(std::shared_ptr<const TlsContext> context) : context_(std::move(context)) {
  native_ = SSL_new(context_->native_);
  BIO* const wire = BIO_new(BufferBio::method());
  ASSERT(native_ != nullptr && wire != nullptr);
  BIO_set_data(wire, this);
  BIO_set_init(wire, 1);
  SSL_set_bio(native_, wire, wire);
}

TlsSession::~TlsSession() {
  SSL_free(native_);
}

std::unique_ptr<TlsSession> TlsSession::accept(std::shared_ptr<const TlsContext> context) {
  std::unique_ptr<TlsSession> session(new TlsSession(std::move(context)));
  SSL_set_accept_state(session->native_);
  SSL_set_verify(session->native_, SSL_get_verify_mode(session->native_), note_certificate);
  return session;
}

// OpenSSL keeps no certificate that it has refused. It checks the dates after the signatures.
int TlsSession::note_certificate(int is_valid, X509_STORE_CTX* check) {
  const bool is_signed = is_valid == 1 || X509_STORE_CTX_get_error(check) == X509_V_ERR_CERT_HAS_EXPIRED;
  if (!is_signed || X509_STORE_CTX_get_error_depth(check) != 0) return is_valid;
  const auto* const native = static_cast<SSL*>(X509_STORE_CTX_get_ex_data(check, SSL_get_ex_data_X509_STORE_CTX_idx()));
  const X509* const certificate = X509_STORE_CTX_get_current_cert(check);
  static_cast<TlsSession*>(BIO_get_data(SSL_get_rbio(native)))->remote_certificate_ = {
      .name = common_name_of(certificate),
      .begins = seconds_of(X509_get0_notBefore(certificate)),
      .ends = seconds_of(X509_get0_notAfter(certificate))};
  return is_valid;
}

std::unique_ptr<TlsSession> TlsSession::connect(std::shared_ptr<const TlsContext> context, const std::string& host) {
  std::unique_ptr<TlsSession> session(new TlsSession(std::move(context)));
  SSL_set_connect_state(session->native_);
  if (host.empty()) return session;
  bool is_checked = false;
  if (is_address(host)) {
    is_checked = X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(session->native_), host.c_str()) == 1;
  } else {
    // A final dot is only for the resolver. No certificate has one.
    const std::string name = host.size() > 1 && host.ends_with('.') ? host.substr(0, host.size() - 1) : host;
    is_checked = SSL_set1_host(session->native_, name.c_str()) == 1 &&
                 SSL_set_tlsext_host_name(session->native_, name.c_str()) == 1;
  }
  if (!is_checked) {
    session->phase_ = Phase::kFailed;
    session->failure_ = fmt::format("'{}' cannot be a server's name", host);
  }
  return session;
}

std::string_view TlsSession::failure_reason() const {
  return failure_reason_.empty() ? reason::kTlsFailed : failure_reason_;
}

void TlsSession::record_failure(int result) {
  const int kind = SSL_get_error(native_, result);
  if (kind == SSL_ERROR_WANT_READ || kind == SSL_ERROR_WANT_WRITE) return;
  if (kind == SSL_ERROR_ZERO_RETURN) {
    phase_ = Phase::kEnded;
    return;
  }
  phase_ = Phase::kFailed;
  const long verdict = SSL_get_verify_result(native_);
  const unsigned long error = ERR_peek_error();
  if (verdict != X509_V_OK && ERR_GET_REASON(error) == SSL_R_CERTIFICATE_VERIFY_FAILED) {
    failure_ = fmt::format("the other side's certificate is refused: {}", X509_verify_cert_error_string(verdict));
    if (!remote_certificate_.name.empty()) failure_ += fmt::format(" (that of '{}')", remote_certificate_.name);
    if (verdict == X509_V_ERR_HOSTNAME_MISMATCH || verdict == X509_V_ERR_IP_ADDRESS_MISMATCH)
      failure_reason_ = reason::kTlsNameMismatch;
  } else if (ERR_GET_REASON(error) == SSL_R_WRONG_VERSION_NUMBER || ERR_GET_REASON(error) == SSL_R_HTTP_REQUEST) {
    failure_ = "the other side does not speak TLS";
    failure_reason_ = reason::kTlsNotSpoken;
  } else {
    failure_ = take_openssl_error();
  }
  ERR_clear_error();
}

void TlsSession::receive(ByteView wire, std::string& plain, std::string& wire_out) {
  wire_input_ = wire;
  wire_output_ = &wire_out;
  ERR_clear_error();
  if (phase_ == Phase::kHandshake) {
    const int result = SSL_do_handshake(native_);
    if (result == 1) {
      phase_ = Phase::kOpen;
    } else {
      record_failure(result);
    }
  }
  while (phase_ == Phase::kOpen) {
    const size_t before = plain.size();
    size_t got = 0;
    int result = 0;
    plain.resize_and_overwrite(before + kRecordBytes, [&](char* bytes, size_t) {
      result = SSL_read_ex(native_, bytes + before, kRecordBytes, &got);
      return before + (result == 1 ? got : 0);
    });
    if (result == 1) continue;
    record_failure(result);
    break;
  }
  wire_input_ = {};
  wire_output_ = nullptr;
}

bool TlsSession::send(ByteView plain, std::string& wire_out) {
  if (phase_ != Phase::kOpen) return false;
  if (plain.empty()) return true;
  wire_output_ = &wire_out;
  ERR_clear_error();
  size_t written = 0;
  const int result = SSL_write_ex(native_, plain.data(), plain.size(), &written);
  if (result != 1) {
    record_failure(result);
    phase_ = Phase::kFailed;
  }
  wire_output_ = nullptr;
  return result == 1;
}

void TlsSession::end(std::string& wire_out) {
  if (phase_ != Phase::kOpen && phase_ != Phase::kEnded) return;
  wire_output_ = &wire_out;
  ERR_clear_error();
  (void)SSL_shutdown(native_);
  ERR_clear_error();
  wire_output_ = nullptr;
}

std::string TlsSession::protocol() const {
  const unsigned char* chosen = nullptr;
  unsigned size = 0;
  SSL_get0_alpn_selected(native_, &chosen, &size);
  return {reinterpret_cast<const char*>(chosen), size};
}

bool TlsSession::identifies_member(std::string_view name) const {
  return certificate_identifies_member(SSL_get0_peer_certificate(native_), name);
}

CertificateNames TlsSession::remote_names() const {
  const X509* const certificate = SSL_get0_peer_certificate(native_);
  if (certificate == nullptr || SSL_get_verify_result(native_) != X509_V_OK) return {};
  if (const WorkloadTrust* const trust = context_->workload_trust()) {
    if (std::optional<CertificateNames> of_workload = trust->names_of_workload(*native_))
      return *std::move(of_workload);
  }
  AlternativeNames names = alternative_names_of(certificate);
  return {.kind = CertificateKind::kClient,
          .user = common_name_of(certificate),
          .dns_names = std::move(names.dns),
          .has_member_uri = !names.members.empty()};
}

std::optional<Duration> TlsSession::remote_validity_left() const {
  const STACK_OF(X509)* const chain = SSL_get0_verified_chain(native_);
  if (SSL_get0_peer_certificate(native_) == nullptr || chain == nullptr) return std::nullopt;
  // A certificate without an end has the year 9999, which is beyond the range of a Duration.
  constexpr std::chrono::seconds kLeftMax = std::chrono::years(100);
  const int64_t now = std::time(nullptr);
  std::chrono::seconds left = kLeftMax;
  for (int i = 0; i < sk_X509_num(chain); ++i)
    left = std::min(left, std::chrono::seconds(seconds_of(X509_get0_notAfter(sk_X509_value(chain, i))) - now));
  return left;
}

}  // namespace conclave::net
