#include "cli/namespace/old_move.h"

#include <algorithm>
#include <array>
#include <sstream>

#include <fmt/format.h>

#include "cli/calls/prefix.h"
#include "cli/namespace/move_checks.h"
#include "conclave/v1/move.pb.h"
#include "text/short_duration.h"

namespace conclave::cli {
namespace {

// In the order of MoveMarker::State.
constexpr auto kStateWords = std::to_array<std::string_view>({"none", "leaving", "aborted", "moved", "arriving"});

std::string marker_key(const std::string& name) {
  return std::string(kMoveMarkerPrefix) + name;
}

// Runs the transaction if the marker is unchanged, and returns the revision after it.
Outcome<int64_t> write_with_marker(Endpoints& cluster, const std::string& name, const MoveMarker& marker,
                                   etcdserverpb::TxnRequest txn) {
  etcdserverpb::Compare& compare = *txn.add_compare();
  compare.set_key(marker_key(name));
  compare.set_target(etcdserverpb::Compare::MOD);
  compare.set_mod_revision(marker.mod_revision);
  ASSIGN_OR_RETURN(const auto done, cluster.write(rpc::etcd::kv::kTxn, txn));
  if (!done.succeeded()) return failed(kNegativeResult, "another `conclave namespace move` has taken over");
  return done.header().revision();
}

// This stops every command that has read the marker before.
Outcome<> rewrite_marker(Endpoints& cluster, const std::string& name, MoveMarker& marker) {
  etcdserverpb::TxnRequest txn;
  etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
  put.set_key(marker_key(name));
  put.set_value(fmt::format("{} {:x} {} ", kStateWords.at(static_cast<size_t>(marker.state)), marker.other_cluster,
                            marker.wait_ms));
  ASSIGN_OR_RETURN(marker.mod_revision, write_with_marker(cluster, name, marker, txn));
  return {};
}

Outcome<> open_namespace(ImportConnection& cluster, const std::string& name, const v1::NamespaceLimits& limits) {
  v1::UpdateNamespace request;
  request.set_name(name);
  request.set_closed(false);
  *request.mutable_limits() = limits;
  RETURN_IF_ERROR(cluster.call(rpc::namespaces::kUpdate, request));
  return {};
}

}  // namespace

std::string MoveMarker::describe() const {
  const char* const what = state == State::kMoved      ? "has moved to"
                           : state == State::kArriving ? "has an unfinished move from"
                                                       : "has an unfinished move to";
  return fmt::format("{} the cluster {:x}", what, other_cluster);
}

Outcome<MoveMarker> read_move_marker(Endpoints& cluster, const std::string& name) {
  etcdserverpb::RangeRequest request;
  request.set_key(marker_key(name));
  ASSIGN_OR_RETURN(const auto found, cluster.read(rpc::etcd::kv::kRange, request));
  if (found.kvs().empty()) return MoveMarker();
  MoveMarker marker{.mod_revision = found.kvs(0).mod_revision()};
  std::istringstream words(found.kvs(0).value());
  std::string state;
  words >> state >> std::hex >> marker.other_cluster >> std::dec >> marker.wait_ms;
  const auto* const word = std::ranges::find(kStateWords.begin() + 1, kStateWords.end(), state);
  if (!words || word == kStateWords.end()) {
    return failed(kNegativeResult, fmt::format("the key {} was not written by a move of this version", request.key()));
  }
  marker.state = static_cast<MoveMarker::State>(word - kStateWords.begin());
  return marker;
}

Outcome<> delete_move_marker(Endpoints& cluster, const std::string& name, const MoveMarker& marker) {
  etcdserverpb::TxnRequest txn;
  txn.add_success()->mutable_request_delete_range()->set_key(marker_key(name));
  RETURN_IF_ERROR(write_with_marker(cluster, name, marker, txn));
  return {};
}

// The opening compares nothing, but the servers refuse it if a later move has begun.
Outcome<> abort_old_move(ImportConnection& source, const std::string& name, MoveMarker marker) {
  marker.state = MoveMarker::State::kAborted;
  RETURN_IF_ERROR(rewrite_marker(source.endpoints(), name, marker));
  if (marker.wait_ms > 0) {
    // This clock may run 1 % fast, and a holder's 1 % slow.
    const int64_t wait_ms = marker.wait_ms + marker.wait_ms / 40;
    print_progress(fmt::format("waiting {} for disconnected holders to stop", format_short_duration(wait_ms)));
    RETURN_IF_ERROR(source.console().pause(std::chrono::milliseconds(wait_ms)));
    RETURN_IF_ERROR(rewrite_marker(source.endpoints(), name, marker));
  }
  RETURN_IF_ERROR(open_namespace(source, name, {}));
  return delete_move_marker(source.endpoints(), name, marker);
}

Outcome<> discard_old_copy(ImportConnection& destination, const std::string& name, const MoveMarker& marker) {
  ASSIGN_OR_RETURN(const auto space, find_namespace(destination, name));
  if (!space || !space->closed())
    return failed(kNegativeResult,
                  fmt::format("the copy stays, because the destination has no closed namespace {}", name));
  v1::ClearFacts facts;
  facts.mutable_fence()->set_key(marker_key(name));
  facts.mutable_fence()->set_mod_revision(marker.mod_revision);
  facts.set_prefix(space->prefix());
  RETURN_IF_ERROR(destination.call(rpc::moves::kClear, facts));
  etcdserverpb::TxnRequest txn;
  etcdserverpb::DeleteRangeRequest& keys = *txn.add_success()->mutable_request_delete_range();
  keys.set_key(space->prefix());
  keys.set_range_end(end_of_prefix(space->prefix()));
  txn.add_success()->mutable_request_delete_range()->set_key(marker_key(name));
  RETURN_IF_ERROR(write_with_marker(destination.endpoints(), name, marker, txn));
  return {};
}

Outcome<> open_old_copy(ImportConnection& source, ImportConnection& destination, const std::string& name,
                        const MoveMarker& marker) {
  ASSIGN_OR_RETURN(const auto here, find_namespace(source, name));
  ASSIGN_OR_RETURN(const auto there, find_namespace(destination, name));
  v1::NamespaceLimits limits = here ? here->limits() : v1::NamespaceLimits();
  if (there) limits.MergeFrom(there->limits());
  RETURN_IF_ERROR(open_namespace(destination, name, limits));
  return delete_move_marker(destination.endpoints(), name, marker);
}

}  // namespace conclave::cli
