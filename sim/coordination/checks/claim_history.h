// Records who owned each lock or election at every revision. A claim is a key NAME/SESSION, and the oldest claim
// directly below NAME owns it (`orders` and `orders/42` are different names). This class checks nothing itself.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "sim/node/node_check.h"

namespace conclave::sim {

class ClaimHistory {
 public:
  // The owner of a name from revision `since_revision` until the next Owner entry.
  struct Owner {
    int64_t since_revision = 0;
    int64_t token = 0;  // zero if the name has no owner
    std::string key;
    int64_t mod_revision = 0;  // the revision that wrote the value
    std::string value;
  };

  // Returns the name that `key` claims, or "" if the key is not a claim.
  [[nodiscard]] static std::string name_of(const std::string& key);
  [[nodiscard]] static std::string key_of(const std::string& name, int64_t session);
  // Returns the session id in a claim's key, or zero if there is none.
  [[nodiscard]] static int64_t session_of(const std::string& key);

  void on_event(int64_t revision, const NodeCheck::Event& event);

  // Returns whether the claim held its lock at `revision`. The i-th claim in token order holds it if that claim and all
  // earlier ones allow at least i holders.
  [[nodiscard]] bool holds_at(const std::string& key, int64_t revision) const;
  // Returns the number of concurrent holders that the claim allowed when it was created.
  [[nodiscard]] uint32_t max_holders_of(const std::string& key) const;

  [[nodiscard]] Owner owner_at(const std::string& name, int64_t revision) const;
  // Returns all owners in order, including vacancies. The first entry is the initial vacancy.
  [[nodiscard]] const std::vector<Owner>& owners(const std::string& name) const;
  // These return the claim's create revision at `revision` or now, or zero if the claim does not exist then.
  [[nodiscard]] int64_t token_at(const std::string& key, int64_t revision) const;
  [[nodiscard]] int64_t token_of(const std::string& key) const { return token_at(key, INT64_MAX - 1); }
  // Returns the key of the current claim on `name` that has this token, or "".
  [[nodiscard]] std::string key_with_token(const std::string& name, int64_t token) const;
  [[nodiscard]] LeaseId lease_of(const std::string& key) const;
  // Returns the keys of the session's claims that existed at `revision`.
  [[nodiscard]] std::vector<std::string> claim_keys_at(int64_t session, int64_t revision) const;
  [[nodiscard]] int64_t revision() const { return revision_; }

 private:
  // The claim existed during the revisions [created, deleted).
  struct ClaimLifetime {
    int64_t created = 0;
    int64_t deleted = INT64_MAX;
    int64_t mod_revision = 0;
    std::string value;
    LeaseId lease;
    uint32_t holder_limit = 1;
  };
  struct NameHistory {
    std::set<std::string> keys;                        // all claim keys that ever existed
    std::set<std::pair<int64_t, std::string>> claims;  // the current claims as (token, key)
    std::vector<Owner> owners = {{}};
  };

  std::map<std::string, NameHistory> history_by_name_;
  std::map<std::string, std::vector<ClaimLifetime>> lifetimes_;     // keyed by claim key
  std::map<int64_t, std::set<std::string>> claim_keys_by_session_;  // all claim keys that each session ever had
  int64_t revision_ = 1;
};

}  // namespace conclave::sim
