// A graph of which nodes can send to which, and generators for common shapes of network partition.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "base/random.h"
#include "sim/world/faults.h"

namespace conclave::sim {

// A directed graph on `size` nodes. A node always reaches itself.
class Connectivity {
 public:
  explicit Connectivity(size_t size, bool open = true) : size_(size), open_links_(size * size, open) {}
  // `bits` has one bit for each one-way link, lowest bit first. With 3 nodes: 0>1, 0>2, 1>0, 1>2, 2>0, 2>1.
  static Connectivity directed(size_t size, uint64_t bits);
  // `bits` has one bit for each two-way link, lowest bit first. With 3 nodes: 0-1, 0-2, 1-2.
  static Connectivity undirected(size_t size, uint64_t bits);

  [[nodiscard]] size_t size() const { return size_; }
  [[nodiscard]] bool open(size_t from, size_t to) const { return from == to || open_links_[from * size_ + to]; }
  void set(size_t from, size_t to, bool open) { open_links_[from * size_ + to] = open; }
  void set_both_directions(size_t a, size_t b, bool open) {
    set(a, b, open);
    set(b, a, open);
  }
  // Returns how many nodes are connected to `node` in both directions, including itself.
  [[nodiscard]] size_t two_way_link_count(size_t node) const;
  // Returns whether some node is connected in both directions to a majority.
  [[nodiscard]] bool has_node_reaching_quorum() const;
  // Returns the number of missing directed edges.
  [[nodiscard]] size_t closed_link_count() const;

 private:
  size_t size_;
  std::vector<bool> open_links_;
};

// A random graph of one of the partition kinds (kPartition, kPartitionPartial, kPartitionBridge, kPartitionRing,
// kIsolation). With one node, nothing is cut. With two nodes, every kind except kPartition becomes kIsolation.
[[nodiscard]] Connectivity make_partition(FaultKind kind, size_t size, Random& random);

}  // namespace conclave::sim
