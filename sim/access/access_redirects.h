// Users set `on_dead` on new queues, whose tasks then die while the permissions change. No copy may be made by an entry
// before which the setter lacked the permission to read the queue, or to write the other one.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>

#include "sim/access/access_calls.h"

namespace conclave::sim {

class AccessRedirects final : public NodeCheck::Observer {
 public:
  AccessRedirects(AccessCalls& calls, NodeCluster& cluster);
  // Has the caller create a queue with `on_dead`. If that is allowed, root lets some tasks of it die.
  void redirect(const Caller& caller);

  // --- NodeCheck::Observer.
  void on_command(const NodeCheck::AppliedCommand& command) override;
  void on_event(int64_t revision, const NodeCheck::Event& event) override;
  void on_lease_ended(LeaseId /*lease*/, bool /*expired*/) override {}

 private:
  struct Redirect {
    std::string target;
    std::string setter;  // empty if the cluster has stored none
  };

  // `next` runs only if the call succeeds.
  void call_as_root(const std::string& method, const google::protobuf::MessageLite& message,
                    std::function<void(const std::string& answer)> next);
  void open_session(const std::string& queue);
  void enqueue(const std::string& queue, int64_t session, uint64_t sequence);
  void take_and_fail(const std::string& queue, int64_t session, uint64_t sequence);

  AccessCalls& calls_;
  NodeCluster& cluster_;
  Random random_;
  std::map<std::string, Redirect> redirects_;  // by queue, whose name is also in the value of its tasks
};

}  // namespace conclave::sim
