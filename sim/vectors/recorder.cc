#include "sim/vectors/recorder.h"

#include <algorithm>
#include <array>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <google/protobuf/util/json_util.h>

#include "client/core/session_operations.h"
#include "etcd/rpc.pb.h"
#include "sim/node/node_cluster.h"

namespace conclave::sim {
namespace {

using nlohmann::json;
using std::chrono::milliseconds;

// After this many steps the client closes its session.
constexpr size_t kStepsBeforeClosing = 300;
// More calls than the window has numbers.
constexpr int kBurstCalls = 70;
constexpr Duration kMeanThinkTime = milliseconds(60);
constexpr std::array<uint64_t, 4> kRefusalPercents = {0, 0, 10, 80};
constexpr const char* kQueue = "queue";

// An answer has its sequence number and its body. A notification has its place too.
json step_of_response(v1::SessionResponse response) {
  if (response.has_opened()) return {{"answer", "open"}};
  if (response.has_closed()) return {{"answer", "close"}};
  const uint64_t sequence = response.sequence();
  response.clear_session();
  if (sequence != 0) response.clear_place();
  // The C++ core sends each completion alone, so the cores that replay it must not merge either.
  if (response.has_attached()) response.mutable_attached()->clear_may_merge_done();
  google::protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  std::string text;
  ASSERT(google::protobuf::util::MessageToJsonString(response, &text, options).ok());
  json message = json::parse(text);
  if (sequence != 0) message["sequence"] = sequence;
  return {{"receive", message}};
}

}  // namespace

VectorRecorder::VectorRecorder(World& world, NodeCluster& cluster, Random random, RunResult& result)
    : world_(world),
      cluster_(cluster),
      random_(random),
      result_(result),
      began_(world.now()),
      // Vectors count whole milliseconds, so a third and a tenth of the TTL must be whole too.
      ttl_(milliseconds(1500 * (1 + random_.below(3)))),
      refusal_percent_(kRefusalPercents.at(random_.below(kRefusalPercents.size()))),
      player_(static_cast<int64_t>(random_.next() >> 1U | 1U), ttl_) {}

void VectorRecorder::start() {
  record(json::object());
  on_link_down();
  act();
}

void VectorRecorder::end() {
  has_ended_ = true;
  if (link_ != nullptr) std::exchange(link_, nullptr)->disconnect();
}

json VectorRecorder::vector(const std::string& name) const {
  return {{"name", name}, {"ttl_ms", to_milliseconds(ttl_)}, {"steps", steps_}};
}

// ---- Steps ----

void VectorRecorder::after(Duration pause, std::function<void()> callback) {
  world_.scheduler().schedule(world_.now() + pause, [self = shared_from_this(), callback = std::move(callback)] {
    if (!self->has_ended_) callback();
  });
}

Instant VectorRecorder::now() const {
  return Instant(std::chrono::floor<milliseconds>(world_.now() - began_));
}

Instant VectorRecorder::next_deadline() const {
  return std::min(player_.core().next_deadline(), player_.core().keep_alive_at());
}

void VectorRecorder::step(json action) {
  // Timers get a step of their own, because the cores need not agree on their order with an action at the same time.
  if (next_deadline() <= now()) record(json::object());
  if (!action.empty()) record(std::move(action));
}

void VectorRecorder::record(json action) {
  if (has_ended_) return;
  action["at"] = to_milliseconds(now() - Instant());
  VectorPlayer::Played played = player_.play(action);
  played.checks.erase("sends_count");
  action.update(played.checks);
  steps_.push_back(std::move(action));
  for (const v1::SessionRequest& request : played.requests) send(request);
  if (!player_.core().wants_stream()) return end();
  if (const Instant next = next_deadline(); next < timer_at_) {
    timer_at_ = next;
    after(std::max(Duration(), began_ + (next - Instant()) - world_.now()), [this, next] {
      if (timer_at_ != next) return;
      timer_at_ = kNever;
      record(json::object());
    });
  }
}

// ---- The application ----

void VectorRecorder::act() {
  after(random_.exponential(kMeanThinkTime), [this] { act(); });
  step({});
  const client::SessionState state = player_.core().state();
  if (has_ended_ || state == client::SessionState::kClosed) return;
  if (steps_.size() >= kStepsBeforeClosing && state != client::SessionState::kOpening) return step({{"call", "close"}});
  const uint64_t draw = random_.below(100);
  const std::string member = fmt::format("m{}", random_.below(3));
  const auto is_worker = [](const auto& each) { return each.second.kind == "serve"; };
  if (draw < 22) return acquire();
  if (draw < 28) return call({{"call", "campaign"}, {"name", "election"}});
  if (draw < 34) return call({{"call", "join"}, {"name", "group"}, {"member", member}});
  if (draw < 38) return call({{"call", "consume"}, {"name", kQueue}});
  if (draw < 50) return call({{"call", "enqueue"}, {"name", kQueue}, {"item", fmt::format("t{}", random_.below(20))}});
  if (draw < 72) return end_a_claim();
  if (draw < 88) return return_an_item(false);
  if (draw < 95) return disturb();
  if (draw < 96)
    return call({{"call", "acquire"}, {"name", fmt::format("burst{}_", last_label_)}, {"times", kBurstCalls}});
  if (std::ranges::none_of(player_.calls(), is_worker)) call({{"call", "serve"}, {"name", kPool}, {"member", member}});
}

void VectorRecorder::call(json action) {
  action["as"] = fmt::format("c{}_", ++last_label_);
  step(std::move(action));
}

void VectorRecorder::acquire() {
  const uint64_t number = random_.below(3);
  const std::string name = fmt::format("lock{}", number);
  json action = {{"call", "acquire"}, {"name", name}};
  const milliseconds wait(1 + random_.below(1000));
  if (random_.chance(1, 4)) {
    action["try"] = true;
  } else if (number == 0 && refusal_percent_ == 0 && wait_ends_.insert(now() + wait).second) {
    action["wait_ms"] = wait.count();
    names_with_timed_waits_.insert(name);
  }
  call(std::move(action));
}

void VectorRecorder::end_a_claim() {
  std::vector<json> actions;
  for (const auto& [label, made] : player_.calls()) {
    const bool claims = made.kind == "acquire" || made.kind == "campaign" || made.kind == "join";
    if (player_.core().holds(made.claim.name, made.claim.token))
      actions.push_back({{"call", "release"}, {"of", label}});
    if (claims && !made.has_ended) actions.push_back({{"call", "cancel"}, {"of", label}});
  }
  if (actions.empty()) return;
  json& action = actions.at(random_.below(actions.size()));
  action.at("call") == "cancel" ? step(std::move(action)) : call(std::move(action));
}

void VectorRecorder::return_an_item(bool only_if_recalled) {
  static constexpr std::array kEnds = {"give_back", "done", "failed"};
  std::vector<json> actions;
  for (const auto& [source, items] : player_.items()) {
    for (const auto& [name, item] : items.owned()) {
      if (only_if_recalled && !items.is_recalled(name)) continue;
      const char* const kind = kEnds.at(source == kPool ? 0 : random_.below(kEnds.size()));
      actions.push_back({{"call", kind}, {"name", source}, {"item", name}, {"token", item.token}});
    }
  }
  if (!only_if_recalled && !actions.empty()) return call(actions.at(random_.below(actions.size())));
  for (json& action : actions) call(std::move(action));
}

void VectorRecorder::break_claim(const std::string& name, int64_t session) {
  etcdserverpb::RangeRequest claim;
  claim.set_key(fmt::format("{}/{:x}", name, session));
  cluster_.call(cluster_.pick_server(), "/etcdserverpb.KV/Range", claim,
                [&cluster = cluster_, name](const NodeResponse& answer) {
                  if (!answer.is_ok()) return;
                  const auto found = parse_answer<etcdserverpb::RangeResponse>(answer.message);
                  if (found.kvs().empty()) return;
                  v1::ForceReleaseLock request;
                  request.set_name(name);
                  request.set_token(found.kvs(0).create_revision());
                  request.set_now(true);
                  cluster.call(cluster.pick_server(), "/conclave.v1.Locks/ForceRelease", request);
                });
}

void VectorRecorder::disturb() {
  const uint64_t draw = random_.below(20);
  const int64_t session = player_.core().id();
  if (draw < 9) {
    if (link_ != nullptr) link_->break_connection();
  } else if (draw < 17) {
    const std::string name = draw < 11 ? "election" : fmt::format("lock{}", random_.below(3));
    break_claim(name, session);
  } else if (draw < 19) {
    unreachable_until_ = world_.now() + random_.between(Duration(), 2 * ttl_);
  } else {
    cluster_.revoke(cluster_.pick_server(), LeaseId(session));
  }
}

// ---- The servers ----

void VectorRecorder::connect() {
  link_ = std::make_shared<SessionLink>(world_, cluster_, random_.fork(), cluster_.pick_server(), *this);
  link_->connect();
}

void VectorRecorder::on_link_up() {
  is_link_up_ = true;
  step({{"link", "up"}});
}

void VectorRecorder::on_link_down() {
  if (link_ != nullptr) std::exchange(link_, nullptr)->disconnect();
  is_link_up_ = false;
  ++links_;
  step({{"link", "down"}});
  renewals_.clear();
  after(random_.exponential(milliseconds(30)), [this] { connect(); });
}

void VectorRecorder::send(const v1::SessionRequest& request) {
  if (!is_link_up_ || link_ == nullptr) return;
  ++result_.operations_attempted;
  if (request.has_keep_alive()) {
    v1::SessionRequest numbered = request;
    numbered.mutable_keep_alive()->set_id(++last_renewal_);
    renewals_[last_renewal_] = std::nullopt;
    return link_->send(numbered);
  }
  if (request.sequence() == 0) return link_->send(request);
  last_attempts_[request.sequence()] = request;
  if (!random_.chance(refusal_percent_, 100)) return link_->send(request);
  // A server under pressure would answer like this.
  v1::SessionResponse refusal;
  refusal.set_session(request.session());
  refusal.set_sequence(request.sequence());
  refusal.mutable_error()->set_reason(random_.coin() ? "OVERLOADED" : "NO_SPACE");
  after(random_.exponential(milliseconds(2)), [this, refusal, link = links_] {
    if (link == links_) on_link_response(refusal);
  });
}

void VectorRecorder::on_link_response(const v1::SessionResponse& response) {
  ++result_.operations_acknowledged;
  step({});
  if (response.has_kept()) return on_renewal_answered(response.kept());
  // A library that talks HTTP has abandoned these calls.
  const bool is_closed = player_.core().state() == client::SessionState::kClosed;
  if (response.session() != player_.core().id() || (is_closed && response.sequence() != 0)) return;
  if (differs_over_http(response)) {
    ++result_.counts["vectors ended where HTTP differs"];
    return end();
  }
  step(step_of_response(response));
  if (has_ended_) return;
  return_an_item(true);
  // Over HTTP, attaching again abandons all calls in flight, as a new stream does.
  const bool must_attach = response.sequence() != 0 && response.error().reason() == "UNKNOWN_OUTCOME";
  if (must_attach || client::is_move_request(response)) on_link_down();
}

void VectorRecorder::on_renewal_answered(const v1::SessionsKept& kept) {
  const char* const failure = kept.gone().empty() ? "OVERLOADED" : "SESSION_EXPIRED";
  renewals_.at(kept.id()) = kept.gone().empty() && kept.failed().empty() ? "" : failure;
  while (!renewals_.empty()) {
    const std::optional<std::string> error = renewals_.begin()->second;
    if (!error) return;
    renewals_.erase(renewals_.begin());
    json action = {{"answer", "keep_alive"}};
    if (!error->empty()) action["error"] = *error;
    step(std::move(action));
  }
}

bool VectorRecorder::differs_over_http(const v1::SessionResponse& response) const {
  const auto found = last_attempts_.find(response.sequence());
  const std::string& reason = response.error().reason();
  if (reason == "NOT_ATTACHED" || reason == "NOT_YET") return true;
  if (found == last_attempts_.end()) return false;
  const v1::SessionRequest& request = found->second;
  // Over HTTP, this is the error CLAIM_LOST.
  if (response.has_claimed()) return request.has_acquire() && response.claimed().claims(0).token() == 0;
  // There, the code around the core decides what a timeout after refusals reports.
  if (client::is_transient(reason))
    return request.has_acquire() && names_with_timed_waits_.contains(request.acquire().names(0));
  // There, a refusal of a repeated request does not prove that the first attempt had no effect.
  return request.again() && response.has_error() && reason != "UNKNOWN_OUTCOME" && reason != "SESSION_EXPIRED" &&
         reason != "CANCELLED" && reason != "NOT_OWNER";
}

}  // namespace conclave::sim
