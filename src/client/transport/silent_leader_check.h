// Finds out whether a server that does not answer is a leader that has been replaced. A frozen or cut-off server cannot
// say so, and its clients would otherwise wait for their timeouts while the others already serve.
//
// It is used on the loop's thread.
#pragma once

#include <cstddef>
#include <memory>
#include <string>
#include <vector>

#include "client/transport/cluster_choice.h"
#include "net/client.h"
#include "net/endpoint.h"
#include "net/loop/loop.h"

namespace conclave::client {

inline constexpr std::string_view kReplacedLeaderMessage =
    "no answer, and another server has replaced it as the leader";

class SilentLeaderCheck {
 public:
  SilentLeaderCheck(net::Loop& loop, const std::vector<net::Endpoint>& endpoints, const ClusterChoice& choice)
      : loop_(loop), endpoints_(endpoints), choice_(choice) {}

  // Returns whether another server has reported since `silent_since` that this one was replaced, and asks one if it is
  // time for that.
  [[nodiscard]] bool is_replaced(size_t endpoint, Instant silent_since);
  // Returns when is_replaced() has to be called next, or kNever if it cannot tell.
  [[nodiscard]] Instant next_check_at(size_t endpoint, Instant silent_since) const;
  void shut_down() { channel_.reset(); }

 private:
  void ask_other_than(size_t endpoint);

  net::Loop& loop_;
  const std::vector<net::Endpoint>& endpoints_;
  const ClusterChoice& choice_;
  std::unique_ptr<net::Channel> channel_;
  size_t asked_endpoint_ = 0;
  bool is_asking_ = false;
  Instant asked_at_{};
  std::string replaced_leader_id_;
  Instant reported_at_{};
};

}  // namespace conclave::client
