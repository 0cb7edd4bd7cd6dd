// Turns changes of the membership and of the cluster's own system records into events of the timeline.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/membership.h"
#include "keyspace/keyspace.h"
#include "timeline/record.h"

namespace conclave::timeline {

struct ClusterEvent {
  Kind kind = Kind::kSystem;
  Cause cause = Cause::kChanged;
  std::string name;
  std::string detail;
  int64_t token = 0;
  NodeId server;
};

// Returns an event for each server that differs. It leaves their names empty.
[[nodiscard]] std::vector<ClusterEvent> membership_events(const Membership& before, const Membership& after);

class RecordEvents {
 public:
  void load(const keyspace::Keyspace& keyspace);
  // Returns nullopt for the records of sessions and of clients' work. A kind of record that is not known here gives an
  // event without its value. The name of a server is left empty.
  [[nodiscard]] std::optional<ClusterEvent> on_change(const keyspace::Keyspace& keyspace,
                                                      const keyspace::RecordChange& change);

 private:
  bool has_access_control_ = false;
};

}  // namespace conclave::timeline
