#include "sim/names/holders.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "base/reasons.h"
#include "client/core/session_core.h"
#include "coordination/common/recipe.h"
#include "etcd/lock.pb.h"
#include "etcd/rpc.pb.h"
#include "sim/coordination/session_link.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr Duration kNameTtl = seconds(2);

// Some jobs outlast a break.
Duration draw_job_time(Random& random) {
  return random.chance(1, 3) ? 4 * kNameTtl : random.exponential(milliseconds(200));
}

class NativeHolder final : public NameHolder, private SessionLink::Client {
 public:
  NativeHolder(const Context& context, Random random) : context_(context), random_(random) {}

  void step() override {
    if (core_ == nullptr || !core_->wants_stream()) open_session();
    if (link_ == nullptr || now() > heard_at_ + kNameTtl / 2) connect();
    core_->tick(now());
    if (core_->keep_alive_at() <= now()) renew();
    if (token != 0 && now() >= job_ends_at_) give_back();
    if (operation_ == 0 && token == 0 && core_->is_safe(now()) && random_.chance(1, 8)) ask();
    flush();
  }
  [[nodiscard]] bool is_working() const override { return token != 0 && core_->is_safe(now()); }

 private:
  [[nodiscard]] Instant now() const { return context_.world.now(); }

  void open_session() {
    is_alone_ = core_ == nullptr;
    core_ = std::make_unique<client::SessionCore>(
        client::SessionCoreOptions{
            .id = static_cast<int64_t>((random_.next() >> 2) + 1), .secret = std::string(16, 's'), .ttl = kNameTtl},
        now());
    token = 0;
    operation_ = 0;
    connect();
  }

  void connect() {
    if (link_ != nullptr) link_->disconnect();
    core_->on_disconnected(now());
    SessionLink::Client& self = *this;
    link_ = std::make_shared<SessionLink>(context_.world, context_.cluster, random_.fork(),
                                          context_.cluster.pick_server(), self);
    heard_at_ = now();
    link_->connect();
  }

  void renew() {
    v1::SessionRequest request;
    request.mutable_keep_alive()->set_id(static_cast<uint64_t>(now().time_since_epoch().count()));
    request.mutable_keep_alive()->add_sessions(core_->id());
    core_->on_keep_alive_sent(now());
    link_->send(request);
  }

  void ask() {
    ++context_.result.operations_attempted;
    lease = core_->id();
    const size_t node = link_->node();
    must_be_free_ = is_alone_ && context_.cluster.service(node) != nullptr;
    if (role.kind == HolderRole::Kind::kElection) {
      operation_ = core_->campaign(now(), role.name, "", 0);
    } else if (role.kind == HolderRole::Kind::kMember) {
      operation_ = core_->join(now(), role.name, fmt::format("m{}", lease), "", false);
    } else if (role.kind == HolderRole::Kind::kProducer) {
      v1::SessionRequest request;
      request.mutable_enqueue()->set_queue(role.name);
      request.mutable_enqueue()->set_task("task" + context_.cluster.next_value());
      operation_ = core_->submit_queue_request(now(), std::move(request));
    } else {
      operation_ = core_->acquire(now(), {.names = {role.name},
                                          .try_once = role.kind == HolderRole::Kind::kSoleTry,
                                          .lock_delay = milliseconds(random_.chance(1, 4) ? 500 : 0)});
    }
  }

  void give_back() {
    ++context_.result.operations_attempted;
    const int64_t held = std::exchange(token, 0);
    if (role.kind == HolderRole::Kind::kElection) {
      operation_ = core_->resign(now(), claim_name_, held);
    } else if (role.kind == HolderRole::Kind::kMember) {
      operation_ = core_->leave(now(), claim_name_, held);
    } else {
      operation_ = core_->release(now(), claim_name_, held);
    }
  }

  void flush() {
    for (const client::SessionEvent& event : core_->take_events()) {
      if (const auto* ended = std::get_if<client::OperationEnded>(&event)) on_ended(*ended);
      if (std::holds_alternative<client::ReleaseWanted>(event)) job_ends_at_ = now();
      if (std::holds_alternative<client::ClaimLost>(event)) token = 0;
    }
    for (const v1::SessionRequest& request : core_->take_requests()) link_->send(request);
  }

  void on_ended(const client::OperationEnded& ended) {
    if (ended.operation != operation_) return;
    operation_ = 0;
    if (ended.outcome == client::Outcome::kDone) ++context_.result.operations_acknowledged;
    if (ended.reason == reason::kWouldBlock && must_be_free_)
      context_.cluster.check().report_violation(fmt::format("a try of the free lock {} was refused", role.name));
    const bool has_put = role.kind == HolderRole::Kind::kProducer && ended.outcome == client::Outcome::kDone;
    if (has_put || ended.reason == reason::kNameTaken) {
      ++context_.result.counts[has_put ? "tasks put" : "clashes refused"];
      last_answered_at = now();
    }
    if (ended.outcome != client::Outcome::kDone || ended.claims.empty()) return;
    claim_name_ = ended.claims.front().name;
    token = ended.claims.front().token;
    job_ends_at_ = now() + (role.kind == HolderRole::Kind::kSoleTry ? Duration() : draw_job_time(random_));
    last_answered_at = now();
    is_alone_ = true;
    context_.on_granted(*this);
  }

  void on_link_up() override { core_->on_connected(now()); }
  void on_link_response(const v1::SessionResponse& response) override {
    using enum client::SessionCore::KeepAliveResult;
    if (role.is_deaf && token != 0 && (response.has_release_requested() || response.has_lost())) return;
    heard_at_ = now();
    if (!response.has_kept()) {
      core_->on_response(now(), response);
    } else if (const Instant sent{Duration(response.kept().id())}; !response.kept().gone().empty()) {
      core_->on_keep_alive_result(now(), sent, kGone);
    } else {
      core_->on_keep_alive_result(now(), sent, response.kept().failed().empty() ? kRenewed : kFailed);
    }
    flush();
  }
  void on_link_down() override { link_.reset(); }
  [[nodiscard]] bool is_paused() const override { return false; }
  [[nodiscard]] Instant unreachable_until(size_t /*node*/) const override { return {}; }

  const Context& context_;
  Random random_;
  std::unique_ptr<client::SessionCore> core_;
  std::shared_ptr<SessionLink> link_;
  client::OperationId operation_ = 0;
  std::string claim_name_;
  Instant heard_at_;
  Instant job_ends_at_;
  bool is_alone_ = false;  // no earlier session of this client can still have a claim
  bool must_be_free_ = false;
};

// As etcd's recipes do, it trusts its lock for as long as its lease is renewed. Each job has a lease of its own.
class EtcdHolder final : public NameHolder {
 public:
  EtcdHolder(const Context& context, Random random) : context_(context), cluster_(context.cluster), random_(random) {}

  void step() override {
    if (now() >= std::min(trusted_until_, job_ends_at_)) return begin_job();
    if (now() < renew_at_) return;
    renew_at_ = now() + kNameTtl / 4;
    const auto renewed = [this, asked = lease, sent = now()](const NodeResponse& answer) {
      if (asked == lease && parse_answer<etcdserverpb::LeaseKeepAliveResponse>(answer.message).ttl() > 0)
        trusted_until_ = std::max(trusted_until_, sent + kNameTtl);
    };
    cluster_.keep_alive(cluster_.pick_server(), LeaseId(lease), renewed);
  }
  [[nodiscard]] bool is_working() const override { return token != 0 && now() < trusted_until_; }

 private:
  [[nodiscard]] Instant now() const { return context_.world.now(); }

  void begin_job() {
    token = 0;
    if (lease != 0) cluster_.revoke(cluster_.pick_server(), LeaseId(lease));
    lease = cluster_.next_lease().value();
    trusted_until_ = now() + kNameTtl;
    job_ends_at_ = now() + seconds(30);
    cluster_.grant(cluster_.pick_server(), LeaseId(lease), kNameTtl, if_current(&EtcdHolder::lock));
  }

  NodeCluster::Done if_current(void (EtcdHolder::*next)(const NodeResponse&)) {
    return [this, next, asked = lease](const NodeResponse& answer) {
      if (asked == lease && answer.is_ok()) (this->*next)(answer);
    };
  }

  void lock(const NodeResponse& /*granted*/) {
    ++context_.result.operations_attempted;
    v3lockpb::LockRequest request;
    request.set_name(role.name);
    request.set_lease(lease);
    etcdserverpb::RangeRequest own;
    own.set_key(coordination::claim_key(role.name, LeaseId(lease)));
    const auto read_token = [this, own, done = if_current(&EtcdHolder::on_token)](const std::string&) {
      cluster_.call(cluster_.pick_server(), "/etcdserverpb.KV/Range", own, done);
    };
    cluster_.open_stream(cluster_.pick_server(), "/v3lockpb.Lock/Lock", request, read_token, [this, asked = lease] {
      if (asked == lease && token == 0) job_ends_at_ = now() + kNameTtl;
    });
  }

  void on_token(const NodeResponse& answer) {
    const auto range = parse_answer<etcdserverpb::RangeResponse>(answer.message);
    if (range.kvs().empty()) return;
    ++context_.result.operations_acknowledged;
    token = range.kvs(0).create_revision();
    job_ends_at_ = now() + draw_job_time(random_);
    last_answered_at = now();
    context_.on_granted(*this);
  }

  const Context& context_;
  NodeCluster& cluster_;
  Random random_;
  Instant trusted_until_;
  Instant renew_at_;
  Instant job_ends_at_;
};

}  // namespace

std::unique_ptr<NameHolder> make_holder(const NameHolder::Context& context, HolderRole role, Random random) {
  std::unique_ptr<NameHolder> holder;
  if (role.kind == HolderRole::Kind::kEtcdLock) {
    holder = std::make_unique<EtcdHolder>(context, random);
  } else {
    holder = std::make_unique<NativeHolder>(context, random);
  }
  holder->role = std::move(role);
  return holder;
}

}  // namespace conclave::sim
