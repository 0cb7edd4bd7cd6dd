// ServerList has the addresses that a client may use, and tells calls, sessions and watches which to try next. They all
// report to it, so an outage that one of them has seen need not be found out again by the others.
//
// The given endpoints come first, and are never forgotten. Only when each has failed are the learned addresses asked,
// all at once and in the background. Those that answer are then offered, so a dead one delays nobody. When they fail
// too, the given endpoints have their turn again.
//
// Until a server has served the client, it goes through the given endpoints in their order, which a command's user may
// rely on. After that, each outage has a random order.
//
// An index stays valid for the life of the list. Other threads may call only given(), at() and has_worked().
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "base/cluster_name.h"
#include "net/client.h"
#include "net/endpoint.h"
#include "net/loop/loop.h"

namespace conclave::client {

class ServerList {
 public:
  ServerList(net::Loop& loop, std::vector<net::Endpoint> given);
  ServerList(const ServerList&) = delete;
  ServerList& operator=(const ServerList&) = delete;
  ~ServerList();

  [[nodiscard]] const std::vector<net::Endpoint>& given() const { return given_; }
  [[nodiscard]] net::Endpoint at(size_t index) const;
  // Returns the channel that calls and watches share.
  [[nodiscard]] net::Channel& channel(size_t index);
  // Returns the one for large requests, behind which small ones must not wait.
  [[nodiscard]] net::Channel& upload_channel(size_t index);
  // Returns the name of the cluster that these channels send, which may be empty.
  [[nodiscard]] std::string cluster_at(size_t index) const { return is_given(index) ? header_ : learned_from_.text(); }
  // Returns another channel, which names the cluster but has no metadata.
  [[nodiscard]] std::unique_ptr<net::Channel> new_channel(size_t index) const;
  // Applies to all shared channels.
  void set_metadata(const std::string& name, const std::string& value);
  // Names the chosen cluster, and forgets the addresses that were learned from another.
  void set_cluster(const std::string& header);
  // Drops the channels, without invoking the callbacks of their calls.
  void shut_down();

  // Replaces the learned addresses.
  void learn(const ClusterName& cluster, const std::vector<net::Endpoint>& addresses);
  [[nodiscard]] std::vector<size_t> learned() const;

  void on_success(size_t index);
  // Returns whether any server has ever served this client.
  [[nodiscard]] bool has_worked() const { return has_worked_; }
  // Reports that the server could not be reached, was silent, or could not serve. A connection that has worked and then
  // broke does not count, and neither does a limit.
  void on_failure(size_t index);
  // Returns `index`, unless another address is to be tried in its place.
  [[nodiscard]] size_t start_at(size_t index) const;
  // Returns where to go from a server that has failed.
  [[nodiscard]] size_t after(size_t index);
  // Offers a learned address although the given ones have not failed yet, because they all are known to be silent.
  void offer(size_t index);
  // Returns the number of addresses that are on offer now.
  [[nodiscard]] size_t round_size() const;

 private:
  struct Learned;
  [[nodiscard]] bool is_given(size_t index) const { return index < given_.size(); }
  [[nodiscard]] bool have_all_given_failed() const;
  [[nodiscard]] Learned& slot_for(const net::Endpoint& address);
  void ask_learned();
  void begin_with_given();
  void shuffle_others_than(size_t index);

  net::Loop& loop_;
  const std::vector<net::Endpoint> given_;
  std::vector<std::unique_ptr<net::Channel>> given_channels_;
  std::map<size_t, std::unique_ptr<net::Channel>> upload_channels_;
  std::vector<bool> has_failed_;  // by given endpoint, in this outage
  size_t first_given_ = 0;        // the one that served last
  std::vector<size_t> order_;     // of the given endpoints, as a ring
  std::vector<bool> was_left_;    // by given endpoint, until it serves again
  bool has_served_in_this_order_ = false;
  std::atomic<bool> has_worked_ = false;
  std::string header_;
  std::string metadata_name_;
  std::string metadata_value_;
  ClusterName learned_from_;
  Instant next_asking_at_{};
  mutable std::mutex mutex_;  // held while `learned_` grows or an address in it changes, and by at()
  std::vector<std::unique_ptr<Learned>> learned_;
};

}  // namespace conclave::client
