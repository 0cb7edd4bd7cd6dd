#include "cli/namespace/move_marker.h"

#include <algorithm>
#include <array>
#include <random>
#include <sstream>

#include <fmt/format.h>

namespace conclave::cli {
namespace {

// In the order of MoveMarker::State.
constexpr auto kStateWords = std::to_array<std::string_view>({"none", "leaving", "aborted", "moved", "arriving"});

}  // namespace

std::string MoveMarker::encode() const {
  return fmt::format("{} {:x} {} ", kStateWords.at(static_cast<size_t>(state)), other_cluster, wait_ms);
}

std::string MoveMarker::describe() const {
  const char* const what = state == State::kMoved      ? "has moved to"
                           : state == State::kArriving ? "has an unfinished move from"
                                                       : "has an unfinished move to";
  return fmt::format("{} the cluster {:x}", what, other_cluster);
}

std::string move_marker_key(const std::string& name) {
  return std::string(kMoveMarkerPrefix) + name;
}

etcdserverpb::Compare compare_move_marker(const std::string& name, const MoveMarker& marker) {
  etcdserverpb::Compare compare;
  compare.set_key(move_marker_key(name));
  compare.set_target(etcdserverpb::Compare::MOD);
  compare.set_mod_revision(marker.mod_revision);
  return compare;
}

Failure move_taken_over() {
  return {kNegativeResult, "another `conclave namespace move` has taken over", ""};
}

Outcome<MoveMarker> read_move_marker(Endpoints& cluster, const std::string& name) {
  etcdserverpb::RangeRequest request;
  request.set_key(move_marker_key(name));
  ASSIGN_OR_RETURN(const auto found, cluster.read<etcdserverpb::RangeResponse>("/etcdserverpb.KV/Range", request));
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

Outcome<MoveMarker> replace_move_marker(Endpoints& cluster, const std::string& name, const MoveMarker& before,
                                        MoveMarker after) {
  const std::string key = move_marker_key(name);
  // The random word lets a retry see that its first attempt was applied.
  std::random_device random;
  const std::string value = fmt::format("{}{:08x}{:08x}", after.encode(), random(), random());
  const bool deletes = after.state == MoveMarker::State::kNone;
  etcdserverpb::TxnRequest txn;
  *txn.add_compare() = compare_move_marker(name, before);
  if (deletes) {
    txn.add_success()->mutable_request_delete_range()->set_key(key);
  } else {
    etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
    put.set_key(key);
    put.set_value(value);
  }
  txn.add_success()->mutable_request_range()->set_key(key);
  txn.add_failure()->mutable_request_range()->set_key(key);
  ASSIGN_OR_RETURN(const auto done, cluster.ask<etcdserverpb::TxnResponse>(
                                        "/etcdserverpb.KV/Txn", txn, RetryPolicy::kIdempotent, cluster.timeout()));
  if (done.responses().empty()) return failed(kInternal, "the answer to a transaction is incomplete");
  const auto& now = done.responses().rbegin()->response_range().kvs();
  if (deletes && now.empty()) return MoveMarker();
  if (now.empty() || now[0].value() != value) return std::unexpected(move_taken_over());
  after.mod_revision = now[0].mod_revision();
  return after;
}

}  // namespace conclave::cli
