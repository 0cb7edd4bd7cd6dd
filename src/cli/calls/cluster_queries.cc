#include "cli/calls/cluster_queries.h"

#include <algorithm>
#include <charconv>
#include <map>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/reasons.h"
#include "cli/calls/with_client.h"
#include "cli/output/json.h"
#include "diagnosis/descriptions.h"
#include "diagnosis/work_problems.h"
#include "etcd/rpc.pb.h"
#include "text/plural.h"
#include "text/quoting.h"
#include "text/short_duration.h"

namespace conclave::cli {
namespace {

constexpr uint32_t kPageSize = 1000;
constexpr const char* kOnlyWhatUserMaySee = "showing only what your user may see";

// Reads pages until the list ends or the query's limit is reached. `entries` returns a page's entries, and
// `continue_after` sets the request up for the page that follows an entry. `continue_after` also returns whether to
// include that entry in the result.
template <class Request, class Page, class Entry, class ContinueAfter>
Outcome<ListResult<Entry>> read_pages(Endpoints& cluster, rpc::Method<Request, Page> method, Request request,
                                      const Query& query,
                                      const google::protobuf::RepeatedPtrField<Entry>& (Page::*entries)() const,
                                      ContinueAfter continue_after) {
  ListResult<Entry> found;
  const auto history = cluster.keep_to_one_history();
  while (true) {
    ASSIGN_OR_RETURN(const Page page, cluster.read(method, request));
    if constexpr (requires { page.partial(); }) found.is_partial = found.is_partial || page.partial();
    for (const Entry& entry : (page.*entries)()) {
      if (!continue_after(request, page, entry)) continue;
      found.has_more = query.limit > 0 && std::ssize(found.entries) == query.limit;
      if (found.has_more) return found;
      found.entries.push_back(entry);
    }
    if (!page.more() || (page.*entries)().empty()) return found;
  }
}

// Returns the `continue_after` callback of read_pages() for lists that are sorted by name. It also filters by prefix,
// because the server cannot do that for every list.
auto continue_after_name(const Query& query) {
  return [&query](auto& request, const auto&, const auto& entry) {
    request.set_after(entry.name());
    return entry.name().starts_with(query.prefix);
  };
}

template <class Entry, class ToRow>
Section section_of(const char* name, const ListResult<Entry>& found, ToRow to_row) {
  Section section{.name = name, .has_more = found.has_more, .is_partial = found.is_partial};
  for (const Entry& entry : found.entries) section.rows.push_back(to_row(entry));
  return section;
}

// Fetches the remaining TTLs of several leases. A lease that has ended, or that the user may not see, gets an empty
// field.
class RemainingTtls {
 public:
  RemainingTtls(Endpoints& cluster, std::vector<int64_t> leases) {
    std::ranges::sort(leases);
    leases.erase(std::unique(leases.begin(), leases.end()), leases.end());
    std::vector<std::string> requests;
    for (const int64_t lease : leases) {
      etcdserverpb::LeaseTimeToLiveRequest request;
      request.set_id(lease);
      requests.push_back(request.SerializeAsString());
    }
    for (const Answer& answer :
         cluster.call_many(rpc::etcd::lease::kLeaseTimeToLive.path, requests, cluster.timeout())) {
      etcdserverpb::LeaseTimeToLiveResponse response;
      if (answer.status.ok() && response.ParseFromString(answer.message) && response.ttl() >= 0) {
        milliseconds_[response.id()] = response.ttl() * 1000;
      }
    }
  }
  [[nodiscard]] Field field(int64_t lease) const {
    const auto found = milliseconds_.find(lease);
    return duration_field("ttl_left_ms", found == milliseconds_.end() ? std::nullopt : std::optional(found->second));
  }

 private:
  std::map<int64_t, int64_t> milliseconds_;
};

Field token_field(int64_t token) {
  return token == 0 ? Field{.name = "token"} : number_field("token", token);
}

template <class Strings>
Field list_field(const char* name, const Strings& strings) {
  return {.name = name, .text = fmt::format("{}", fmt::join(strings, ",")), .json = json_array(strings)};
}

// ---- Locks and elections ----

Row claim_row(const v1::LockClaim& claim, bool holds, const RemainingTtls& times) {
  const std::string limit = claim.at_once() <= 1                 ? "exclusive"
                            : claim.at_once() == client::kShared ? "shared"
                                                                 : fmt::format("{} at once", claim.at_once());
  return {text_field("state", !holds               ? "waits"
                              : claim.is_delayed() ? "delayed"
                                                   : "holds"),
          token_field(claim.token()),
          age_field(claim.age_ms(), claim.age_at_least()),
          times.field(claim.lease()),
          id_field("session", claim.lease()),
          text_field("mode", limit),
          text_field("client", diagnosis::describe_claim_client(claim)),
          text_field("note", claim.note()),
          only_in_json(text_field("key", claim.key()))};
}

std::string foreign_key_notice(const v1::LockDescription& lock) {
  return fmt::format("{}. {}", diagnosis::describe_foreign_key(lock.name(), lock.owner()),
                     diagnosis::advice_on_foreign_key(lock.owner()));
}

Outcome<Listing> query_lock(Endpoints& cluster, const std::string& name) {
  ASSIGN_OR_RETURN(v1::LockDescription lock, describe_lock(cluster, name));
  std::vector<int64_t> leases;
  for (const v1::LockClaim& claim : lock.holders()) leases.push_back(claim.lease());
  for (const v1::LockClaim& claim : lock.waiters()) leases.push_back(claim.lease());
  const RemainingTtls times(cluster, std::move(leases));
  Listing listing{
      .summary = {only_in_json(text_field("name", name)), only_in_json(number_field("holders", lock.holding())),
                  only_in_json(number_field("waiters", lock.waiting()))},
      .values = std::vector<std::string>(),
      .is_missing_or_free = !lock.has_owner()};
  Section claims{.name = "claims"};
  for (const v1::LockClaim& claim : lock.holders()) {
    claims.rows.push_back(claim_row(claim, true, times));
    listing.values->push_back(std::to_string(claim.token()));
  }
  for (const v1::LockClaim& claim : lock.waiters()) claims.rows.push_back(claim_row(claim, false, times));
  claims.has_more = lock.holding() + lock.waiting() > std::ssize(claims.rows);
  if (claims.has_more) {
    listing.notice = fmt::format("showing the first {} of {} and {}", claims.rows.size(),
                                 format_count(lock.holding(), "holder"), format_count(lock.waiting(), "waiter"));
  }
  if (diagnosis::is_foreign(lock.owner())) listing.notice = foreign_key_notice(lock);
  if (listing.is_missing_or_free) listing.notice = fmt::format("nobody holds '{}'", name);
  listing.sections.push_back(std::move(claims));
  return listing;
}

Row election_row(const v1::ElectionDescription& election, const RemainingTtls& times) {
  const v1::Leadership& leader = election.leader();
  return {text_field("name", election.name()),
          token_field(leader.token()),
          age_field(election.age_ms(), election.age_at_least()),
          times.field(leader.lease()),
          number_field("waiters", election.waiting() + election.claims_waiting()),
          id_field("session", leader.lease()),
          value_field("value", leader.value(), election.values_hidden()),
          text_field("leader", election.leader_description())};
}

Outcome<Listing> query_election(Endpoints& cluster, const std::string& name) {
  ASSIGN_OR_RETURN(const v1::ElectionDescription election, describe_election(cluster, name));
  Section candidates{.name = "candidates", .has_more = election.waiting() > election.candidates_size()};
  for (const v1::Candidate& each : election.candidates()) {
    candidates.rows.push_back({id_field("session", each.session()), number_field("priority", each.priority()),
                               value_field("value", each.value(), election.values_hidden()),
                               text_field("candidate", each.description())});
  }
  Listing listing{.summary = election_row(election, RemainingTtls(cluster, {election.leader().lease()})),
                  .values = std::vector<std::string>(),
                  .is_missing_or_free = election.leader().token() == 0};
  if (candidates.has_more)
    listing.notice = fmt::format("showing the first {} of {}", election.candidates_size(),
                                 format_count(election.waiting(), "candidate"));
  if (listing.is_missing_or_free) {
    listing.notice = fmt::format("nobody leads '{}'", name);
  } else if (election.values_hidden()) {
    listing.are_values_hidden = true;
  } else {
    listing.values->push_back(election.leader().value());
  }
  if (election.claims_waiting() > 0 || election.leader_description().empty()) {
    const Outcome<v1::LockDescription> line = describe_lock(cluster, name);
    if (line && diagnosis::is_foreign(line->owner()) && !diagnosis::is_resumed_leader(line->owner())) {
      if (election.waiting() + election.claims_waiting() > 0) listing.notice = foreign_key_notice(*line);
    } else if (line && listing.is_missing_or_free && !line->owner().note().empty()) {
      listing.notice += ": " + line->owner().note();
    } else if (line && !line->waiters().empty() && listing.notice.empty()) {
      listing.notice = fmt::format("next in line is {:x}, {}", line->waiters(0).lease(),
                                   diagnosis::describe_claim_client(line->waiters(0)));
    }
  }
  listing.sections.push_back(std::move(candidates));
  return listing;
}

// ---- Groups, pools and queues ----

Outcome<Listing> query_group(Endpoints& cluster, const std::string& name, const Query& query) {
  v1::ViewGroup request;
  request.set_group(name);
  request.set_ages(true);
  bool is_hidden = false;
  ASSIGN_OR_RETURN(const auto members,
                   read_pages(cluster, rpc::groups::kView, request, query, &v1::GroupView::members,
                              [&](v1::ViewGroup& next, const v1::GroupView& page, const v1::GroupMember& member) {
                                is_hidden = is_hidden || page.values_hidden();
                                next.set_after(member.name());
                                next.set_number(page.number());
                                return true;
                              }));
  std::vector<int64_t> leases;
  leases.reserve(members.entries.size());
  for (const v1::GroupMember& member : members.entries) leases.push_back(member.session());
  const RemainingTtls times(cluster, std::move(leases));
  Listing listing{.summary = {only_in_json(text_field("name", name))}, .is_missing_or_free = members.entries.empty()};
  listing.sections.push_back(section_of("members", members, [&](const v1::GroupMember& member) {
    return Row{text_field("member", member.name()), age_field(member.age_ms(), member.age_at_least()),
               times.field(member.session()), id_field("session", member.session()),
               value_field("value", member.value(), is_hidden)};
  }));
  if (listing.is_missing_or_free) listing.notice = fmt::format("the group '{}' has no members", name);
  return listing;
}

// For a field whose released name in JSON is not the manual's word.
Field headed(const char* heading, Field field) {
  field.heading = heading;
  return field;
}

Row pool_row(const v1::PoolDescription& pool) {
  int64_t unowned = 0;
  std::vector<std::string> reasons;
  for (const v1::UnservedCount& count : pool.unserved()) {
    unowned += count.items();
    reasons.push_back(diagnosis::describe_unserved(count.why()));
  }
  if (pool.settings().ends()) reasons.emplace_back("the pool is being deleted");
  return {text_field("name", pool.name()), headed("ITEMS", number_field("size", pool.items())),
          headed("RECALLED", number_field("moving", pool.asked_back())),
          headed("UNASSIGNED", number_field("unowned", unowned)),
          text_field("why", fmt::format("{}", fmt::join(reasons, "; ")))};
}

Row item_row(const v1::PoolItem& item, bool has_workers) {
  Field state = text_field("state", diagnosis::describe_item(item));
  if (item.worker().empty() && item.why() == v1::NO_WORKERS && has_workers)
    state.text = diagnosis::kWorkersLackPermission;
  if (item.for_ms() > 0) state.text += fmt::format(", for {} more", format_short_duration(item.for_ms()));
  if (!item.error().empty()) state.text += "; its last error: " + item.error();
  return {text_field("item", item.item()),
          text_field("worker", item.worker()),
          token_field(item.token()),
          age_field(item.age_ms(), item.age_at_least()),
          std::move(state),
          only_in_json(number_field("weight", std::max<uint32_t>(item.weight(), 1))),
          only_in_json(text_field("error", item.error()))};
}

Row worker_row(const v1::PoolDescription& pool, const v1::WorkerDescription& worker, const RemainingTtls& times) {
  Field load = number_field("load", worker.load());
  load.is_in_table = pool.weighted_items() > 0;
  return {text_field("worker", worker.name()),
          number_field("items", worker.items()),
          std::move(load),
          headed("RECALLED", number_field("moving", worker.asked_back())),
          number_field("capacity", worker.capacity()),
          number_field("weight", worker.weight()),
          times.field(worker.session()),
          id_field("session", worker.session()),
          text_field("state", diagnosis::describe_worker(pool, worker))};
}

void remark_on_workers(const v1::PoolDescription& pool, Listing& listing) {
  for (const v1::WorkerTrouble& worker : pool.set_aside())
    listing.remarks.push_back(describe_trouble(diagnosis::Trouble::kFailsItems, pool.name(), worker));
  for (const v1::WorkerTrouble& worker : pool.late())
    listing.remarks.push_back(describe_trouble(diagnosis::Trouble::kKeepsItems, pool.name(), worker));
}

Row queue_row(const v1::QueueDescription& queue) {
  return {text_field("name", queue.name()),
          number_field("waiting", queue.waiting()),
          number_field("running", queue.running()),
          number_field("later", queue.later()),
          number_field("dead", queue.dead()),
          number_field("workers", queue.workers()),
          duration_field("oldest_ms", queue.waiting() > 0 ? std::optional(queue.oldest_ms()) : std::nullopt),
          text_field("state", queue.settings().paused() ? "paused" : "active"),
          number_field("retrying", queue.retrying()),
          number_field("blocked", queue.blocked()),
          only_in_json(number_field("failing_for_ms", queue.failing_for_ms())),
          only_in_json(number_field("workers_without_permission", queue.workers_without_permission())),
          only_in_json(text_field("on_dead_suspended", describe_suspended_on_dead(queue)))};
}

void remark_on_workers(const v1::QueueDescription& queue, Listing& listing) {
  if (queue.failing_for_ms() > 0)
    listing.remarks.push_back(diagnosis::describe_failing_queue(queue.name(), queue.failing_for_ms()));
  for (const v1::WorkerTrouble& worker : queue.set_aside())
    listing.remarks.push_back(describe_trouble(diagnosis::Trouble::kFailsTasks, queue.name(), worker));
  if (std::string suspended = describe_suspended_on_dead(queue); !suspended.empty())
    listing.remarks.push_back(std::move(suspended));
  if (queue.workers_without_permission() == 0) return;
  listing.remarks.push_back(
      diagnosis::describe_workers_without_permission(queue.name(), queue.workers_without_permission()));
}

Row task_row(const v1::TaskDescription& task) {
  const bool is_running = task.state() == v1::RUNNING;
  Field state = text_field("state", is_running ? "running" : task.state() == v1::LATER ? "later" : "waiting");
  if (task.retrying()) state.text = "retrying";
  if (task.blocked()) state.text = "blocked";
  if (task.stopping()) state.text = "stopping";
  return {text_field("task", task.task()),
          std::move(state),
          text_field("worker", task.worker()),
          token_field(task.token()),
          duration_field("running_for_ms", is_running ? std::optional(task.for_ms()) : std::nullopt),
          number_field("failures", task.attempts()),
          value_field("error", task.error(), task.values_hidden()),
          only_in_json(id_field("session", task.session())),
          only_in_json(bool_field("retrying", task.retrying())),
          only_in_json(bool_field("blocked", task.blocked())),
          only_in_json(
              duration_field("due_in_ms", task.state() == v1::LATER ? std::optional(task.due_in_ms()) : std::nullopt))};
}

Outcome<Listing> query_queue(Endpoints& cluster, const std::string& name, const Query& query) {
  v1::DescribeQueue describe;
  describe.set_name(name);
  ASSIGN_OR_RETURN(const auto queue, cluster.read(rpc::queues::kDescribe, describe));
  v1::ListTasks request;
  request.set_queue(name);
  ASSIGN_OR_RETURN(const auto tasks, read_pages(cluster, rpc::queues::kTasks, request, query, &v1::TaskList::tasks,
                                                [](v1::ListTasks& next, const auto&, const v1::TaskDescription& task) {
                                                  next.set_after(task.task());
                                                  return true;
                                                }));
  Listing listing{.summary = queue_row(queue), .sections = {section_of("tasks", tasks, task_row)}};
  remark_on_workers(queue, listing);
  return listing;
}

// ---- Sessions ----

// Older servers report neither the remaining TTL nor the claims of a listed session.
Row session_row(const v1::SessionDescription& session, bool shows_user) {
  const bool has_details = session.remaining_ms() > 0 || !session.claims().empty();
  const auto count = [&](std::string name, int64_t number) {
    Field field = has_details ? number_field(std::move(name), number) : Field{.name = std::move(name)};
    if (session.more_claims()) field.text += '+';
    return field;
  };
  const int64_t held = std::ranges::count_if(session.claims(), [](const v1::Claim& claim) { return claim.granted(); });
  Field user = text_field("user", session.user());
  user.is_in_table = shows_user;
  return {id_field("session", session.session()),
          duration_field("ttl_ms", session.ttl_ms()),
          duration_field("ttl_left_ms", has_details ? std::optional(session.remaining_ms()) : std::nullopt),
          count("holds", held),
          count("waits", session.claims_size() - held),
          std::move(user),
          text_field("address", session.address()),
          text_field("client", session.description()),
          only_in_json({.name = "counts_at_least", .json = session.more_claims()})};
}

Outcome<Listing> query_session(Endpoints& cluster, const std::string& id) {
  ASSIGN_OR_RETURN(const int64_t number, parse_session_id(id));
  ASSIGN_OR_RETURN(const v1::SessionDescription session, describe_session(cluster, number));
  Section claims{.name = "claims", .has_more = session.more_claims()};
  for (const v1::Claim& claim : session.claims()) {
    claims.rows.push_back({text_field("name", claim.name()),
                           text_field("kind", claim.kind() == v1::ELECTION ? "election" : "lock"),
                           text_field("state", claim.granted() ? "holds" : "waits"), token_field(claim.token())});
  }
  return Listing{
      .summary = session_row(session, !session.user().empty()),
      .sections = {std::move(claims)},
      .notice = session.more_claims() ? fmt::format("showing the first {} claims", session.claims_size()) : ""};
}

}  // namespace

Listing listing_of(Section section, const Query& query) {
  Listing listing;
  if (section.rows.empty()) {
    listing.notice = fmt::format("there are no {}{}{}{}{}", section.name, query.only_contended ? " with waiters" : "",
                                 query.user.empty() ? "" : " of " + query.user,
                                 query.prefix.empty() ? "" : fmt::format(" that begin with '{}'", query.prefix),
                                 section.is_partial ? " that your user may see" : "");
  } else if (section.is_partial) {
    listing.remarks.emplace_back(kOnlyWhatUserMaySee);
  }
  listing.sections.push_back(std::move(section));
  return listing;
}

Outcome<ListResult<v1::LockDescription>> list_locks(Endpoints& cluster, const Query& query) {
  v1::ListLocks request;
  request.set_prefix(query.prefix);
  request.set_count(kPageSize);
  request.set_only_waited_for(query.only_contended);
  return read_pages(cluster, rpc::locks::kList, request, query, &v1::LockList::locks, continue_after_name(query));
}

Outcome<ListResult<v1::PoolDescription>> list_pools(Endpoints& cluster, const Query& query) {
  return read_pages(cluster, rpc::pools::kList, v1::ListPools(), query, &v1::PoolList::pools,
                    continue_after_name(query));
}

Outcome<ListResult<v1::QueueDescription>> list_queues(Endpoints& cluster, const Query& query) {
  return read_pages(cluster, rpc::queues::kList, v1::ListQueues(), query, &v1::QueueList::queues,
                    continue_after_name(query));
}

Outcome<ListResult<v1::SessionDescription>> list_sessions(Endpoints& cluster, const Query& query, bool with_details) {
  v1::ListSessions request;
  request.set_details(with_details);
  request.set_user(query.user);
  return read_pages(cluster, rpc::sessions::kList, request, query, &v1::SessionList::sessions,
                    [&](v1::ListSessions& next, const auto&, const v1::SessionDescription& session) {
                      next.set_after(session.session());
                      return session.description().starts_with(query.prefix);
                    });
}

Outcome<v1::LockDescription> describe_lock(Endpoints& cluster, const std::string& name) {
  v1::DescribeLock request;
  request.set_name(name);
  return cluster.read(rpc::locks::kDescribe, request);
}

Outcome<v1::ElectionDescription> describe_election(Endpoints& cluster, const std::string& name) {
  v1::DescribeElection request;
  request.set_name(name);
  return cluster.read(rpc::elections::kDescribe, request);
}

Outcome<v1::SessionDescription> describe_session(Endpoints& cluster, int64_t session) {
  v1::DescribeSession request;
  request.set_session(session);
  auto found = cluster.read(rpc::sessions::kDescribe, request);
  if (found || found.error().reason != reason::kSessionExpired) return found;
  return failed(kNegativeResult, fmt::format("there is no session {:x}", session),
                "It may have ended. If it is the lease of an etcd client, `etcdctl lease` manages it.");
}

Outcome<v1::StatusResponse> cluster_view(Endpoints& cluster) {
  if (auto view = cluster.view(cluster.timeout())) return std::move(*view);
  // No server returned a view. Make an ordinary call, whose error explains why.
  return cluster.read(rpc::cluster::kStatus);
}

Outcome<Listing> query_locks(Endpoints& cluster, const Query& query) {
  if (query.name) return query_lock(cluster, *query.name);
  ASSIGN_OR_RETURN(const auto locks, list_locks(cluster, query));
  std::vector<int64_t> leases;
  leases.reserve(locks.entries.size());
  for (const v1::LockDescription& lock : locks.entries) leases.push_back(lock.owner().lease());
  const RemainingTtls times(cluster, std::move(leases));
  const auto to_row = [&](const v1::LockDescription& lock) {
    const v1::LockClaim& owner = lock.owner();
    Field holder = text_field("holder", diagnosis::describe_claim_client(owner));
    // The server stops counting a lock's holders at this number when it lists locks.
    constexpr int64_t kCountedHoldersMax = 100;
    if (lock.holding() > 1) {
      holder.text = fmt::format("{}{} holders, the oldest is {}", lock.holding(),
                                lock.holding() == kCountedHoldersMax ? " or more" : "", holder.text);
    }
    if (!owner.note().empty()) holder.text += fmt::format(" ({})", owner.note());
    return Row{text_field("name", lock.name()),
               token_field(owner.token()),
               age_field(owner.age_ms(), owner.age_at_least()),
               times.field(owner.lease()),
               number_field("waiters", lock.waiting()),
               std::move(holder),
               only_in_json(number_field("holders", lock.holding())),
               only_in_json({.name = "holders_at_least", .json = lock.holding() == kCountedHoldersMax}),
               only_in_json(id_field("session", owner.lease())),
               only_in_json(text_field("note", owner.note()))};
  };
  return listing_of(section_of("locks", locks, to_row), query);
}

Outcome<Listing> query_elections(Endpoints& cluster, const Query& query) {
  if (query.name) return query_election(cluster, *query.name);
  v1::ListElections request;
  request.set_prefix(query.prefix);
  request.set_count(kPageSize);
  ASSIGN_OR_RETURN(auto elections, read_pages(cluster, rpc::elections::kList, request, query,
                                              &v1::ElectionList::elections, continue_after_name(query)));
  // The List call does not report the number of candidates, so describe each election too.
  std::vector<std::string> requests;
  for (const v1::ElectionDescription& election : elections.entries) {
    v1::DescribeElection describe;
    describe.set_name(election.name());
    requests.push_back(describe.SerializeAsString());
  }
  const auto answers = cluster.call_many(rpc::elections::kDescribe.path, requests, cluster.timeout());
  std::vector<int64_t> leases;
  for (size_t i = 0; i < answers.size(); ++i) {
    v1::ElectionDescription described;
    if (answers[i].status.ok() && described.ParseFromString(answers[i].message)) elections.entries[i] = described;
    leases.push_back(elections.entries[i].leader().lease());
  }
  const RemainingTtls times(cluster, std::move(leases));
  return listing_of(section_of("elections", elections, [&](const auto& each) { return election_row(each, times); }),
                    query);
}

Outcome<Listing> query_groups(Endpoints& cluster, const Query& query) {
  if (query.name) return query_group(cluster, strip_trailing_slashes(*query.name), query);
  v1::ListGroups request;
  request.set_prefix(query.prefix);
  request.set_count(kPageSize);
  ASSIGN_OR_RETURN(const auto groups, read_pages(cluster, rpc::groups::kList, request, query, &v1::GroupList::groups,
                                                 continue_after_name(query)));
  const auto to_row = [](const v1::GroupSummary& group) {
    return Row{text_field("name", group.name()), number_field("members", group.members())};
  };
  return listing_of(section_of("groups", groups, to_row), query);
}

Outcome<PoolListing> query_pool(Endpoints& cluster, const std::string& name, const Query& query) {
  v1::DescribePool describe;
  describe.set_name(name);
  ASSIGN_OR_RETURN(const auto pool, cluster.read(rpc::pools::kDescribe, describe));
  v1::ListItems request;
  request.set_pool(name);
  request.set_unsettled(query.only_unsettled);
  ASSIGN_OR_RETURN(const auto items, read_pages(cluster, rpc::pools::kItems, request, query, &v1::ItemList::items,
                                                [](v1::ListItems& next, const auto&, const v1::PoolItem& item) {
                                                  next.set_after(item.item());
                                                  return true;
                                                }));
  std::vector<int64_t> leases;
  for (const v1::WorkerDescription& worker : pool.workers()) leases.push_back(worker.session());
  const RemainingTtls times(cluster, std::move(leases));
  Section workers{.name = "workers"};
  for (const v1::WorkerDescription& worker : pool.workers()) workers.rows.push_back(worker_row(pool, worker, times));
  const bool has_workers = !std::ranges::all_of(pool.workers(), &v1::WorkerDescription::has_left);
  const auto to_row = [has_workers](const v1::PoolItem& item) { return item_row(item, has_workers); };
  Listing listing{.summary = pool_row(pool), .sections = {std::move(workers), section_of("items", items, to_row)}};
  remark_on_workers(pool, listing);
  return PoolListing{.pool = pool,
                     .listing = std::move(listing),
                     .is_served = std::ranges::all_of(
                         items.entries, [](const v1::PoolItem& item) { return item.why() == v1::SERVED; })};
}

Outcome<Listing> query_pools(Endpoints& cluster, const Query& query) {
  if (query.name) {
    ASSIGN_OR_RETURN(PoolListing one, query_pool(cluster, strip_trailing_slashes(*query.name), query));
    return std::move(one.listing);
  }
  ASSIGN_OR_RETURN(const auto pools, list_pools(cluster, query));
  Listing listing = listing_of(section_of("pools", pools, pool_row), query);
  for (const v1::PoolDescription& pool : pools.entries) remark_on_workers(pool, listing);
  return listing;
}

Outcome<Listing> query_queues(Endpoints& cluster, const Query& query) {
  if (query.name) return query_queue(cluster, strip_trailing_slashes(*query.name), query);
  ASSIGN_OR_RETURN(const auto queues, list_queues(cluster, query));
  Listing listing = listing_of(section_of("queues", queues, queue_row), query);
  if (queues.entries.empty()) listing.notice += "; a queue is listed after `conclave queue create`, `put` or `work`";
  for (const v1::QueueDescription& queue : queues.entries) remark_on_workers(queue, listing);
  return listing;
}

Outcome<Listing> query_sessions(Endpoints& cluster, const Query& query) {
  if (query.name) return query_session(cluster, *query.name);
  ASSIGN_OR_RETURN(const auto sessions, list_sessions(cluster, query, true));
  const bool has_users = std::ranges::any_of(sessions.entries, [](const auto& each) { return !each.user().empty(); });
  return listing_of(section_of("sessions", sessions, [&](const auto& each) { return session_row(each, has_users); }),
                    query);
}

Outcome<Listing> query_members(Endpoints& cluster, const Query& query) {
  ASSIGN_OR_RETURN(const v1::StatusResponse view, cluster_view(cluster));
  Section members{.name = "members"};
  for (const v1::ServerStatus& server : view.servers()) {
    if (query.name ? server.name() != query.name && server.id() != query.name
                   : !server.name().starts_with(query.prefix)) {
      continue;
    }
    members.rows.push_back(
        {text_field("name", server.name()), text_field("id", server.id()), text_field("role", server.role()),
         text_field("state", server.is_down() ? "down" : "up"), list_field("peer_urls", server.peer_urls()),
         list_field("client_urls", server.client_urls()), text_field("build", server.condition().build())});
  }
  Listing listing = listing_of(std::move(members), query);
  listing.is_missing_or_free = query.name && listing.sections.front().rows.empty();
  if (listing.is_missing_or_free) {
    listing.notice = fmt::format("member '{}' not found", *query.name);
  } else if (!view.is_leaders_view()) {
    listing.notice = fmt::format("no leader answered, so this is the view of {}", view.seen_by());
  }
  return listing;
}

void tell_if_names_are_hidden(const ConnectionFlags& common) {
  Outcome<Endpoints> cluster = open_endpoints(common);
  if (!cluster) return;
  v1::ListQueues request;
  request.set_count(1);
  const auto page = cluster->read(rpc::queues::kList, request);
  if (page && page->partial()) print_progress(kOnlyWhatUserMaySee);
}

std::string describe_suspended_on_dead(const v1::QueueDescription& queue) {
  const std::optional<diagnosis::Problem> problem = diagnosis::on_dead_problem(queue);
  return problem ? fmt::format("{}. {}", problem->finding().text(), problem->finding().what_to_do()) : "";
}

void warn_of_suspended_on_dead(Endpoints& cluster) {
  auto queues = list_queues(cluster, {.limit = 0});
  if (!queues) return;
  std::erase_if(queues->entries, [](const v1::QueueDescription& queue) {
    return queue.on_dead_suspension() == v1::QueueDescription::NOT_SUSPENDED;
  });
  constexpr size_t kNamedMax = 100;
  for (size_t i = 0; i < std::min(queues->entries.size(), kNamedMax); ++i)
    print_progress("warning: " + escape_controls(describe_suspended_on_dead(queues->entries[i])));
  if (queues->entries.size() > kNamedMax) print_progress("`conclave doctor` names more such queues");
}

Outcome<int64_t> parse_session_id(const std::string& text) {
  int64_t id = 0;
  const char* const end = text.data() + text.size();
  const auto parsed = std::from_chars(text.data(), end, id, 16);
  if (parsed.ec == std::errc() && parsed.ptr == end && id > 0) return id;
  return failed(kUsage, fmt::format("'{}' is not a session id", text),
                "Ids are hexadecimal, as `conclave sessions` shows them.");
}

}  // namespace conclave::cli
