// The existing keys and records that this server's writes in flight have been credited with, because they replace or
// delete them. The bytes of a key pay for one thing only:
//
// - Any number of writes may count on them for a new value of the same key, because only one of those remains.
// - Only the first write that names the key may count on them for other keys.
// - If the key shrinks or goes while a write still counts on it, the difference counts as used until that write ends.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "keyspace/keyspace.h"

namespace conclave::api {

struct CreditName {
  bool is_record = false;
  std::string key;
  friend auto operator<=>(const CreditName&, const CreditName&) = default;
};
struct Credit {
  int64_t in_place = 0;
  int64_t elsewhere = 0;
};
using Credits = std::map<CreditName, Credit>;

// Returns what the key or record counts for the quota now, or zero if it does not exist.
[[nodiscard]] int64_t stored_bytes_of(const keyspace::Keyspace& keyspace, bool is_record, ByteView key);

class CreditsInFlight {
 public:
  // Returns what a write may count on that changes the size of a key from `stored` to `wanted` bytes.
  [[nodiscard]] Credit available(const CreditName& name, int64_t stored, int64_t wanted) const;
  // These return the bytes that writes count on, and that the usage no longer includes.
  [[nodiscard]] int64_t lost_bytes() const { return lost_bytes_; }
  [[nodiscard]] int64_t lost_bytes_in(keyspace::NamespaceId id) const;

  void begin(const keyspace::Keyspace& keyspace, uint64_t request_id, const Credits& credits);
  // It ignores other requests.
  void end(uint64_t request_id);
  void on_applied(const keyspace::Keyspace& keyspace, const keyspace::Effects& effects);
  void look_at_all(const keyspace::Keyspace& keyspace);

 private:
  struct Source {
    keyspace::NamespaceId owner;
    int64_t stored = 0;
    std::multiset<int64_t> in_place;  // one for each write
    int64_t elsewhere = 0;
    int64_t lost = 0;
  };
  using Sources = std::map<CreditName, Source>;

  void look_at(const keyspace::Keyspace& keyspace, Sources::value_type& source);
  void count_loss(Source& source);

  Sources sources_;
  std::multimap<uint64_t, std::pair<Sources::iterator, Credit>> by_request_;
  std::map<keyspace::NamespaceId, int64_t> lost_by_owner_;
  int64_t lost_bytes_ = 0;
};

}  // namespace conclave::api
