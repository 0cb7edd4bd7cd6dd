// Lets the leader ask a member two things about its permit to stop: whether its TLS files would let it start again, and
// when it last started.
#pragma once

#include <map>
#include <optional>

#include "node/common/replica_context.h"

namespace conclave::node {

class RestartExchange {
 public:
  // What one boot of a member has told this leader.
  struct Report {
    BootNumber boot;
    Instant started_after = Instant::min();  // on this server's clock; the true start may be later
    TlsCheck tls = TlsCheck::kNotAsked;
    Instant tls_asked_at = Instant::min();
  };

  RestartExchange(ReplicaContext& context, const raft::Raft& raft) : context_(context), raft_(raft) {}

  // ---- On every member ----
  void start(Instant now) { started_at_ = now - context_.options.startup_time; }
  void on(Instant now, NodeId from, const RestartQuery& query);
  void on_tls_checked(Instant now, bool is_usable);

  // ---- On the leader, which may also ask itself ----
  void on_role_changed() { members_.clear(); }
  // Frames can be lost, so the caller repeats these two until it has its report.
  void ask_for_uptime(Instant now, NodeId member) { send_query(now, member, false); }
  // The files must be read at `since` or later. This may be called in every turn.
  void ask_for_tls_check(Instant now, NodeId member, Instant since);
  void on(Instant now, NodeId from, const RestartReply& reply);
  // Returns null if that boot has not answered.
  [[nodiscard]] const Report* report_of(NodeId member, BootNumber boot) const;

 private:
  struct AskedMember {
    Instant tls_asked_at = Instant::min();
    std::optional<Report> report;
  };
  struct UnsentReply {
    NodeId to;
    RestartReply reply;
  };
  void send_query(Instant now, NodeId member, bool checks_tls);
  void send_reply(Instant now, const UnsentReply& unsent);

  ReplicaContext& context_;
  const raft::Raft& raft_;
  Instant started_at_{};
  std::optional<UnsentReply> awaiting_tls_check_;
  std::map<NodeId, AskedMember> members_;
};

}  // namespace conclave::node
