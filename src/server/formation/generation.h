// Generation distinguishes clusters that were created with the same --join. Servers that are wiped and initialized
// again keep their names, ids and addresses. If an old disk then comes back, its server would pass for a member and
// could even become leader, because its entries have the same terms and indexes. The same goes for two restores of one
// snapshot. Each initialization and each restore therefore draws a random generation number, and servers ignore peers
// whose number differs.
//
// The class does no IO. There is one instance per run of a server.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "server/formation/bootstrap.h"

namespace conclave::server {

// The first byte of a generation frame.
inline constexpr char kGenerationFrame = 0x45;

// The contents of the file `generation`.
struct GenerationRecord {
  // Zero if unknown, because the server has no data or an older build created the cluster.
  uint64_t number = 0;
  // The log has held a record. If it holds none now, its content was lost.
  bool has_data = false;
  friend bool operator==(const GenerationRecord&, const GenerationRecord&) = default;
};

class Generation {
 public:
  struct Callbacks {
    std::function<void(NodeId to, std::string frame)> send;
    std::function<std::vector<NodeId>()> peers;
    std::function<BootstrapState()> state;                 // also returns kEmpty if the data was lost
    std::function<void(const GenerationRecord&)> persist;  // must make the record durable before it returns
  };
  // `record.number` must be zero if the server currently has no data.
  Generation(const GenerationRecord& record, Callbacks callbacks) : record_(record), callbacks_(std::move(callbacks)) {}

  // Called when a new cluster is created. Adopts the number of `coordinator`, the server that received `conclave init`.
  // If `coordinator` is unset, this server received it, and uses `random`.
  void begin(NodeId coordinator, uint64_t random);
  // Adopts the leader's generation, because this empty server is about to receive the leader's data.
  void adopt_from_leader(NodeId leader) { set_number(number_of(leader)); }
  void mark_has_data();
  // Takes over a record that is already durable, and announces it.
  void replace_record(const GenerationRecord& record);

  // Must be called before any other frame is sent to the peer.
  void on_link_up(NodeId peer) { announce_to(peer); }
  // Called periodically. Notifies the peers when this server first has data, and when it first sees an election.
  void poll();
  // Returns true if the frame reveals that the peer's data belongs to another generation.
  bool on_frame(NodeId from, ByteView frame);
  [[nodiscard]] bool is_other_generation(NodeId peer) const;
  void forget(NodeId peer) { announcements_.erase(peer); }
  [[nodiscard]] bool has_heard(NodeId peer) const { return announcements_.contains(peer); }
  // Returns whether the peer has announced that it runs no replica.
  [[nodiscard]] bool has_no_data(NodeId peer) const;
  // Returns zero if the peer's generation is unknown.
  [[nodiscard]] uint64_t number_of(NodeId peer) const;
  [[nodiscard]] const GenerationRecord& record() const { return record_; }

 private:
  struct Announcement {
    uint64_t number = 0;
    BootstrapState state = BootstrapState::kEmpty;
  };
  void announce_to(NodeId peer);
  void set_number(uint64_t number);
  [[nodiscard]] bool may_found_with(NodeId peer) const;
  void resolve_conflict();

  GenerationRecord record_;
  Callbacks callbacks_;
  std::map<NodeId, Announcement> announcements_;  // the last announcement of each peer
  // The last number that each peer announced between its init and its first election. It outlasts the peer's link.
  std::map<NodeId, uint64_t> numbers_before_election_;
  BootstrapState announced_state_ = BootstrapState::kEmpty;
};

}  // namespace conclave::server
