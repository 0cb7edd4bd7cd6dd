// The subset of etcd's key-value API that a lock holder needs to store guarded data in the cluster.
#pragma once

#include <optional>

#include "conclave/held.h"

namespace conclave::client {

struct KeyValue {
  std::string key{};
  std::string value{};
  int64_t create_revision = 0;
  int64_t mod_revision = 0;
};

// If all guards in `when` hold, all operations are applied at one revision. Otherwise none is.
struct Transaction {
  struct Put {
    std::string key{};
    std::string value{};
    int64_t lease = 0;  // a session id; the key is deleted when that session ends
  };
  std::vector<Guard> when{};
  std::vector<Put> puts{};
  std::vector<std::string> erasures{};
  std::vector<std::string> reads{};
  bool omits_values = false;  // The reads return only keys and revisions.
};

struct Committed {
  bool succeeded = false;  // All guards held.
  int64_t revision = 0;
  std::vector<std::optional<KeyValue>> read{};  // one for each of `reads`
};

class Io;

// These calls block for up to request_timeout, so they must not run in a callback. They fail with kRejected or
// kNotApplied. A write can also fail with kOutcomeUnknown, because it is not retried if it may have been applied.
class Kv {
 public:
  [[nodiscard]] std::expected<int64_t, Error> put(std::string key, std::string value);  // returns the revision
  [[nodiscard]] std::expected<std::optional<KeyValue>, Error> get(std::string key);
  [[nodiscard]] std::expected<bool, Error> erase(std::string key);  // returns whether the key existed
  [[nodiscard]] std::expected<Committed, Error> commit(const Transaction& transaction);
  // Commits the transaction only while `held` is held, waiting first if the session is in jeopardy. It succeeds only if
  // the claim is still held on return. After kLost nothing was changed, unless the reason is APPLIED_THEN_LOST: then
  // the claim was lost between the commit and the response.
  [[nodiscard]] std::expected<Committed, Error> commit(const Held& held, Transaction transaction);

 private:
  friend class Client;
  explicit Kv(std::shared_ptr<Io> io);
  std::shared_ptr<Io> io_;
};

}  // namespace conclave::client
