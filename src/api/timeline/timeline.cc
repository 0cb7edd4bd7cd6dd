#include "api/timeline/timeline.h"

#include <algorithm>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include <fmt/format.h>

#include "api/call/context.h"
#include "api/cluster/members.h"
#include "timeline/recorder.h"
#include "timeline/steady_wall_clock.h"
#include "timeline/store.h"

namespace conclave::api {
namespace {

using timeline::ClusterEvent;
using timeline::Kind;

constexpr Duration kWriteInterval = std::chrono::seconds(1);
// An idle server still has to drop old records, and to make room on a disk that fills.
constexpr Duration kIdleWriteInterval = std::chrono::seconds(15);
// The leader announces its progress twice a second.
constexpr Duration kExactLagMax = std::chrono::milliseconds(1500);
// Allows for the time that an announcement has been on its way.
constexpr Duration kLowerBoundMargin = std::chrono::seconds(1);
constexpr Duration kLowerBoundInterval = std::chrono::milliseconds(100);
constexpr size_t kQueriesPerNamespaceMax = 64;
constexpr uint64_t kPeersPayer = UINT64_MAX;

enum class FrameKind : uint8_t { kQuery = 1, kAnswer = 2 };

std::string frame_of(FrameKind kind, uint64_t id, ByteView body) {
  std::string frame(1, kTimelineFrame);
  ByteWriter writer(frame);
  writer.fixed(static_cast<uint8_t>(kind));
  writer.fixed(id);
  writer.raw(body);
  return frame;
}

}  // namespace

class Timeline::Impl final : public TimerTarget {
 public:
  Impl(Context& context, TimelineOptions options);
  Impl(const Impl&) = delete;
  Impl& operator=(const Impl&) = delete;
  ~Impl() override { context_.timers().stop(*this); }

  void load();
  void on_applied();
  void on_role_changed(const raft::Status& status);
  void on_frame(NodeId from, ByteView frame);
  void turn_end(Instant now);
  void on_timer(Instant now) override;
  void close();

  RequestId ask_own_store(const timeline::Query& query, uint64_t payer, OnAnswer on_answer);
  RequestId ask_peers(const timeline::Query& query, size_t& asked, OnAnswer on_answer);
  void cancel(RequestId id);
  void add_metrics(std::string& out) const;
  [[nodiscard]] int64_t current_ms() const { return current_ms_; }
  [[nodiscard]] timeline::Recorder& recorder() { return recorder_; }

 private:
  // The store's thread has one job at a time. Each writes first, so that queries cannot hold up the records.
  struct StoreJob {
    std::vector<timeline::Batch> batches;
    timeline::Store::Circumstances circumstances;
    RequestId id = 0;
    std::optional<timeline::Query> query;
    timeline::Answer answer;
    uint64_t stored_bytes = 0;
    bool has_run = false;
    void run(timeline::Store& store);
  };
  struct Request {
    OnAnswer on_answer;
    std::set<NodeId> peers;  // those that have not answered yet
  };
  struct TurnTime {
    Instant now;
    int64_t wall_ms = 0;
    bool is_in_step = false;  // as a follower
  };

  [[nodiscard]] uint64_t generation() const {
    return context_.options().generation ? context_.options().generation() : 0;
  }
  [[nodiscard]] const TurnTime& turn_time();
  [[nodiscard]] timeline::Stamp stamp_of(LogIndex index, Term term);
  void update_lower_bound(Instant now);
  void follow_other_entries(LogIndex through);
  [[nodiscard]] ClusterEvent leader_event(Term term);
  [[nodiscard]] std::string name_of_server(NodeId id);
  [[nodiscard]] std::string name_of_user(uint64_t id);
  [[nodiscard]] std::shared_ptr<StoreJob> make_job();
  void start_job();
  void on_job_done();

  Context& context_;
  const TimelineOptions options_;
  const std::shared_ptr<timeline::Store> store_;  // after the constructor, only jobs use it
  const uint64_t stored_index_;
  int64_t current_ms_;
  timeline::Recorder recorder_;

  std::optional<TurnTime> turn_time_;
  Instant lower_bound_at_{};

  Membership membership_;
  std::map<NodeId, std::string> server_names_;
  bool must_note_restore_;
  raft::Status role_;
  Term handed_over_term_;
  NodeId last_leader_;
  NodeId leader_before_;      // the leader before this server's last term
  bool was_invited_ = false;  // a transfer of the leadership began this server's last election

  std::shared_ptr<StoreJob> job_;
  Instant job_started_at_{};
  timeline::SteadyWallClock wall_clock_{options_.limits.age_max};
  uint64_t stored_bytes_ = 0;
  // The namespaces take turns.
  std::map<uint64_t, std::deque<std::pair<RequestId, timeline::Query>>> waiting_queries_;
  uint64_t last_payer_ = 0;
  std::map<RequestId, Request> requests_;
  RequestId last_request_id_;
};

Timeline::Impl::Impl(Context& context, TimelineOptions options)
    : context_(context),
      options_(std::move(options)),
      store_(std::make_shared<timeline::Store>(*options_.disk, options_.limits, context.options().cluster.value(),
                                               generation())),
      stored_index_(store_->last().index),
      current_ms_(store_->last().ms),
      recorder_({.pending_bytes_max = options_.pending_bytes_max,
                 .name_of_user = std::bind_front(&Impl::name_of_user, this),
                 .name_of_server = std::bind_front(&Impl::name_of_server, this)},
                stored_index_),
      must_note_restore_(options_.is_restored),
      // An answer to a query from before a restart must not be taken for that of a new one.
      last_request_id_(context.options().seed >> 1) {
  load();
  context_.timers().set(*this, context_.now());
}

// ---- Dating entries ----

const Timeline::Impl::TurnTime& Timeline::Impl::turn_time() {
  if (turn_time_) return *turn_time_;
  const Instant now = context_.now();
  const bool is_in_step = !context_.ages().is_catching_up() && context_.replica().lag(now) <= kExactLagMax;
  return turn_time_.emplace(TurnTime{.now = now, .wall_ms = context_.wall_milliseconds(), .is_in_step = is_in_step});
}

timeline::Stamp Timeline::Impl::stamp_of(LogIndex index, Term term) {
  const TurnTime& time = turn_time();
  const bool leads = role_.role == raft::Role::kLeader;
  const bool is_leaders = leads && term == role_.term;
  const bool is_exact = (leads ? is_leaders : time.is_in_step) && !context_.was_just_paused(time.now);
  // The lower bound does not hold for entries that are replayed, or after the clock has been set back.
  const int64_t lower_bound_ms = index.value() <= stored_index_ || current_ms_ >= time.wall_ms ? 0 : current_ms_;
  return {.moment = {.index = index.value(),
                     .earliest_ms = is_exact ? time.wall_ms : lower_bound_ms,
                     .latest_ms = time.wall_ms},
          .now = time.now,
          .is_leaders = is_leaders};
}

void Timeline::Impl::update_lower_bound(Instant now) {
  const node::Replica& replica = context_.replica();
  const Duration lag = replica.lag(now);
  if (context_.was_just_paused(now) || context_.ages().is_catching_up() || lag > kExactLagMax) return;
  // A leader that is cut off may have a successor before it notices.
  const bool may_be_deposed = role_.role == raft::Role::kLeader && replica.raft().membership().members().size() > 1;
  const Duration timeout = std::max(node::election_timeout_setting(replica.keyspace()), kLowerBoundMargin);
  const Duration margin = kLowerBoundMargin + lag + (may_be_deposed ? timeout : Duration());
  current_ms_ = context_.wall_milliseconds() - to_milliseconds(margin);
}

// ---- Following the log ----

void Timeline::Impl::load() {
  const node::Replica& replica = context_.replica();
  membership_ = replica.raft().membership_at(replica.applied());
  turn_time_.reset();
  recorder_.load(replica.keyspace(), stamp_of(replica.applied(), Term()));
  for (const Member& member : membership_.members()) (void)name_of_server(member.id);
}

void Timeline::Impl::on_applied() {
  const node::Replica& replica = context_.replica();
  follow_other_entries(replica.applied().prev());
  keyspace::Keyspace& keyspace = context_.keyspace();
  recorder_.on_command(stamp_of(replica.applied(), replica.applied_term()), keyspace.reply().header);
  for (const keyspace::RecordChange& change : keyspace.effects().records) {
    if (!change.key.starts_with(kMemberRecordPrefix)) continue;
    // The name is remembered for the event of the server's removal.
    for (const Member& member : replica.raft().membership().members()) (void)name_of_server(member.id);
  }
}

// The replica reports only commands. The other entries are still in its log at the next command or the turn's end.
void Timeline::Impl::follow_other_entries(LogIndex through) {
  while (recorder_.last_index() < through.value()) {
    const Entry& entry = context_.replica().raft().entry(LogIndex(recorder_.last_index() + 1));
    std::vector<ClusterEvent> events;
    if (entry.type == EntryType::kNoop) events.push_back(leader_event(entry.term));
    if (entry.type == EntryType::kConfiguration) {
      const Membership membership = Membership::decode(entry.payload.view()).value_or(membership_);
      events = timeline::membership_events(std::exchange(membership_, membership), membership);
      for (ClusterEvent& event : events) event.name = name_of_server(event.server);
    }
    if (std::exchange(must_note_restore_, false)) {
      events.push_back({.kind = Kind::kRestore,
                        .name = "cluster",
                        .detail = fmt::format("began with a restored, recovered or imported state, at revision {}",
                                              context_.keyspace().revision())});
    }
    recorder_.on_other_entry(stamp_of(entry.index, entry.term), events);
  }
}

// The log does not name a term's leader. The reason for the change is known only to the new leader, and to an old one
// that handed over.
ClusterEvent Timeline::Impl::leader_event(Term term) {
  ClusterEvent event{.kind = Kind::kLeader, .token = static_cast<int64_t>(term.value())};
  if (term != role_.term || !role_.leader.is_set()) return event;
  event.name = name_of_server(role_.leader);
  if (role_.role != raft::Role::kLeader) {
    if (term.prev() == handed_over_term_) event.detail = name_of_server(context_.options().self) + " handed over";
    return event;
  }
  if (!leader_before_.is_set()) {
    event.detail = "it knew no leader since its start";
  } else if (leader_before_ == role_.leader) {
    event.detail = "it had lost its majority";
  } else {
    event.detail = name_of_server(leader_before_) + (was_invited_ ? " handed over" : " was no longer heard as leader");
  }
  return event;
}

void Timeline::Impl::on_role_changed(const raft::Status& status) {
  if (status.role == raft::Role::kCandidate && status.term != role_.term) {
    // Only a transfer skips the pre-vote.
    was_invited_ = role_.role == raft::Role::kFollower && role_.leader.is_set();
  }
  if (status.role == raft::Role::kLeader && role_.role != raft::Role::kLeader) leader_before_ = last_leader_;
  if (status.leader.is_set()) last_leader_ = status.leader;
  role_ = status;
  turn_time_.reset();
}

std::string Timeline::Impl::name_of_server(NodeId id) {
  if (id == context_.options().self && !context_.options().name.empty()) return context_.options().name;
  const std::optional<etcdserverpb::Member> record = member_record(context_.keyspace(), id);
  if (record && !record->name().empty()) return server_names_[id] = record->name();
  if (const auto known = server_names_.find(id); known != server_names_.end()) return known->second;
  const std::vector<MemberAttributes>& peers = context_.options().peers;
  const auto peer = std::ranges::find(peers, id, &MemberAttributes::id);
  return peer != peers.end() ? peer->name : fmt::format("{:x}", id.value());
}

std::string Timeline::Impl::name_of_user(uint64_t id) {
  const access::Rights* const rights = context_.gate().rules().rights(id);
  return rights != nullptr ? rights->name : "a deleted user";
}

void Timeline::Impl::turn_end(Instant now) {
  follow_other_entries(context_.replica().applied());
  if (role_.role == raft::Role::kLeader) {
    handed_over_term_ = context_.replica().raft().status().transferring ? role_.term : Term();
  }
  turn_time_.reset();
  if (now < lower_bound_at_ + kLowerBoundInterval) return;
  lower_bound_at_ = now;
  update_lower_bound(now);
}

// ---- The store ----

void Timeline::Impl::StoreJob::run(timeline::Store& store) {
  store.write(batches, circumstances);
  batches.clear();
  if (query) answer = store.query(*query);
  stored_bytes = store.bytes();
  has_run = true;
}

void Timeline::Impl::on_timer(Instant now) {
  if (recorder_.has_news() || now >= job_started_at_ + kIdleWriteInterval) start_job();
  context_.timers().set(*this, now + kWriteInterval);
}

std::shared_ptr<Timeline::Impl::StoreJob> Timeline::Impl::make_job() {
  auto job = std::make_shared<StoreJob>();
  job->batches = recorder_.take_batches();
  job->circumstances = {
      .now_ms = context_.wall_milliseconds(),
      .current_ms = current_ms_,
      .generation = generation(),
      .free_bytes_min = context_.replica().disk_budget().free_bytes_asked_of_timeline(context_.now())};
  job->circumstances.is_clock_steady = wall_clock_.is_steady(context_.now(), job->circumstances.now_ms);
  return job;
}

void Timeline::Impl::start_job() {
  if (job_ != nullptr) return;
  job_ = make_job();
  job_started_at_ = context_.now();
  if (!waiting_queries_.empty()) {
    auto line = waiting_queries_.upper_bound(last_payer_);
    if (line == waiting_queries_.end()) line = waiting_queries_.begin();
    last_payer_ = line->first;
    std::tie(job_->id, job_->query) = std::move(line->second.front());
    line->second.pop_front();
    if (line->second.empty()) waiting_queries_.erase(line);
  }
  options_.run_in_background([job = job_, store = store_] { job->run(*store); }, [this] { on_job_done(); });
}

void Timeline::Impl::on_job_done() {
  const std::shared_ptr<StoreJob> job = std::exchange(job_, nullptr);
  stored_bytes_ = job->stored_bytes;
  if (auto request = requests_.extract(job->id)) request.mapped().on_answer(std::move(job->answer));
  if (!waiting_queries_.empty()) start_job();
}

void Timeline::Impl::close() {
  if (job_ != nullptr && !job_->has_run) store_->write(job_->batches, job_->circumstances);
  const std::shared_ptr<StoreJob> last = make_job();
  last->circumstances.is_closing = true;
  last->run(*store_);
}

// ---- Queries ----

Timeline::RequestId Timeline::Impl::ask_own_store(const timeline::Query& query, uint64_t payer, OnAnswer on_answer) {
  auto& line = waiting_queries_[payer];
  if (line.size() >= kQueriesPerNamespaceMax) return 0;
  const RequestId id = ++last_request_id_;
  line.emplace_back(id, query);
  requests_[id].on_answer = std::move(on_answer);
  start_job();
  return id;
}

Timeline::RequestId Timeline::Impl::ask_peers(const timeline::Query& query, size_t& asked, OnAnswer on_answer) {
  const RequestId id = ++last_request_id_;
  Request& request = requests_[id] = {.on_answer = std::move(on_answer)};
  const std::string frame = frame_of(FrameKind::kQuery, id, encode(query));
  for (const Member& member : context_.replica().raft().membership().members()) {
    if (member.id != context_.options().self && options_.send(member.id, frame)) request.peers.insert(member.id);
  }
  asked = request.peers.size();
  return id;
}

void Timeline::Impl::cancel(RequestId id) {
  if (requests_.erase(id) == 0) return;
  for (auto& [payer, line] : waiting_queries_) std::erase_if(line, [id](const auto& each) { return each.first == id; });
  std::erase_if(waiting_queries_, [](const auto& line) { return line.second.empty(); });
}

void Timeline::Impl::on_frame(NodeId from, ByteView frame) {
  ByteReader reader(frame.substr(1));
  const auto kind = static_cast<FrameKind>(reader.fixed<uint8_t>());
  const auto id = reader.fixed<uint64_t>();
  if (kind == FrameKind::kQuery) {
    const std::optional<timeline::Query> query = timeline::decode_query(reader.rest());
    if (!query) return;
    (void)ask_own_store(*query, kPeersPayer, [this, from, id](const timeline::Answer& answer) {
      options_.send(from, frame_of(FrameKind::kAnswer, id, encode(answer)));
    });
  } else if (const auto request = requests_.find(id); kind == FrameKind::kAnswer && request != requests_.end()) {
    std::optional<timeline::Answer> answer = timeline::decode_answer(reader.rest());
    if (!answer || request->second.peers.erase(from) == 0) return;
    // The callback may cancel the request.
    const OnAnswer on_answer = request->second.on_answer;
    on_answer(std::move(*answer));
  }
}

void Timeline::Impl::add_metrics(std::string& out) const {
  out += fmt::format(
      "# HELP conclave_timeline_bytes Size of the timeline on this server's disk.\n"
      "# TYPE conclave_timeline_bytes gauge\nconclave_timeline_bytes {}\n",
      stored_bytes_);
  recorder_.queue_metrics().write(out);
}

// ---- Timeline ----

Timeline::Timeline(Context& context) : context_(context) {}
Timeline::~Timeline() = default;

void Timeline::start(TimelineOptions options) {
  impl_ = std::make_unique<Impl>(context_, std::move(options));
}
void Timeline::close() {
  if (is_on()) impl_->close();
}
void Timeline::on_applied() {
  if (is_on()) impl_->on_applied();
}
void Timeline::before_state_replaced() {
  if (is_on()) impl_->recorder().before_state_replaced();
}
void Timeline::on_state_loaded() {
  if (is_on()) impl_->load();
}
void Timeline::on_role_changed(const raft::Status& status) {
  if (is_on()) impl_->on_role_changed(status);
}
void Timeline::on_frame(NodeId from, ByteView frame) {
  if (is_on()) impl_->on_frame(from, frame);
}
void Timeline::turn_end(Instant now) {
  if (is_on()) impl_->turn_end(now);
}
Timeline::RequestId Timeline::ask_own_store(const timeline::Query& query, uint64_t payer, OnAnswer on_answer) {
  return impl_->ask_own_store(query, payer, std::move(on_answer));
}
Timeline::RequestId Timeline::ask_peers(const timeline::Query& query, size_t& asked, OnAnswer on_answer) {
  return impl_->ask_peers(query, asked, std::move(on_answer));
}
void Timeline::cancel(RequestId id) {
  if (is_on()) impl_->cancel(id);
}
int64_t Timeline::current_ms() const {
  return impl_->current_ms();
}
const timeline::Recorder* Timeline::recorder() const {
  return is_on() ? &impl_->recorder() : nullptr;
}

std::string Timeline::metrics_text() const {
  std::string text;
  if (is_on()) impl_->add_metrics(text);
  return text;
}

}  // namespace conclave::api
