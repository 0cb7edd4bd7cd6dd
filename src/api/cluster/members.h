// Each server publishes its name and URLs in a system record, so that any server can list all members. The key is
// member/ followed by the id in 16 hex digits, and the value is an etcdserverpb.Member. Membership and roles come only
// from the Raft configuration.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/call/context.h"
#include "etcd/rpc.pb.h"
#include "node/replica.h"

namespace conclave::api {

using node::kMemberRecordPrefix;
using node::member_record_key;
// Returns the key of the record that marks a peer URL as overridden by MemberUpdate. Its value is the URL that the
// server had published itself. The override lasts until the server publishes a different URL.
using node::url_override_record_key;
// Returns nullopt if the member has no valid record.
[[nodiscard]] std::optional<etcdserverpb::Member> member_record(const keyspace::Keyspace& keyspace, NodeId id);

[[nodiscard]] size_t count_spares(const node::Replica& replica);
// Returns whether the cluster relies on spares, since one has replaced a voter, and has none left.
[[nodiscard]] bool has_used_up_spares(const node::Replica& replica);

// Extracts HOST:PORT from an http or https URL. Returns nullopt for anything else.
[[nodiscard]] std::optional<std::string> address_of_url(std::string_view url);

// Lists the members of this server's Raft configuration, sorted by id.
[[nodiscard]] std::vector<etcdserverpb::Member> list_members(Context& context);

// Names the members that stood in the way of the change that is just being refused, and says why. It may be empty.
[[nodiscard]] std::string describe_change_obstacles(Context& context);

// Publishes this server's record after a start if it is missing or outdated, and retries until that succeeds. It keeps
// a peer URL that an operator has overridden, because the server's command line may still have the old one.
class MemberPublisher final : public Waiter, public TimerTarget {
 public:
  explicit MemberPublisher(Context& context);
  ~MemberPublisher() override;
  MemberPublisher(const MemberPublisher&) = delete;
  MemberPublisher& operator=(const MemberPublisher&) = delete;

  void on_timer(Instant now) override;
  void on_ready(node::RequestId request_id) override;
  void on_applied(node::RequestId request_id, const keyspace::Reply& reply) override;
  void on_refused(node::RequestId request_id, keyspace::ErrorId error) override;

 private:
  void schedule_retry();
  Context& context_;
  node::RequestId request_id_ = 0;
};

}  // namespace conclave::api
