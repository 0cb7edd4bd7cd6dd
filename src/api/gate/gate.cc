#include "api/gate/gate.h"

#include <algorithm>

#include "api/admission/grant_pause.h"
#include "api/admission/limiter.h"
#include "api/gate/connection_rights.h"
#include "api/gate/reserved.h"
#include "base/ascii.h"
#include "base/base64.h"
#include "keyspace/tables/clearance.h"

namespace conclave::api {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;

// After this many retries the client gets kAuthOldRevision, which etcd's clients retry themselves.
constexpr uint32_t kRetriesMax = 3;

// HTTP's schemes are not case-sensitive.
bool strip_auth_scheme(std::string_view& credentials, std::string_view scheme) {
  if (!equals_ignoring_case(credentials.substr(0, scheme.size()), scheme)) return false;
  credentials.remove_prefix(std::min(credentials.find_first_not_of(' ', scheme.size()), credentials.size()));
  return true;
}

Caller caller_by_password(std::string_view encoded) {
  const std::string pair = from_base64(encoded).value_or("");
  const size_t colon = pair.find(':');
  if (colon == std::string::npos) return {.kind = Caller::Kind::kInvalid};
  return {.kind = Caller::Kind::kPassword, .name = pair.substr(0, colon), .secret = pair.substr(colon + 1)};
}

access::Check check_of(const keyspace::Tables& tables, const access::Rights* rights, ErrorId unknown_user_error) {
  if (rights != nullptr && rights->is_namespace_closed) return access::Check::of_closed(tables, rights->namespace_id);
  return {tables, rights, unknown_user_error};
}

// Internal commands are built by our own services, so they may write reserved keys.
bool is_reserved(const keyspace::Keyspace& keyspace, const Proposal& proposal) {
  return proposal.kind != CommandKind::kInternal && proposal.kind != CommandKind::kSessionOpen &&
         writes_reserved_keys(keyspace, proposal.kind, proposal.canonical);
}

}  // namespace

// The header stays unchanged until access control is first enabled, so that older builds can still read the command.
void Permit::stamp(keyspace::CommandHeader& header, uint64_t rules) const {
  header.rules_version = is_access_checked_ || rules == 0 ? rules_ : keyspace::kAnyRulesVersion;
  // The timeline says who has broken a lock, killed a session or changed a setting.
  const bool is_operators = header.kind == CommandKind::kLeaseExpire || header.kind == CommandKind::kDeleteRange ||
                            (header.kind == CommandKind::kInternal && !header.session.is_set());
  header.user = lease_key_ranges_ || header.kind == CommandKind::kSessionOpen || is_operators ? user_ : 0;
  header.lease_keys = lease_key_ranges_;
  const bool creates_lease = header.kind == CommandKind::kLeaseGrant || header.kind == CommandKind::kSessionOpen;
  header.owner = creates_lease ? namespace_id_ : lease_caller_;
}

// ---- State changes ----

void Gate::load(const keyspace::Keyspace& keyspace) {
  rules_.load(keyspace.tables());
  credits_.look_at_all(keyspace);
  accounts_.refresh(keyspace.namespaces());
  tokens_.clear();
}

bool Gate::on_applied(const keyspace::Keyspace& keyspace, const keyspace::Effects& effects) {
  credits_.on_applied(keyspace, effects);
  bool changed = false;
  for (const keyspace::RecordChange& record : effects.records) {
    changed |= rules_.on_record(keyspace.tables(), record.key);
    if (record.key.starts_with(keyspace::kNamespaceRecordPrefix)) accounts_.refresh(keyspace.namespaces());
    if (record.deleted && record.key.starts_with(keyspace::kTokenKeyRecordPrefix)) tokens_.clear();
  }
  return changed;
}

// ---- Callers ----

Caller Gate::identify(const net::ServerCall& wire) const {
  const net::ClientIdentity identity = wire.identity();
  if (is_on_admin_socket(identity))
    return {.kind = Caller::Kind::kVerifiedUser, .user = access::kAdminSocketUser, .is_operator = true};
  if (!rules_.enabled() && accounts_.has_namespaces() && wire.header("conclave-operator") == "true")
    return {.is_operator = true};
  std::string_view token = wire.header("token");
  if (token.empty()) {
    token = wire.header("authorization");
    if (strip_auth_scheme(token, "basic ")) return caller_by_password(token);
    strip_auth_scheme(token, "bearer ");
  }
  if (!token.empty()) return tokens_.caller_of(token);
  const std::string_view name = user_of_certificate(identity);
  return name.empty() ? Caller() : Caller{.kind = Caller::Kind::kCertificate, .name = std::string(name)};
}

access::Check Gate::check(const keyspace::Keyspace& keyspace, Caller& caller) {
  if (!rules_.enabled()) return caller.is_operator ? access::Check::of_operator() : access::Check();
  if (caller.kind == Caller::Kind::kToken) tokens_.verify(keyspace, caller);
  const keyspace::Tables& tables = keyspace.tables();
  const access::Rights* rights = nullptr;
  switch (caller.kind) {
    case Caller::Kind::kAnonymous:
      return {tables, nullptr, ErrorId::kUserEmpty};
    case Caller::Kind::kCertificate:
      return check_of(tables, rules_.rights(caller.name), ErrorId::kPermissionDenied);
    case Caller::Kind::kPassword:
      // The password is unverified because access control was enabled during the call. The client's retry verifies it.
      return {tables, nullptr, ErrorId::kAuthOldRevision};
    case Caller::Kind::kVerifiedLogin:
      rights = rules_.rights(caller.user);
      if (rights != nullptr && rights->credentials_revision != caller.credentials_revision) rights = nullptr;
      break;
    case Caller::Kind::kVerifiedUser:
      rights = rules_.rights(caller.user);
      break;
    case Caller::Kind::kToken:
    case Caller::Kind::kInvalid:
      break;
  }
  return check_of(tables, rights, ErrorId::kInvalidAuthToken);
}

// ---- Writes ----

Gate::Admission Gate::admit(const keyspace::Keyspace& keyspace, access::Check& check, const Proposal& proposal) {
  // Check access and namespaces before the quota, so that a caller whom they refuse cannot raise the NOSPACE alarm.
  Admission permit = permit_for(check.require_command(proposal.kind, proposal.canonical), proposal.retries);
  if (!permit) return permit;
  // This server may not know the lease yet.
  if (check.lease_keys())
    permit->lease_caller_ = check.namespace_id().is_set() ? check.namespace_id() : keyspace::kCallerInDefault;
  if (is_reserved(keyspace, proposal)) return std::unexpected(ErrorId::kReservedKeys);
  if (is_paused_grant(keyspace, proposal.kind, proposal.canonical)) return std::unexpected(ErrorId::kGrantsPaused);
  if (!accounts_.has_namespaces() && memory_.pressure() == MemoryPressure::kNone &&
      alarms_.admits_any(keyspace, proposal.canonical.size(), permit->charge_)) {
    return permit;
  }
  const bool has_roots_reserve = check.is_root() && proposal.quota_class == QuotaClass::kCoordination;
  command_.classify(keyspace, proposal.kind, proposal.canonical,
                    has_roots_reserve ? QuotaClass::kRootCoordination : proposal.quota_class, completions_);
  if (accounts_.has_namespaces()) {
    permit->charge_ = charge_for(keyspace, accounts_, check, command_);
    permit->namespace_id_ = check.namespace_id();
    if (permit->charge_.kind == WriteKind::kRefused) return permit;
  }
  if (const ErrorId refusal = alarms_.refusal_of(keyspace, command_, permit->charge_); refusal != ErrorId::kNone)
    return std::unexpected(refusal);
  if (!memory_.admits(command_, live_bytes(keyspace))) return std::unexpected(ErrorId::kTooManyRequests);
  permit->completed_claim_ = command_.completed_claim();
  permit->credits_ = command_.take_credits();
  return permit;
}

Gate::Admission Gate::admit_administration(access::Check& check, uint32_t retries) const {
  return permit_for(check.require_root(), retries);
}

Gate::Admission Gate::admit_unchecked(const keyspace::Keyspace& keyspace, const Proposal& proposal) {
  if (is_reserved(keyspace, proposal)) return std::unexpected(ErrorId::kReservedKeys);
  command_.classify(keyspace, proposal.kind, proposal.canonical, proposal.quota_class, completions_);
  Permit permit;
  const ErrorId refusal = alarms_.refusal_of(keyspace, command_, permit.charge_);
  if (refusal != ErrorId::kNone) return std::unexpected(refusal);
  return permit;
}

Permit Gate::admit_server_decision() const {
  Permit permit;
  permit.is_access_checked_ = true;
  permit.rules_ = rules_.version();
  return permit;
}

Gate::Admission Gate::permit_for(const access::Check& check, uint32_t retries) const {
  if (!check.allows()) return std::unexpected(check.error());
  if (retries > kRetriesMax) return std::unexpected(ErrorId::kAuthOldRevision);
  Permit permit = admit_server_decision();
  if (check.rights() != nullptr) permit.user_ = check.rights()->user;
  // The first attempt includes only the ranges that cover the lease's current keys, which keeps the entry small. A
  // retry includes all of the caller's ranges, so that the caller's concurrent puts cannot make it fail again.
  if (check.lease_keys())
    permit.lease_key_ranges_ = (retries == 0 ? *check.lease_keys() : check.rights()->writable).encode();
  return permit;
}

}  // namespace conclave::api
