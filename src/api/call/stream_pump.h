// Schedules the watch streams that have events to send. An owner must remove its stream before destroying it.
#pragma once

#include <cstdint>
#include <deque>
#include <unordered_map>

#include "keyspace/watch_hub.h"
#include "keyspace/watch_stream.h"

namespace conclave::api {

class StreamOwner {
 public:
  virtual ~StreamOwner() = default;
  // Sends events until `units` are used up or the connection is full. Returns true if it ran out of units and must be
  // called again.
  virtual bool pump(uint32_t& units) = 0;

 private:
  friend class StreamPump;
  bool is_scheduled_ = false;
};

class StreamPump {
 public:
  void add(keyspace::WatchStream& stream, StreamOwner& owner) { owners_.emplace(&stream, &owner); }
  void remove(keyspace::WatchStream& stream);
  // Schedules the owner because it has new events or its connection has drained.
  void wake(StreamOwner& owner);
  // Schedules the stream's owner. Returns false if the stream is not registered.
  bool wake(const keyspace::WatchStream& stream);

  // Runs the scheduled streams and those that `hub` reports as ready, round-robin.
  void run(keyspace::WatchHub& hub, uint32_t units);
  [[nodiscard]] bool has_work() const { return !ready_owners_.empty(); }
  [[nodiscard]] size_t size() const { return owners_.size(); }

 private:
  std::unordered_map<const keyspace::WatchStream*, StreamOwner*> owners_;
  std::deque<StreamOwner*> ready_owners_;
};

}  // namespace conclave::api
