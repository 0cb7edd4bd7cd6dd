// The clients of the suite `names`. Each wants one name again and again, and says whether it now works under it.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "sim/node/node_cluster.h"

namespace conclave::sim {

struct HolderRole {
  enum class Kind : uint8_t {
    kLock,
    kSoleTry,  // tries a lock that nobody else wants, and so must never be refused
    kElection,
    kMember,
    kProducer,  // puts tasks
    kEtcdLock,
  };
  Kind kind = Kind::kLock;
  std::string name;
  bool is_deaf = false;  // its renewals pass, but no request to release and no loss reaches it
};

class NameHolder {
 public:
  struct Context {
    World& world;
    NodeCluster& cluster;
    RunResult& result;
    std::function<void(const NameHolder&)> on_granted;
  };

  virtual ~NameHolder() = default;
  // Must be called every few milliseconds.
  virtual void step() = 0;
  [[nodiscard]] virtual bool is_working() const = 0;

  HolderRole role;
  int64_t lease = 0;
  int64_t token = 0;         // of the claim that it believes to hold, or zero
  Instant last_answered_at;  // when it last got what it asked for, or was told of a clash
};

[[nodiscard]] std::unique_ptr<NameHolder> make_holder(const NameHolder::Context& context, HolderRole role,
                                                      Random random);

}  // namespace conclave::sim
