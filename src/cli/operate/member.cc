// Implements `conclave member` and `conclave leader transfer`.
#include <algorithm>
#include <charconv>
#include <memory>
#include <optional>
#include <string>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/reasons.h"
#include "cli/calls/endpoints.h"
#include "cli/framework/commands.h"
#include "cli/framework/exit_code.h"
#include "cli/operate/may_stop.h"
#include "cli/output/json.h"
#include "cli/output/table.h"
#include "conclave/v1/cluster.pb.h"
#include "etcd/rpc.pb.h"
#include "server/data/identity.h"
#include "server/monitoring/zones.h"

namespace conclave::cli {
namespace {

using etcdserverpb::Member;
using etcdserverpb::MemberListResponse;

struct Arguments {
  // A membership change may wait for a previous change and for a leader, so this exceeds the server's own timeout.
  ConnectionFlags common{.timeout = std::chrono::seconds(15)};
  std::string member;        // a name or an id
  std::string server_entry;  // NAME=HOST:PORT of the new or moved member
  std::string zone;
  bool learner = false;
  bool replica = false;
  bool spare = false;
  bool json = false;
};

// The timeout for a linearizable member list, before falling back to one that may be stale.
constexpr Duration kLinearizableListTimeout = std::chrono::seconds(3);

constexpr const char* kListHint = "`conclave member ls` lists the members.";

// etcd's errors do not name the member. `change` does, as in "add member n4".
Failure explain_refusal(const std::string& change, Failure failure) {
  struct Refusal {
    std::string_view reason;
    const char* cause;
    const char* hint;
  };
  static constexpr Refusal kRefusals[] = {
      {reason::kMemberExists, "a member with this name or address already exists", kListHint},
      {reason::kPeerUrlExists, "a member with this address already exists", kListHint},
      {reason::kMemberNotFound, "it is no longer a member", kListHint},
      {reason::kNotLearner, "it is not a learner", kListHint},
      {reason::kLearnerNotReady, "it has not caught up with the leader",
       "`conclave status` shows how far behind it is."},
      {reason::kTooManyLearners, "the cluster already has a learner", "Promote or remove that learner first."},
      {reason::kLastVoter, "it is the only voter", ""},
      {reason::kTooManyMembers, "the cluster has the maximum number of members", ""},
  };
  // After any other failure, the change may have been applied, or the member is not the cause.
  if (failure.code != kNegativeResult) return failure;
  for (const Refusal& refusal : kRefusals) {
    if (failure.reason == refusal.reason) failure = {failure.code, refusal.cause, refusal.hint, failure.reason};
  }
  failure.message = fmt::format("cannot {}: {}", change, failure.message);
  return failure;
}

Json json_of_server(const Member& member) {
  return Json::object({{"id", json_hex(member.id())},
                       {"name", member.name()},
                       {"role", member.islearner() ? "learner" : "voter"},
                       {"peer_urls", json_array(member.peerurls())},
                       {"client_urls", json_array(member.clienturls())}});
}

std::expected<MemberListResponse, Failure> list(Endpoints& endpoints, Duration timeout) {
  etcdserverpb::MemberListRequest request;
  request.set_linearizable(true);
  return endpoints.ask(rpc::etcd::cluster::kMemberList, request, RetryPolicy::kIdempotent, timeout);
}

// Finds a member by its name or its hexadecimal id.
std::expected<Member, Failure> find(const MemberListResponse& members, const std::string& text) {
  uint64_t id = 0;
  const char* const end = text.data() + text.size();
  const auto parsed = std::from_chars(text.data(), end, id, 16);
  const bool is_id = parsed.ec == std::errc() && parsed.ptr == end;
  for (const Member& member : members.members()) {
    if (member.name() == text) return member;
  }
  for (const Member& member : members.members()) {
    if (is_id && member.id() == id) return member;
  }
  return std::unexpected(Failure{kNegativeResult, fmt::format("member '{}' not found", text), kListHint});
}

std::string name_of(const Member& member) {
  return member.name().empty() ? fmt::format("{:x}", member.id()) : member.name();
}

// etcd's list of members has neither zones nor replicas. The view is empty if a server does not report it.
v1::StatusResponse view_of(Endpoints& endpoints) {
  return endpoints.view(kLinearizableListTimeout).value_or(v1::StatusResponse());
}

v1::ServerStatus status_in(const v1::StatusResponse& view, uint64_t id) {
  const auto found = std::ranges::find(view.servers(), fmt::format("{:x}", id), &v1::ServerStatus::id);
  return found == view.servers().end() ? v1::ServerStatus() : *found;
}

// Warns if the voters survived the loss of a zone, and no longer do without `leaving` and with one in `joining_zone`.
void warn_of_zone_loss(const v1::StatusResponse& before, uint64_t leaving,
                       const std::optional<std::string>& joining_zone) {
  v1::StatusResponse view = before;
  if (!server::has_zones(view) || server::zone_at_risk(view)) return;
  for (v1::ServerStatus& each : *view.mutable_servers()) {
    if (each.id() == fmt::format("{:x}", leaving)) each.set_role("learner");
  }
  if (joining_zone) view.add_servers()->set_zone(*joining_zone);
  if (const std::optional<std::string> zone = server::zone_at_risk(view))
    print_progress(
        fmt::format("warning: after this change, the cluster stops if it loses {}", server::zone_text(*zone)));
}

const char* role_of(const Member& member, const v1::ServerStatus& status) {
  if (!member.islearner()) return "voter";
  if (!status.replaced_by().empty()) return "replaced";
  if (status.is_spare()) return "spare";
  return status.is_replica() ? "replica" : "learner";
}

Outcome<> list_members(Endpoints& endpoints, const Arguments& arguments) {
  auto members = list(endpoints, kLinearizableListTimeout);
  if (!members) {
    // Without a quorum, fall back to a server's local list, which may be stale.
    const auto known = endpoints.read(rpc::etcd::cluster::kMemberList);
    if (!known) return std::unexpected(members.error());
    print_progress(fmt::format("this is one server's list, which may be stale: {}", members.error().message));
    members = *known;
  }
  const v1::StatusResponse view = view_of(endpoints);
  if (arguments.json) {
    const auto with_placement = [&view](const Member& member) {
      const v1::ServerStatus status = status_in(view, member.id());
      Json fields = json_of_server(member);
      fields.set({"is_replica", status.is_replica()});
      fields.set({"is_spare", status.is_spare()});
      fields.set({"may_stop", status.has_permit()});
      fields.set({"zone", status.zone()});
      return fields;
    };
    print_json(Json::object({{"cluster", json_hex(members->header().cluster_id())},
                             {"members", json_array(members->members(), with_placement)}}));
    return {};
  }
  Table table({"ID", "NAME", "ROLE", "PEERS", "CLIENTS"});
  for (const Member& member : members->members()) {
    table.add({fmt::format("{:x}", member.id()), member.name().empty() ? "-" : member.name(),
               role_of(member, status_in(view, member.id())), fmt::format("{}", fmt::join(member.peerurls(), ",")),
               member.clienturls().empty() ? "-" : fmt::format("{}", fmt::join(member.clienturls(), ","))});
  }
  fmt::print("{}", table.text());
  return {};
}

std::string join_list_of(const MemberListResponse& members, const server::JoinEntry& server_entry) {
  std::string join;
  for (const Member& member : members.members()) {
    if (member.name().empty() || member.peerurls().empty() || member.name() == server_entry.name) continue;
    const std::string& url = member.peerurls(0);
    join += fmt::format("{}={},", member.name(), url.substr(url.find("//") + 2));
  }
  return fmt::format("{}{}={}", join, server_entry.name, server_entry.address().text());
}

// Returns the command line that starts the new server.
std::string start_command_line(const MemberListResponse& members, const server::JoinEntry& server_entry,
                               uint64_t cluster) {
  const bool secure = std::ranges::any_of(members.members(), [](const Member& member) {
    return !member.peerurls().empty() && member.peerurls(0).starts_with("https://");
  });
  std::string line = fmt::format("conclave start --name {0} --join {1} --cluster {2:016x} --data {0}",
                                 server_entry.name, join_list_of(members, server_entry), cluster);
  if (secure)
    line += fmt::format(" --peer-cert peer-{0}.pem --peer-key peer-{0}.key --peer-ca ca.pem", server_entry.name);
  return line;
}

// A server without --join founds a cluster if its directory is empty and none of the others calls in time.
void advise_founder(const etcdserverpb::MemberListResponse& members, uint64_t added_id) {
  const auto& founder = members.members(members.members(0).id() == added_id ? 1 : 0);
  print_progress(
      fmt::format("warning: from its next start on, {} needs a --join that lists the members. Without one, it may "
                  "create a second cluster if it loses its disk",
                  name_of(founder)));
}

// Adds a member, optionally in place of `arguments.member`.
Outcome<> add(Endpoints& endpoints, const Arguments& arguments, bool replaces) {
  ASSIGN_OR_RETURN(const auto parsed, outcome_of(server::parse_join(arguments.server_entry), usage_failure));
  if (parsed.size() != 1) return failed(kUsage, "one server at a time: NAME=HOST:PORT");
  const server::JoinEntry& server_entry = parsed.front();
  const std::string address = server_entry.address().text();
  const Duration timeout = arguments.common.timeout;
  RETURN_IF_ERROR(outcome_of(server::check_zone_name(arguments.zone), usage_failure));
  if (arguments.learner && arguments.replica) return failed(kUsage, "--learner and --replica cannot be combined");
  const bool votes = !arguments.learner && !arguments.replica && !arguments.spare;
  const v1::StatusResponse view = view_of(endpoints);
  uint64_t leaving = 0;
  std::expected<v1::AddMemberResponse, Failure> answer;
  std::string gone;
  if (replaces) {
    ASSIGN_OR_RETURN(const auto before, list(endpoints, timeout));
    ASSIGN_OR_RETURN(const auto old, find(before, arguments.member));
    gone = name_of(old);
    leaving = old.id();
    v1::ReplaceMemberRequest request;
    request.set_old_id(old.id());
    request.set_name(server_entry.name);
    request.set_address(address);
    answer = endpoints.write(rpc::cluster::kReplaceMember, request);
  } else {
    v1::AddMemberRequest request;
    request.set_name(server_entry.name);
    request.set_address(address);
    request.set_learner(!votes);
    request.set_replica(arguments.replica || arguments.spare);
    request.set_spare(arguments.spare);
    answer = endpoints.write(rpc::cluster::kAddMember, request);
  }
  if (!answer) {
    const std::string change = replaces ? fmt::format("replace member {} with", gone) : "add member";
    return std::unexpected(explain_refusal(fmt::format("{} {}", change, server_entry.name), answer.error()));
  }
  if (votes) warn_of_zone_loss(view, leaving, arguments.zone);
  if (arguments.spare && arguments.zone.empty() && server::has_zones(view))
    print_progress("warning: start the spare with a --zone, or it cannot replace a voter that has one");
  ASSIGN_OR_RETURN(const auto members, list(endpoints, timeout));
  const std::string line = start_command_line(members, server_entry, answer->cluster_id()) +
                           (arguments.zone.empty() ? "" : " --zone " + arguments.zone);
  const std::string config = fmt::format("name = \"{}\"\njoin = \"{}\"\ncluster = \"{:016x}\"\n{}", server_entry.name,
                                         join_list_of(members, server_entry), answer->cluster_id(),
                                         arguments.zone.empty() ? "" : fmt::format("zone = \"{}\"\n", arguments.zone));
  if (!replaces && members.members_size() == 2) advise_founder(members, answer->id());
  if (arguments.json) {
    print_json(Json::object({{"cluster", json_hex(answer->cluster_id())},
                             {"id", json_hex(answer->id())},
                             {"start", line},
                             {"config", config},
                             {"members", json_array(members.members(), json_of_server)}}));
    return {};
  }
  print_progress(
      replaces ? fmt::format("replaced member {} with {} ({:x}), which votes once it has caught up; start it:", gone,
                             server_entry.name, answer->id())
               : fmt::format("added member {} ({:x}){}; start it:", server_entry.name, answer->id(),
                             arguments.spare ? " as a spare, which serves clients and replaces a voter that stays down"
                             : arguments.replica ? " as a replica, which serves clients and never votes"
                             : arguments.learner ? " as a learner, which does not vote"
                                                 : ", which votes once it has caught up"));
  fmt::print("{}\n", line);
  (void)std::fflush(stdout);
  print_progress(
      "or, if it was installed from a package, set these lines in /etc/conclave/conclave.toml and start its service:");
  (void)std::fputs(config.c_str(), stderr);
  return {};
}

template <class Request, class Response>
Outcome<> change_member(Endpoints& endpoints, const Arguments& arguments, rpc::Method<Request, Response> method) {
  ASSIGN_OR_RETURN(const auto members, list(endpoints, arguments.common.timeout));
  ASSIGN_OR_RETURN(const auto member, find(members, arguments.member));
  Request request;
  request.set_id(member.id());
  constexpr bool kPromotes = std::is_same_v<Request, etcdserverpb::MemberPromoteRequest>;
  const v1::StatusResponse view = view_of(endpoints);
  const v1::ServerStatus status = status_in(view, member.id());
  if (kPromotes && status.is_replica() && !status.is_spare() && status.replaced_by().empty()) {
    return failed(kNegativeResult, fmt::format("{} is a replica, which never votes", name_of(member)),
                  fmt::format("Make it a spare first: `conclave member set {} --spare`.", name_of(member)));
  }
  const auto answer = endpoints.write(method, request);
  if (!answer) {
    const std::string change = fmt::format("{} member {}", kPromotes ? "promote" : "remove", name_of(member));
    if (answer.error().reason == reason::kLearnerNotReady && status.condition().disk_full()) {
      return std::unexpected(Failure{kNegativeResult, fmt::format("cannot {}: its disk is full, or nearly so", change),
                                     "`conclave status` says how much space it needs.", answer.error().reason});
    }
    return std::unexpected(explain_refusal(change, answer.error()));
  }
  warn_of_zone_loss(view, member.id(), kPromotes ? std::optional(status.zone()) : std::nullopt);
  if (!member.islearner() && std::ranges::count(answer->members(), false, &Member::islearner) == 1)
    print_progress(
        "warning: one voter is left. The cluster stops whenever it does, and loses writes if its disk is lost");
  if (arguments.json) {
    print_json(
        Json::object({{"id", json_hex(member.id())}, {"members", json_array(answer->members(), json_of_server)}}));
  } else {
    fmt::print("{} member {} ({:x})\n", kPromotes ? "promoted" : "removed", name_of(member), member.id());
  }
  return {};
}

// Makes a replica a spare, or a spare a replica.
Outcome<> set_spare(Endpoints& endpoints, const Arguments& arguments) {
  if (!arguments.spare && !arguments.replica) return failed(kUsage, "give --spare or --replica");
  ASSIGN_OR_RETURN(const auto members, list(endpoints, arguments.common.timeout));
  ASSIGN_OR_RETURN(const auto member, find(members, arguments.member));
  v1::SetSpareRequest request;
  request.set_id(member.id());
  request.set_is_spare(arguments.spare);
  const auto answer =
      endpoints.ask(rpc::cluster::kSetSpare, request, RetryPolicy::kIdempotentWrite, arguments.common.timeout);
  if (!answer) return std::unexpected(explain_refusal("change member " + name_of(member), answer.error()));
  if (arguments.json) {
    print_json(Json::object({{"id", json_hex(member.id())}, {"is_spare", arguments.spare}}));
  } else {
    fmt::print("member {} ({:x}) is a {}\n", name_of(member), member.id(), arguments.spare ? "spare" : "replica");
  }
  return {};
}

// Updates the peer address of a member that has moved. The member's own --join may still have the old address.
Outcome<> update(Endpoints& endpoints, const Arguments& arguments) {
  ASSIGN_OR_RETURN(const auto parsed, outcome_of(server::parse_join(arguments.server_entry), usage_failure));
  if (parsed.size() != 1) return failed(kUsage, "one member at a time: NAME=HOST:PORT");
  const server::JoinEntry& wanted = parsed.front();
  ASSIGN_OR_RETURN(const auto members, list(endpoints, arguments.common.timeout));
  ASSIGN_OR_RETURN(const auto member, find(members, wanted.name));
  const bool secure = !member.peerurls().empty() && member.peerurls(0).starts_with("https://");
  etcdserverpb::MemberUpdateRequest request;
  request.set_id(member.id());
  request.add_peerurls((secure ? "https://" : "http://") + wanted.address().text());
  const auto answer = endpoints.write(rpc::etcd::cluster::kMemberUpdate, request);
  if (!answer) return std::unexpected(explain_refusal("update member " + name_of(member), answer.error()));
  if (arguments.json) {
    print_json(
        Json::object({{"id", json_hex(member.id())}, {"members", json_array(answer->members(), json_of_server)}}));
  } else {
    fmt::print("updated member {} ({:x}): its peer address is {}\n", name_of(member), member.id(),
               wanted.address().text());
  }
  return {};
}

// ---- The leader ----

// The leader's id, and its index among the endpoints if it is one of them.
struct Leader {
  uint64_t id = 0;
  std::optional<size_t> endpoint;
};

Leader find_leader(Endpoints& endpoints, Duration timeout) {
  Leader leader;
  uint64_t term = 0;
  for (size_t i = 0; i < endpoints.size(); ++i) {
    const Answer answer = endpoints.call_at(i, rpc::etcd::maintenance::kStatus.path, {}, timeout);
    etcdserverpb::StatusResponse status;
    if (!answer.status.ok() || !status.ParseFromString(answer.message) || status.leader() == 0) continue;
    if (status.raftterm() < term) continue;
    if (status.raftterm() > term || status.leader() != leader.id) leader = {.id = status.leader()};
    term = status.raftterm();
    if (status.header().member_id() == leader.id) leader.endpoint = i;
  }
  return leader;
}

// Tries to transfer the leadership to each target in turn, until one succeeds.
Outcome<> transfer_to_any(Endpoints& endpoints, size_t endpoint, const std::vector<Member>& targets,
                          const Arguments& arguments) {
  Answer answer;
  for (const Member& target : targets) {
    etcdserverpb::MoveLeaderRequest request;
    request.set_targetid(target.id());
    answer = endpoints.call_at(endpoint, rpc::etcd::maintenance::kMoveLeader.path, request.SerializeAsString(),
                               arguments.common.timeout);
    if (!answer.status.ok()) continue;
    if (arguments.json) {
      print_json(Json::object({{"leader", json_hex(target.id())}, {"name", target.name()}}));
    } else {
      fmt::print("transferred leadership to {} ({:x})\n", name_of(target), target.id());
    }
    return {};
  }
  Failure failure = endpoints.failure_of(answer);
  if (answer.status.reason == reason::kRequestTimedOut)
    failure.hint =
        fmt::format("{} did not take over. `conclave status` shows whether it is up.", name_of(targets.back()));
  if (status_in(view_of(endpoints), targets.back().id()).has_permit())
    failure.hint = fmt::format("{} has a permit to stop, so it does not lead.", name_of(targets.back()));
  return std::unexpected(explain_refusal("transfer leadership to " + name_of(targets.back()), failure));
}

Outcome<> transfer(Endpoints& endpoints, const Arguments& arguments) {
  const Duration timeout = arguments.common.timeout;
  ASSIGN_OR_RETURN(const auto members, list(endpoints, timeout));
  const Leader leader = find_leader(endpoints, timeout);
  if (leader.id == 0) return failed(kUnavailable, "none of the endpoints has a leader");
  std::vector<Member> targets;
  if (!arguments.member.empty()) {
    ASSIGN_OR_RETURN(const auto target, find(members, arguments.member));
    if (target.islearner())
      return failed(kNegativeResult, fmt::format("{} does not vote, so it cannot lead", name_of(target)));
    targets.push_back(target);
  } else {
    for (const Member& member : members.members()) {
      if (member.id() != leader.id && !member.islearner()) targets.push_back(member);
    }
  }
  if (targets.empty()) return failed(kNegativeResult, "there is no other voter");
  if (leader.endpoint) return transfer_to_any(endpoints, *leader.endpoint, targets, arguments);
  // The leader is not among the endpoints, so use its advertised client URL.
  for (const Member& member : members.members()) {
    if (member.id() != leader.id || member.clienturls().empty()) continue;
    const bool is_secure = member.clienturls(0).starts_with("https://");
    if (endpoints.at(0).tls && !is_secure) {
      return failed(kUnavailable, "the leader is not among the endpoints, and advertises an address without TLS",
                    "Add the leader to --endpoints.");
    }
    ASSIGN_OR_RETURN(auto found, outcome_of(load_endpoints(member.clienturls(0),
                                                           is_secure ? tls_files(arguments.common) : net::TlsFiles()),
                                            usage_failure));
    found.front().credentials = arguments.common.credentials;
    Endpoints at_leader(std::move(found));
    return transfer_to_any(at_leader, 0, targets, arguments);
  }
  return failed(kUnavailable, "the leader is not among the endpoints, and its address is unknown");
}

using SubcommandHandler = Outcome<> (*)(Endpoints&, const Arguments&);

Command add_member_subcommand(const Command& parent, const char* name, const char* text,
                              const std::shared_ptr<Arguments>& arguments, SubcommandHandler run) {
  const Command verb = parent.add_subcommand(name, text);
  add_connection_flags(verb, arguments->common);
  add_output_flag(verb, arguments->json);
  verb.on_run([arguments, run]() -> Outcome<> {
    ASSIGN_OR_RETURN(Endpoints endpoints, open_endpoints(arguments->common));
    return run(endpoints, *arguments);
  });
  return verb;
}

}  // namespace

void add_member(const Command& top) {
  const Command member = top.add_subcommand("member", "list and change the cluster's members");
  member.require_subcommand();
  const auto arguments = std::make_shared<Arguments>();
  add_member_subcommand(member, "ls", "list the members", arguments, list_members);
  Command verb =
      add_member_subcommand(member, "add", "add a server, and print the command that starts it", arguments,
                            [](Endpoints& endpoints, const Arguments& given) { return add(endpoints, given, false); });
  verb.add_required("SERVER", arguments->server_entry, "NAME=HOST:PORT, where the other servers reach it");
  verb.add_switch("--learner", arguments->learner, "add it as a learner, which does not vote until it is promoted");
  verb.add_switch("--replica", arguments->replica, "add it as a replica, which serves clients and never votes");
  verb.add_switch("--spare", arguments->spare, "add it as a replica that replaces a voter which stays down");
  verb.forbid_together("--spare", "--learner");
  verb.forbid_together("--spare", "--replica");
  verb.add_string("--zone", "ZONE", arguments->zone, "the zone in which it will run");
  verb = add_member_subcommand(member, "set", "make a replica a spare, or a spare a replica", arguments, set_spare);
  verb.add_required("MEMBER", arguments->member, "the member's name or id");
  verb.add_switch("--spare", arguments->spare, "let it replace a voter which stays down");
  verb.add_switch("--replica", arguments->replica, "never let it vote");
  verb.forbid_together("--spare", "--replica");
  add_may_stop(member);
  verb =
      add_member_subcommand(member, "update", "change the peer address of a server that has moved", arguments, update);
  verb.add_required("SERVER", arguments->server_entry, "NAME=HOST:PORT; NAME may be its id");
  verb = add_member_subcommand(member, "rm", "remove a server, which then shuts down", arguments,
                               [](Endpoints& endpoints, const Arguments& given) {
                                 return change_member(endpoints, given, rpc::etcd::cluster::kMemberRemove);
                               });
  verb.add_required("MEMBER", arguments->member, "the member's name or id");
  verb = add_member_subcommand(member, "promote", "promote a learner or a spare to a voter", arguments,
                               [](Endpoints& endpoints, const Arguments& given) {
                                 return change_member(endpoints, given, rpc::etcd::cluster::kMemberPromote);
                               });
  verb.add_required("MEMBER", arguments->member, "the member's name or id");
  verb =
      add_member_subcommand(member, "replace", "remove one server and add another in a single change", arguments,
                            [](Endpoints& endpoints, const Arguments& given) { return add(endpoints, given, true); });
  verb.add_required("OLD", arguments->member, "the name or id of the server to remove");
  verb.add_required("SERVER", arguments->server_entry, "NAME=HOST:PORT of the server to add");
  verb.add_string("--zone", "ZONE", arguments->zone, "the zone in which it will run");
}

void add_leader(const Command& top) {
  const Command leader = top.add_subcommand("leader", "manage the cluster's leader");
  leader.require_subcommand();
  const auto arguments = std::make_shared<Arguments>();
  const Command verb = add_member_subcommand(
      leader, "transfer", "transfer leadership to the named voter, or to any other", arguments, transfer);
  verb.add_string("MEMBER", "TEXT", arguments->member, "the member's name or id");
}

}  // namespace conclave::cli
