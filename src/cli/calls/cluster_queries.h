// Reads locks, elections, groups, pools, queues, sessions and members from a cluster, following pagination.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "cli/calls/endpoints.h"
#include "cli/output/listing_format.h"
#include "conclave/v1/session.pb.h"

namespace conclave::cli {

struct Query {
  std::optional<std::string> name{};  // if set, describe only the object with this name
  std::string prefix{};
  int64_t limit = 10'000;       // the maximum number of rows; zero means no limit
  bool only_contended = false;  // list only locks that have waiters
  bool only_unsettled = false;  // list only the items of a pool that are unassigned or recalled
  std::string user{};           // list only the sessions of this user
};

[[nodiscard]] Outcome<Listing> query_locks(Endpoints& cluster, const Query& query);
[[nodiscard]] Outcome<Listing> query_elections(Endpoints& cluster, const Query& query);
[[nodiscard]] Outcome<Listing> query_groups(Endpoints& cluster, const Query& query);
[[nodiscard]] Outcome<Listing> query_pools(Endpoints& cluster, const Query& query);
[[nodiscard]] Outcome<Listing> query_queues(Endpoints& cluster, const Query& query);
[[nodiscard]] Outcome<Listing> query_sessions(Endpoints& cluster, const Query& query);
[[nodiscard]] Outcome<Listing> query_members(Endpoints& cluster, const Query& query);

struct PoolListing {
  v1::PoolDescription pool;
  Listing listing;
  bool is_served = false;  // every listed item has a worker that is not away
};
[[nodiscard]] Outcome<PoolListing> query_pool(Endpoints& cluster, const std::string& name, const Query& query);

template <class Entry>
struct ListResult {
  std::vector<Entry> entries;
  bool has_more = false;    // Query::limit truncated the list
  bool is_partial = false;  // the server says that the user may not see everything
};
[[nodiscard]] Outcome<ListResult<v1::LockDescription>> list_locks(Endpoints& cluster, const Query& query);
[[nodiscard]] Outcome<ListResult<v1::PoolDescription>> list_pools(Endpoints& cluster, const Query& query);
[[nodiscard]] Outcome<ListResult<v1::QueueDescription>> list_queues(Endpoints& cluster, const Query& query);
[[nodiscard]] Outcome<ListResult<v1::SessionDescription>> list_sessions(Endpoints& cluster, const Query& query,
                                                                        bool with_details);

[[nodiscard]] Outcome<v1::LockDescription> describe_lock(Endpoints& cluster, const std::string& name);
[[nodiscard]] Outcome<v1::ElectionDescription> describe_election(Endpoints& cluster, const std::string& name);
[[nodiscard]] Outcome<v1::SessionDescription> describe_session(Endpoints& cluster, int64_t session);
// Returns the cluster's status as the leader sees it, or as another server does if there is no leader.
[[nodiscard]] Outcome<v1::StatusResponse> cluster_view(Endpoints& cluster);

// Says on standard error that a list of pools or queues is incomplete, if it is.
void tell_if_names_are_hidden(const ConnectionFlags& common);
// Returns the cause and the cure if the queue's `on_dead` is suspended, and otherwise an empty string.
[[nodiscard]] std::string describe_suspended_on_dead(const v1::QueueDescription& queue);
// Says that on standard error for the first such queue, after a change that may have caused it.
void warn_of_suspended_on_dead(Endpoints& cluster);
// Returns the listing of one section, with a notice if it is empty or partial.
[[nodiscard]] Listing listing_of(Section section, const Query& query);

// Parses a session's id, which is hexadecimal.
[[nodiscard]] Outcome<int64_t> parse_session_id(const std::string& text);

}  // namespace conclave::cli
