// Inquiry finds a server that has a leader while another one keeps the client waiting.
//
// A server that is frozen or cut off closes no connection, and waiting for two of them in turn would use up a TTL. So
// the others are asked meanwhile, one at a time and in random order, and no question waits for an earlier one.
// docs/internals/libraries.md has the rule. The class is used on the loop's thread.
#pragma once

#include <cstddef>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "client/core/limits.h"
#include "client/transport/cluster_choice.h"
#include "client/transport/server_list.h"
#include "net/client.h"
#include "net/loop/loop.h"

namespace conclave::client {

inline constexpr std::string_view kReplacedLeaderMessage =
    "no answer, and another server has replaced it as the leader";

class Inquiry {
 public:
  Inquiry(net::Loop& loop, const ServerList& servers, ClusterChoice& choice)
      : loop_(loop), servers_(servers), choice_(choice) {}
  Inquiry(const Inquiry&) = delete;
  Inquiry& operator=(const Inquiry&) = delete;
  ~Inquiry();

  // Notes how long a server took for an answer that needed no waiting.
  void on_round_trip(Duration round_trip);
  void on_success(size_t endpoint) { worked_at_[endpoint] = loop_.now(); }
  // Returns how long a server may owe an answer before the others are asked.
  [[nodiscard]] Duration patience() const { return patience_; }
  // Returns whether another server has reported that this one, which has owed an answer `since`, was replaced. It asks
  // one if it is time for that, so it is called again and again while the wait lasts.
  [[nodiscard]] bool is_replaced_leader(size_t endpoint, Instant since);
  // Returns the endpoint that has had a leader last, if any. The failed one is not offered again before it has answered
  // anew. An answer from before its last success is of no use, and would shun a server that has restarted since.
  [[nodiscard]] std::optional<size_t> successor_of(size_t failed);
  void shut_down();

 private:
  // The state of one endpoint. Its times say when the client sent a question, and not when the answer came.
  struct Report {
    std::unique_ptr<net::Channel> channel;
    bool is_being_asked = false;
    Instant asked_at{};
    Instant silent_since = kNever;
    std::optional<Instant> had_leader_at;  // only if the last answer said so, and the endpoint has not failed since
    std::string replaced_leader_id;
  };

  [[nodiscard]] std::optional<size_t> best_other_than(size_t endpoint) const;
  [[nodiscard]] Instant other_given_silent_since(size_t suspect) const;
  void forget_old_reports();
  void ask_another(size_t suspect, Instant since);
  void ask(size_t endpoint);
  void on_answer(size_t endpoint, const net::GrpcStatus& status, ByteView message);

  net::Loop& loop_;
  const ServerList& servers_;
  ClusterChoice& choice_;
  std::map<size_t, Report> reports_;
  std::map<size_t, Instant> worked_at_;
  std::vector<size_t> unasked_;  // in this round, the next one last
  Instant asked_at_{};
  Duration patience_ = limits::kSuspectAfter;
  net::TimerId closing_timer_ = 0;
  bool is_shut_down_ = false;
};

}  // namespace conclave::client
