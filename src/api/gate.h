// The gate decides what clients may do, whichever service they ask. It tells who a caller is and begins every access
// check. It also sees each command as it would enter the log, and refuses keys that the caller may not touch, reserved
// keys, what the quota has no room for, and everything while the cluster is corrupt. Context::write() takes a command
// only with a permit.
//
// What the cluster writes for itself (addresses of members, alarms, token keys, a leader's decisions) has a permit of
// its own. tools/check_dependencies.py lists the files that may write without an access check.
#pragma once

#include <expected>
#include <optional>
#include <string>

#include "access/check.h"
#include "access/rules.h"
#include "api/alarms.h"
#include "api/caller.h"
#include "api/verified_tokens.h"
#include "base/bytes.h"
#include "keyspace/command.h"
#include "keyspace/errors.h"
#include "keyspace/keyspace.h"
#include "net/server.h"

namespace conclave::api {

class Permit {
 public:
  [[nodiscard]] static Permit of_cluster() { return Permit(); }

  // A checked command comes back with kAuthOldRevision if a right was taken away before its entry.
  [[nodiscard]] bool is_checked() const { return is_checked_; }
  // Adds what apply has to confirm. `rules` is the present number. The header then views this permit.
  void stamp(keyspace::CommandHeader& header, uint64_t rules) const;

 private:
  friend class Gate;
  Permit() = default;

  bool is_checked_ = false;
  uint64_t rules_ = 0;
  access::UserId user_ = 0;
  std::optional<std::string> lease_keys_;
};

// A command that asks to be admitted.
struct Proposal {
  keyspace::CommandKind kind = keyspace::CommandKind::kInternal;
  ByteView canonical;  // as keyspace/validate.h makes it
  // kOrder for the transactions of etcd's lock and election services. For our own commands the gate knows it.
  Share share = Share::kData;
  // How often it has come back with kAuthOldRevision.
  uint32_t retries = 0;
};

class Gate {
 public:
  using Admission = std::expected<Permit, keyspace::ErrorId>;
  explicit Gate(Alarms& alarms) : alarms_(alarms) {}

  // ---- The state ----
  void load(const keyspace::Keyspace& keyspace);
  // True if the entry changed users, roles or the switch.
  bool on_applied(const keyspace::Keyspace& keyspace, const keyspace::Effects& effects);
  [[nodiscard]] const access::Rules& rules() const { return rules_; }
  [[nodiscard]] VerifiedTokens& tokens() { return tokens_; }

  // ---- Callers ----
  [[nodiscard]] Caller identify(const net::ServerCall& wire) const;
  // Begins a check of the caller by the state as it is.
  [[nodiscard]] access::Check check(const keyspace::Keyspace& keyspace, Caller& caller);

  // ---- Writes ----
  // `check` holds the needs of the request; those of the command are added to it.
  [[nodiscard]] Admission admit(const keyspace::Keyspace& keyspace, access::Check& check, const Proposal& proposal);
  // For root's changes of users, members, settings and alarms, which neither the quota nor an alarm may hold up.
  [[nodiscard]] Admission admit_administration(access::Check& check, uint32_t retries) const;
  // For a command that only gives back what its caller holds, and so needs no permission.
  [[nodiscard]] Admission admit_unchecked(const keyspace::Keyspace& keyspace, const Proposal& proposal);
  // For what a leader decides or a server records about a caller that it has just checked.
  [[nodiscard]] Permit admit_decision() const;

 private:
  [[nodiscard]] Admission permit_for(const access::Check& check, uint32_t retries) const;

  Alarms& alarms_;
  access::Rules rules_;
  VerifiedTokens tokens_;
};

}  // namespace conclave::api
