#include "server/peers/peer_network.h"

#include <algorithm>
#include <functional>

#include "server/log/log.h"
#include "server/peers/address_frames.h"

namespace conclave::server {
namespace {

RemovalVerdict::Refuser refuser_of(const net::PeerHello& answer) {
  using enum RemovalVerdict::Refuser;
  if (answer.verdict == net::PeerVerdict::kRemoved) return kWithRecord;
  // The standing goes by names, so it is kMember if a successor has taken this server's name.
  return answer.standing == net::PeerStanding::kUnknown ? kWithoutLeader : kMemberWithLeader;
}

bool means_no_member(net::PeerVerdict verdict) {
  return verdict == net::PeerVerdict::kUnknownMember || verdict == net::PeerVerdict::kRemoved;
}

}  // namespace

PeerNetwork::PeerNetwork(const StartupPlan& plan, const Identity& identity)
    : plan_(plan),
      identity_(identity),
      directory_(plan.servers, identity.name),
      round_trips_(identity.boot.value() << 16, std::bind_front(&PeerNetwork::send_control_frame, this)) {
  directory_.set_self(identity.node);
}

Status PeerNetwork::listen(net::Loop& loop, env::NetworkReceiver& receiver, Formation& formation,
                           std::shared_ptr<const net::TlsContext> tls, net::OnTlsRefused on_tls_refused) {
  const net::PeerLinksOptions options{
      .cluster = identity_.cluster,
      .self = identity_.node,
      .boot = identity_.boot,
      .features = {.lowest = uint16_t{kFeatureLevelMin}, .highest = uint16_t{kFeatureLevelMax}},
      .address = plan_.peer_listen.host,
      .port = plan_.peer_listen.port,
      .peers = directory_.peers_to_link(),
      .tls = std::move(tls),
      .is_known = [this](NodeId id) { return directory_.is_known(id); },
      .is_removed = [this](NodeId id) { return directory_.is_recorded_as_removed(id); },
      .generation = [&formation] { return formation.generation().record().number; },
      .on_tls_refused = std::move(on_tls_refused),
      .greeting = std::bind_front(&Formation::greeting, &formation),
      .on_refused_greeting =
          [this, &loop, &formation](const net::PeerHello& hello, ByteView greeting) {
            on_call(hello);
            formation.on_refused_greeting(loop.now(), hello.member, hello.cluster, hello.receiver, greeting);
          },
      .standing_of = [this](NodeId id) { return directory_.standing_of(id); },
      .on_refusal =
          [&loop, &formation](const net::PeerHello& answer) {
            if (means_no_member(answer.verdict)) {
              formation.on_refused_as_unknown(
                  loop.now(), answer.member, refuser_of(answer),
                  answer.has_generation() ? std::optional(answer.generation) : std::nullopt);
            }
            if (answer.standing == net::PeerStanding::kMember) {
              formation.on_refused_as_member(loop.now(), answer.cluster);
            } else if (answer.standing == net::PeerStanding::kStranger || means_no_member(answer.verdict)) {
              formation.on_refused_as_stranger(loop.now());
            }
          },
      .on_accepted =
          [this, &formation](const net::PeerHello& hello) {
            formation.on_incoming_link(hello.member);
            on_call(hello);
          }};
  ASSIGN_OR_RETURN(links_, net::PeerLinks::listen(loop, receiver, options));
  return {};
}

void PeerNetwork::on_call(const net::PeerHello& hello) {
  if (hello.cluster == identity_.cluster && directory_.on_call(hello.member))
    links_->set_peers(directory_.peers_to_link());
}

void PeerNetwork::on_identity_adopted() {
  directory_.set_self(identity_.node);
  directory_.expect_added_members();
  directory_.expect_unlisted_members();
  links_->set_identity(identity_.cluster, identity_.node, identity_.boot);
  links_->set_peers(directory_.peers_to_link());
}

void PeerNetwork::on_link_up(Instant now, NodeId peer) {
  round_trips_.on_link_up(now, peer);
  announce_addresses(peer);
}

bool PeerNetwork::on_frame(Instant now, NodeId from, ByteView frame) {
  if (frame.starts_with(kMemberAddressesFrame)) {
    if (directory_.on_member_addresses(frame)) links_->set_peers(directory_.peers_to_link());
  } else if (frame.starts_with(kOwnAddressFrame)) {
    if (directory_.on_peer_address(from, frame)) links_->set_peers(directory_.peers_to_link());
  } else if (frame.starts_with(kPingFrame)) {
    round_trips_.on_frame(now, from, frame);
  } else {
    return false;
  }
  return true;
}

void PeerNetwork::sync_with_membership(const Membership& newest, NodeId leader, uint64_t records_version) {
  const Membership& committed = directory_.committed_membership();
  const bool is_member_with_leader = directory_.is_member_with_leader();
  if (is_member_with_leader == link_inputs_.is_member_with_leader && link_inputs_.records == records_version &&
      newest == link_inputs_.newest && committed == link_inputs_.committed && leader == link_inputs_.leader) {
    return;
  }
  link_inputs_ = {.newest = newest,
                  .committed = committed,
                  .leader = leader,
                  .records = records_version,
                  .is_member_with_leader = is_member_with_leader};
  if (is_member_with_leader) directory_.on_leader_known();
  links_->set_peers(directory_.peers_to_link());
  for (const net::PeerLinkState& link : links_->states()) {
    if (link.connected) announce_addresses(link.id);
  }
}

void PeerNetwork::poll(Instant now) {
  log_unreachable_peers(now);
  log_lost_peers(now);
  round_trips_.poll(now, links_->states());
}

net::Address PeerNetwork::own_address() const {
  return {.host = plan_.self.host, .port = plan_.self.port == 0 ? links_->port() : plan_.self.port};
}

void PeerNetwork::announce_addresses(NodeId to) {
  const bool is_member_with_leader = directory_.is_member_with_leader();
  links_->send(
      to, env::Lane::kConsensus,
      is_member_with_leader ? encode_member_addresses(directory_.peers_to_link()) : encode_own_address(own_address()));
}

net::PeerAddress PeerNetwork::address_of(NodeId peer) const {
  const std::vector<net::PeerAddress> peers = directory_.peers_to_link();
  const auto found = std::ranges::find(peers, peer, &net::PeerAddress::id);
  return found == peers.end() ? net::PeerAddress{.id = peer} : *found;
}

Bootstrap::LinkProblem PeerNetwork::link_problem(NodeId peer) const {
  const std::vector<net::PeerLinkState> links = links_->states();
  const auto link = std::ranges::find(links, peer, &net::PeerLinkState::id);
  if (link == links.end()) return {};
  return {.why = describe_link_failure(*link, address_of(peer)),
          .refusals = is_permanently_refused(*link) ? link->refusals : 0};
}

void PeerNetwork::log_unreachable_peers(Instant now) {
  const std::vector<net::PeerLinkState> links = links_->states();
  for (const net::PeerLinkState& link : unreachable_peers_.poll(now, links)) {
    const net::PeerAddress address = address_of(link.id);
    // Until a leader is known, a peer is dialled under both its name-based and its address-based id. One working link
    // is enough.
    const bool has_another_id = std::ranges::any_of(links, [&](const net::PeerLinkState& other) {
      return other.connected && !address.name.empty() && address_of(other.id).name == address.name;
    });
    if (has_another_id) continue;
    const std::string why = describe_link_failure(link, address);
    const LogFields fields = {{"member", fmt::format("{:x}", link.id.value())}, {"name", address.name}, {"why", why}};
    if (link.has_incoming_link) {
      log_warning("peer_moved",
                  "a peer connects to this server but is unreachable at its known address. If it has moved, correct "
                  "its own --join or run `conclave member update NAME=HOST:PORT`",
                  fields);
    } else {
      log_warning("peer_not_reached", "a peer is unreachable", fields);
    }
  }
}

void PeerNetwork::log_lost_peers(Instant now) {
  const auto name = [this](NodeId id) {
    const std::string known = address_of(id).name;
    return known.empty() ? fmt::format("{:x}", id.value()) : known;
  };
  const LostPeerTracker::Changes changes = lost_peers_.poll(now, links_->states());
  for (const NodeId id : changes.lost) {
    log_warning("member_lost", "lost the connection to a peer", {{"name", name(id)}, {"why", link_problem(id).why}});
  }
  for (const auto& [id, after] : changes.reconnected) {
    log_info("member_back", "reconnected to a peer",
             {{"name", name(id)}, {"after_ms", fmt::format("{}", to_milliseconds(after))}});
  }
}

void PeerNetwork::log_incompatible_peer() {
  for (const net::PeerLinkState& link : links_->states()) {
    if (has_logged_incompatibility_ || link.refusals == 0 || link.refusal != net::PeerVerdict::kFeatures) continue;
    has_logged_incompatibility_ = true;
    log_error("builds_apart", std::string(kBuildsApart), {{"member", fmt::format("{:x}", link.id.value())}});
  }
}

void PeerNetwork::log_refusal_as_non_member() {
  if (directory_.is_member_with_leader() || has_logged_refusal_) return;
  for (const net::PeerLinkState& link : links_->states()) {
    if (link.refusals == 0 || link.refusal != net::PeerVerdict::kUnknownMember) continue;
    has_logged_refusal_ = true;
    log_warning("unknown_to_others",
                "other servers do not know this one as a member: it was removed while it was away, or is not added yet "
                "(`conclave member add`)");
    break;
  }
}

}  // namespace conclave::server
