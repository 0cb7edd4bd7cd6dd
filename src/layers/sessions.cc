#include "layers/sessions.h"

#include <algorithm>
#include <deque>
#include <set>
#include <string>
#include <utility>

#include "base/assert.h"
#include "base/mark.h"
#include "keyspace/clearance.h"
#include "keyspace/errors.h"
#include "keyspace/wire.h"
#include "layers/asked.h"
#include "layers/claim_record.h"
#include "layers/election_observers.h"
#include "layers/election_operations.h"
#include "layers/elections.h"
#include "layers/group_operations.h"
#include "layers/lock_operations.h"
#include "layers/name_watch.h"
#include "layers/operations.h"
#include "layers/pool_operations.h"
#include "layers/pools.h"
#include "layers/queue_operations.h"
#include "layers/queues.h"
#include "layers/recipe.h"
#include "layers/session_claims.h"
#include "layers/session_items.h"
#include "layers/session_keeper.h"
#include "layers/session_members.h"
#include "layers/speakers.h"
#include "layers/worker_review.h"

namespace conclave::layers {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;
using enum keyspace::GrpcCode;

constexpr size_t kSecretBytesMin = 16;
constexpr size_t kSecretBytesMax = 64;
constexpr int64_t kTtlMsMin = 1000;
constexpr int64_t kTtlMsMax = int64_t{30} * 24 * 3600 * 1000;
// Opens, attachments and observations of one stream that have no answer yet.
constexpr size_t kRequestsUnderWayMax = 32'768;
// A decision that could not be written is made anew after this.
constexpr Duration kAgain = std::chrono::milliseconds(100);
// Candidates read from the records in one turn when the index is made.
constexpr size_t kRecordsPerTurn = 1024;

SessionId session_of(int64_t number) {
  return SessionId(static_cast<uint64_t>(number));
}
Refusal invalid(std::string_view why) {
  return {kInvalidArgument, "INVALID_REQUEST", why};
}
MayWork may_work_in(SessionsWorld& world) {
  return [&world](LeaseId lease, ByteView name) { return world.may_work(layers::session_of(lease), name); };
}
Decided decided_by(const Answer& answer) {
  if (answer.what != Answer::What::kApplied) return Decided::kPutOff;
  return answer.reply->error == ErrorId::kNone ? Decided::kDone : Decided::kNotSo;
}

}  // namespace

// Streams, and for which sessions they speak; the rest is done by the parts.
class Sessions::Impl {
 public:
  Impl(const SessionsOptions& options, SessionsWorld& world);

  void close_stream(StreamId stream);
  void request(Instant now, StreamId stream, const v1::SessionRequest& request);
  void introduce(Instant now, StreamId stream, const v1::SessionIdentity& identity);
  void on_applied(Instant now, const keyspace::Applied& applied);
  void on_state_replaced();
  void set_leading(Term term);
  void set_lagging(Instant now, bool lagging);
  void tick(Instant now);
  [[nodiscard]] Instant next_deadline() const;
  [[nodiscard]] bool has_work() const;
  void work(Instant now);

  [[nodiscard]] Asked& asked() { return asked_; }
  [[nodiscard]] SessionKeeper& keeper() { return keeper_; }
  [[nodiscard]] Speakers& speakers() { return speakers_; }
  [[nodiscard]] Operations& operations() { return operations_; }
  [[nodiscard]] WorkerReview& review() { return review_; }
  [[nodiscard]] const SessionClaims& claims() const { return claims_; }
  [[nodiscard]] const Pools& pools() const { return pools_; }
  [[nodiscard]] const Queues& queues() const { return queues_; }
  [[nodiscard]] uint64_t handed_over() const { return handed_over_; }

 private:
  // Of whoever is to speak for a session.
  struct Attachment {
    StreamId stream = 0;
    SessionId session;
    std::string secret_hash;
    uint64_t incarnation = 0;
    v1::AttachSession asked;  // without its secret
    bool lists = true;        // it is told all that the session owns
  };

  void open(StreamId stream, const v1::SessionRequest& request);
  void propose_open(StreamId stream, SessionId session, const std::string& body, bool is_proven);
  void on_opened(StreamId stream, SessionId session, const Answer& answer);
  void attach(StreamId stream, SessionId session, const v1::AttachSession& request);
  void ask(Attachment attachment);
  void begin_attachment(Instant now, const Attachment& attachment);
  void finish_attachment(const Attachment& attachment);
  [[nodiscard]] bool check_user(StreamId stream, SessionId session);
  [[nodiscard]] bool speak_for(StreamId stream, SessionId session, uint64_t incarnation);
  void close(StreamId stream, SessionId session);
  void detach(StreamId stream, SessionId session);
  void drop_if_unheard(SessionId session);
  void end_session(SessionId session, v1::SessionEnded::Reason reason);
  void hand_over(Instant now);
  // Whether somebody here may have to do with an entry's events.
  [[nodiscard]] bool has_interest() const {
    return claims_.has_interest() || members_.has_interest() || operations_.has_parked() || !watch_.empty();
  }
  void run_settled(Instant now);
  void decide_elections();
  void note_owned(const keyspace::Applied& applied, bool expired);
  void decide_pools(Instant now);
  void decide_queues(Instant now);

  const SessionsOptions options_;
  SessionsWorld& world_;
  Asked asked_;
  Speakers speakers_;
  SessionKeeper keeper_;
  NameWatch watch_;
  SessionClaims claims_;
  SessionMembers members_;
  SessionItems items_;
  Operations operations_;
  Elections elections_{watch_};
  ElectionObservers observers_;
  Pools pools_{may_work_in(world_)};
  Queues queues_{may_work_in(world_)};
  WorkerReview review_{pools_, queues_};

  std::deque<Attachment> unsettled_;  // those that wait for a state to look at
  std::set<std::pair<Instant, std::string>> elections_again_;
  bool is_lagging_ = false;
  std::deque<StreamId> to_hand_over_;  // ascending; some may be closed
  Instant hand_over_at_{};             // the next, not before
  uint64_t handed_over_ = 0;
};

Sessions::Impl::Impl(const SessionsOptions& options, SessionsWorld& world)
    : options_(options),
      world_(world),
      speakers_(options.sessions_per_stream_max, world),
      keeper_(options.keep_alives_under_way_max, world, speakers_),
      claims_(options.lease_keys_per_turn, world, speakers_),
      members_(world, speakers_),
      items_(world, speakers_),
      operations_(
          {.per_session_max = options.operations_per_session_max, .in_line_max = options.claims_per_session_max}, world,
          asked_, speakers_, claims_),
      observers_(options.claims_per_session_max, world, asked_, speakers_, elections_, watch_) {
  claims_.set_operations(operations_);
  using What = v1::SessionRequest::WhatCase;
  operations_.add(What::kAcquire, std::make_unique<AcquireOperation>(world, claims_));
  operations_.add(What::kRelease, std::make_unique<ReleaseOperation>(world, claims_));
  operations_.add(What::kCampaign, std::make_unique<CampaignOperation>(world, claims_));
  operations_.add(What::kProclaim, std::make_unique<ProclaimOperation>(world));
  operations_.add(What::kResign, std::make_unique<EndTermOperation>(world, claims_, elections_));
  operations_.add(What::kTransfer, std::make_unique<EndTermOperation>(world, claims_, elections_));
  operations_.add(What::kJoin, std::make_unique<JoinOperation>(world, members_));
  operations_.add(What::kUpdate, std::make_unique<UpdateMemberOperation>(world, members_));
  operations_.add(What::kLeave, std::make_unique<LeaveOperation>(world, members_));
  operations_.add(What::kServe, std::make_unique<ServeOperation>(world, members_, items_));
  operations_.add(What::kStopServing, std::make_unique<StopServingOperation>(world, members_));
  operations_.add(What::kGiveBack, std::make_unique<GiveBackOperation>(world, items_));
  operations_.add(What::kConsume, std::make_unique<ConsumeOperation>(world, items_));
  operations_.add(What::kDone, std::make_unique<EndTaskOperation>(world, items_));
  operations_.add(What::kFailed, std::make_unique<EndTaskOperation>(world, items_));
  operations_.add(What::kEnqueue, std::make_unique<EnqueueOperation>(world));
  elections_.begin_rebuild();
  pools_.begin_rebuild();
  queues_.begin_rebuild();
}

// ---- Streams ----

void Sessions::Impl::close_stream(StreamId stream) {
  observers_.stop(stream);
  for (const SessionId session : speakers_.close(stream)) drop_if_unheard(session);
}

void Sessions::Impl::request(Instant now, StreamId id, const v1::SessionRequest& request) {
  const Speakers::Stream* const stream = speakers_.find(id);
  if (stream == nullptr) return;
  using What = v1::SessionRequest::WhatCase;
  const SessionId session = session_of(request.session());
  const What what = request.what_case();
  if ((what == What::kOpen || what == What::kAttach || what == What::kObserve) &&
      stream->requests_under_way >= kRequestsUnderWayMax) {
    speakers_.refuse(id, session, request.sequence(),
                     {kResourceExhausted, "OVERLOADED", "too many requests under way"});
    return;
  }
  // Elections are observed by whoever wants to.
  const bool observes = what == What::kObserve || what == What::kStopObserving;
  if (what != What::kKeepAlive && request.session() <= (observes ? -1 : 0)) {
    speakers_.refuse(id, session, request.sequence(), invalid("a session's number is above zero"));
    return;
  }
  const bool is_attached = speakers_.speaks(id, session);
  switch (what) {
    case What::kOpen:
      open(id, request);
      return;
    case What::kAttach:
      attach(id, session, request.attach());
      return;
    case What::kKeepAlive:
      keeper_.keep(id, request.keep_alive());
      return;
    case What::kDetach:
      if (is_attached) detach(id, session);
      return;
    case What::WHAT_NOT_SET:
      speakers_.refuse(id, session, request.sequence(), invalid("nothing is asked"));
      return;
    default:
      break;
  }
  if (!is_attached && !(observes && request.session() == 0)) {
    speakers_.refuse(
        id, session, request.sequence(),
        {kFailedPrecondition, "NOT_ATTACHED", "the stream does not speak for the session: attach it first"});
    return;
  }
  switch (what) {
    case What::kClose:
      close(id, session);
      return;
    case What::kObserve:
      observers_.observe(id, session, request.observe());
      return;
    case What::kStopObserving:
      observers_.stop(id, session, request.stop_observing().name());
      return;
    default:
      operations_.ask(now, id, request);
  }
}

// ---- Opening and attaching ----

void Sessions::Impl::open(StreamId id, const v1::SessionRequest& request) {
  const v1::OpenSession& open = request.open();
  const SessionId session = session_of(request.session());
  if (open.session() != 0 && open.session() != request.session()) {
    speakers_.refuse(id, session, 0, invalid("two different sessions are named"));
    return;
  }
  if (open.secret().size() < kSecretBytesMin || open.secret().size() > kSecretBytesMax) {
    speakers_.refuse(id, session, 0, invalid("a secret has 16 to 64 bytes"));
    return;
  }
  if (open.ttl_ms() < kTtlMsMin || open.ttl_ms() > kTtlMsMax) {
    speakers_.refuse(id, session, 0,
                     {kInvalidArgument, "INVALID_TTL", "a session's time is 1 s to 30 days, in milliseconds"});
    return;
  }
  if (open.description().size() > keyspace::kSessionDescriptionBytesMax) {
    speakers_.refuse(id, session, 0, invalid("a description has at most 256 bytes"));
    return;
  }
  const std::string hash = world_.hash_of(open.secret());
  std::string body;
  keyspace::encode(keyspace::SessionOpen{.session = session,
                                         .lease = lease_of(session),
                                         .ttl_ms = open.ttl_ms(),
                                         .secret_hash = hash,
                                         .description = open.description()},
                   body);
  propose_open(id, session, body, false);
}

// The caller is checked again after a read round if it was refused, and after the entry if the rules changed before it.
void Sessions::Impl::propose_open(StreamId id, SessionId session, const std::string& body, bool is_proven) {
  v1::SessionRequest request;
  request.mutable_open();
  const std::optional<Refusal> denial = world_.check_access(id, request, is_proven);
  if (denial && is_proven) {
    speakers_.refuse(id, session, 0, *denial);
    return;
  }
  ++speakers_.find(id)->requests_under_way;
  const Ticket ticket = asked_.add([this, id, session, body](Instant, Ticket, const Answer& answer) {
    Speakers::Stream* const stream = speakers_.find(id);
    if (stream == nullptr) return;
    --stream->requests_under_way;
    const bool rules_changed = answer.reply != nullptr && answer.reply->error == ErrorId::kAuthOldRevision;
    if (answer.what == Answer::What::kReady || rules_changed) {
      propose_open(id, session, body, true);
    } else {
      on_opened(id, session, answer);
    }
  });
  if (denial) {
    world_.read(ticket);
  } else {
    world_.write_checked(id, ticket, {.kind = CommandKind::kSessionOpen}, body);
  }
}

void Sessions::Impl::on_opened(StreamId id, SessionId session, const Answer& answer) {
  if (answer.what != Answer::What::kApplied) {
    const bool is_known = answer.what == Answer::What::kRefused;
    speakers_.refuse(id, session, 0, refusal_of(is_known ? std::optional(answer.reason) : std::nullopt));
    return;
  }
  const ErrorId error = answer.reply->error;
  if (error == ErrorId::kSessionExists || error == ErrorId::kLeaseExists) {
    speakers_.refuse(
        id, session, 0,
        {kAlreadyExists, "SESSION_EXISTS", "another session or lease has that number: choose one at random"});
    return;
  }
  if (error != ErrorId::kNone) {
    speakers_.refuse(id, session, 0, invalid(keyspace::error_text(error)));
    return;
  }
  const keyspace::Session* known = world_.view().session(session);
  const std::optional<keyspace::LeaseInfo> lease = world_.view().lease(lease_of(session));
  // A repeated one finds a session that has done something meanwhile.
  const uint64_t incarnation = known == nullptr ? 1 : std::max<uint64_t>(1, known->incarnation);
  if (!check_user(id, session) || !speak_for(id, session, incarnation)) return;
  v1::SessionResponse out = speakers_.response(session, 0);
  out.mutable_opened()->set_ttl_ms(lease ? lease->ttl_ms : 0);
  speakers_.send(id, std::move(out));
}

void Sessions::Impl::attach(StreamId id, SessionId session, const v1::AttachSession& request) {
  if (request.incarnation() == 0 || request.incarnation() > kProtocolNumberMax) {
    speakers_.refuse(id, session, 0, invalid("an incarnation is counted from 1"));
    return;
  }
  if (request.secret().size() > kSecretBytesMax) {
    speakers_.refuse(id, session, 0, {kUnauthenticated, "WRONG_SECRET", "that is not the session's secret"});
    return;
  }
  Attachment attachment{.stream = id,
                        .session = session,
                        .secret_hash = world_.hash_of(request.secret()),
                        .incarnation = request.incarnation(),
                        .asked = request};
  attachment.asked.clear_secret();
  ask(std::move(attachment));
}

void Sessions::Impl::introduce(Instant now, StreamId stream, const v1::SessionIdentity& identity) {
  const SessionId session = session_of(identity.session());
  if (identity.session() <= 0 || identity.incarnation() == 0 || identity.incarnation() > kProtocolNumberMax ||
      identity.secret().size() > kSecretBytesMax) {
    speakers_.refuse(stream, session, 0,
                     invalid("session and incarnation are above zero, a secret has at most 64 bytes"));
    return;
  }
  Attachment attachment{.stream = stream,
                        .session = session,
                        .secret_hash = world_.hash_of(identity.secret()),
                        .incarnation = identity.incarnation(),
                        .lists = false};
  // It may be younger than what is known here; what is known stands.
  if (world_.view().session(session) != nullptr) {
    begin_attachment(now, attachment);
  } else {
    ask(std::move(attachment));
  }
}

void Sessions::Impl::ask(Attachment attachment) {
  Speakers::Stream* const stream = speakers_.find(attachment.stream);
  if (stream == nullptr) return;
  ++stream->requests_under_way;
  world_.read(asked_.add([this, attachment = std::move(attachment)](Instant now, Ticket, const Answer& answer) mutable {
    Speakers::Stream* const asking = speakers_.find(attachment.stream);
    if (asking == nullptr) return;
    --asking->requests_under_way;
    if (answer.what != Answer::What::kReady) {
      speakers_.refuse(attachment.stream, attachment.session, 0, refusal_of(answer.reason));
    } else if (world_.is_settled()) {
      begin_attachment(now, attachment);
    } else {
      REACHED(session_attached_after_large_entry);
      unsettled_.push_back(std::move(attachment));
    }
  }));
}

// The state includes what anybody was told before the attachment was asked for, where it lists.
void Sessions::Impl::begin_attachment(Instant now, const Attachment& attachment) {
  const StreamId stream = attachment.stream;
  const SessionId session = attachment.session;
  const keyspace::View& view = world_.view();
  const keyspace::Session* known = view.session(session);
  if (known == nullptr) {
    speakers_.refuse(stream, session, 0, {kNotFound, "SESSION_EXPIRED", "there is no such session, or not any more"});
    return;
  }
  if (ByteView(known->secret_hash.data(), known->secret_hash.size()) != attachment.secret_hash) {
    speakers_.refuse(stream, session, 0, {kUnauthenticated, "WRONG_SECRET", "that is not the session's secret"});
    return;
  }
  // A single call is checked by what it asks, since giving back needs only the secret.
  if (attachment.lists && !check_user(stream, session)) return;
  const v1::Place& place = attachment.asked.place();
  if (place.index() > view.index().value() || place.revision() > view.revision().value()) {
    REACHED(session_place_unknown);
    speakers_.refuse(stream, session, 0,
                     {kOutOfRange, "PLACE_UNKNOWN",
                      "the cluster never was at the place named: it was restored from an older state"});
    return;
  }
  if (attachment.incarnation < known->incarnation) {
    speakers_.refuse(stream, session, 0,
                     {kFailedPrecondition, "TAKEN_OVER", "a later incarnation speaks for the session"});
    return;
  }
  const bool is_later = attachment.incarnation > speakers_.incarnation_of(session);
  if (!speak_for(stream, session, attachment.incarnation)) return;
  if (is_later) operations_.drop_parked(session);
  if (attachment.lists) {
    claims_.list(now, session, [this, attachment](Instant) { finish_attachment(attachment); });
  } else {
    finish_attachment(attachment);
  }
}

void Sessions::Impl::finish_attachment(const Attachment& attachment) {
  const SessionId session = attachment.session;
  // While its claims were listed it may have been taken over, or ended.
  if (!speakers_.speaks(attachment.stream, session)) return;
  v1::SessionResponse out = speakers_.response(session, 0);
  v1::SessionAttached& attached = *out.mutable_attached();
  if (const std::optional<keyspace::LeaseInfo> lease = world_.view().lease(lease_of(session))) {
    attached.set_ttl_ms(lease->ttl_ms);
  }
  if (attachment.lists) {
    claims_.describe(session, attached);
    members_.describe(session, attachment.asked, attached);
    // First: from the list alone the client would not know why.
    claims_.tell_forced(attachment.stream, session);
  }
  speakers_.send(attachment.stream, std::move(out));
  if (!attachment.lists) return;
  claims_.tell_requests(session);
  items_.list(session);
}

// False if the session is another user's; the stream has then been told so.
bool Sessions::Impl::check_user(StreamId stream, SessionId session) {
  v1::SessionRequest request;
  request.set_session(lease_of(session).value());
  request.mutable_attach();
  const std::optional<Refusal> denial = world_.check_access(stream, request, true);
  if (denial) speakers_.refuse(stream, session, 0, *denial);
  return !denial;
}

// False: it must not, which was said.
bool Sessions::Impl::speak_for(StreamId stream, SessionId session, uint64_t incarnation) {
  const std::optional<std::vector<StreamId>> before = speakers_.add(stream, session, incarnation);
  if (!before) return false;
  for (const StreamId other : *before) observers_.stop(other, session);
  return true;
}

void Sessions::Impl::close(StreamId stream, SessionId session) {
  std::string body;
  keyspace::append_int64_field(body, 1, lease_of(session).value());
  const Ticket ticket = asked_.add([this, stream, session](Instant, Ticket, const Answer& answer) {
    if (answer.what == Answer::What::kApplied) {
      // That it is gone already is as good.
      end_session(session, v1::SessionEnded::CLOSED);
      v1::SessionResponse out = speakers_.response(session, 0);
      out.mutable_closed();
      speakers_.send(stream, std::move(out));
    } else {
      const bool is_known = answer.what == Answer::What::kRefused;
      speakers_.refuse(stream, session, 0, refusal_of(is_known ? std::optional(answer.reason) : std::nullopt));
    }
  });
  world_.write(ticket, {.kind = CommandKind::kLeaseRevoke}, body);
}

// ---- Ends ----

void Sessions::Impl::detach(StreamId stream, SessionId session) {
  observers_.stop(stream, session);
  speakers_.remove(stream, session);
  drop_if_unheard(session);
}

// Nobody speaks for it here: it is known no longer, but for what is still to be taken back.
void Sessions::Impl::drop_if_unheard(SessionId session) {
  if (speakers_.is_spoken_for(session)) return;
  operations_.forget_unheard(session);
  members_.forget(session);
  items_.forget(session);
}

void Sessions::Impl::end_session(SessionId session, v1::SessionEnded::Reason reason) {
  v1::SessionResponse out = speakers_.response(session, 0);
  out.mutable_ended()->set_reason(reason);
  speakers_.push(session, out);
  for (const StreamId stream : speakers_.end(session)) observers_.stop(stream, session);
  operations_.end(session);
  claims_.forget(session);
  members_.forget(session);
  items_.forget(session);
}

void Sessions::Impl::set_lagging(Instant now, bool lagging) {
  if (lagging == is_lagging_) return;
  is_lagging_ = lagging;
  to_hand_over_.clear();
  if (!lagging) return;
  hand_over_at_ = std::max(hand_over_at_, now);
  for (const auto& [id, stream] : speakers_.streams()) {
    if (!stream.sessions.empty()) to_hand_over_.push_back(id);
  }
}

void Sessions::Impl::hand_over(Instant now) {
  while (!to_hand_over_.empty() && hand_over_at_ <= now) {
    const StreamId id = to_hand_over_.front();
    to_hand_over_.pop_front();
    const Speakers::Stream* const stream = speakers_.find(id);
    if (stream == nullptr) continue;
    const std::set<SessionId> sessions = stream->sessions;
    for (const SessionId session : sessions) {
      REACHED(session_handed_over);
      v1::SessionResponse out = speakers_.response(session, 0);
      out.mutable_ended()->set_reason(v1::SessionEnded::MOVED);
      speakers_.send(id, std::move(out));
      detach(id, session);
    }
    handed_over_ += sessions.size();
    hand_over_at_ = now + Duration(std::chrono::seconds(1)) * static_cast<int64_t>(sessions.size()) /
                              static_cast<int64_t>(options_.handed_over_per_second);
  }
}

// ---- The state ----

void Sessions::Impl::on_applied(Instant now, const keyspace::Applied& applied) {
  // An end decided by the leader's clock carries its term, and one that is to be taken for it is of that kind.
  const keyspace::CommandHeader& header = applied.reply.header;
  const bool expired = header.term != Term() || header.kind == CommandKind::kLeaseExpire;
  for (const LeaseId lease : applied.effects.leases_ended) {
    const SessionId session = layers::session_of(lease);
    if (!speakers_.is_spoken_for(session)) continue;
    end_session(session, expired ? v1::SessionEnded::EXPIRED : v1::SessionEnded::CLOSED);
  }
  if (applied.event_count > options_.events_per_entry_max) {
    REACHED(sessions_recheck);
    claims_.on_too_many_events();
    members_.on_too_many_events();
    operations_.wake_all(now);
    elections_.on_all_changed();
    observers_.on_all_changed();
  } else if (applied.event_count > 0 && has_interest()) {
    applied.events([this](const keyspace::Version& event) {
      claims_.note(event);
      members_.note(event);
      operations_.note(event);
      watch_.note(event);
    });
    claims_.take_noted();
    members_.tell_noted();
    operations_.wake_noted(now);
    const std::vector<NameWatch::Change> changes = watch_.take_changes();
    for (const NameWatch::Change& change : changes) elections_.on_claims_changed(change.name);
    observers_.on_changes(changes);
  }
  for (const keyspace::RecordChange& change : applied.effects.records) {
    std::string name;
    SessionId candidate;
    if (change.key.starts_with(kCandidateRecords)) {
      elections_.on_record(world_.view(), change.key);
      if (!decode_candidate_key(change.key, name, candidate)) continue;
      observers_.on_candidates_changed(name);
      claims_.on_candidate_record(candidate, name);
    } else if (change.key.starts_with(kRequestRecords) && !change.deleted) {
      claims_.on_request_record(change.key);
    } else if (change.key.starts_with(keyspace::kSessionUserRecords)) {
      const keyspace::Record* const user = world_.view().record(change.key);
      if (user != nullptr) review_.review_session(now, world_.view(), user->lease);
    } else if (change.key.starts_with(kWorkerRecords)) {
      pools_.on_record(now, world_.view(), change.key);
    } else {
      queues_.on_record(world_.view(), change.key);
    }
  }
  queues_.note_revision(now, world_.view().revision());
  note_owned(applied, expired);
  run_settled(now);
  decide_elections();
  pools_.follow(now, world_.view(), options_.pool_keys_per_turn);
  queues_.follow(world_.view(), options_.pool_keys_per_turn);
  decide_pools(now);
  decide_queues(now);
}

// What pools and queues are made of. Only their own commands make them.
void Sessions::Impl::note_owned(const keyspace::Applied& applied, bool expired) {
  if (applied.event_count == 0) return;
  const bool has_interest = pools_.has_interest() || queues_.has_interest();
  if (!has_interest && applied.reply.header.kind != CommandKind::kInternal) return;
  if (applied.event_count > options_.pool_events_per_entry_max) {
    REACHED(pools_read_again);
    pools_.begin_rebuild();
    queues_.begin_rebuild();
    items_.on_too_many_events();
    return;
  }
  const bool ended = !applied.effects.leases_ended.empty();
  applied.events([this, expired, ended](const keyspace::Version& event) {
    pools_.note(event, expired && ended);
    queues_.note(event, ended);
    items_.note(event);
  });
  items_.tell_noted();
}

// Nothing of the old state may be referred to. All sessions are to be attached anew, from the new one: what happened
// between the two was not seen here.
void Sessions::Impl::on_state_replaced() {
  REACHED(sessions_state_replaced);
  for (const SessionId session : speakers_.all_sessions()) end_session(session, v1::SessionEnded::MOVED);
  claims_.on_state_replaced();
  observers_.on_state_replaced();
  elections_.begin_rebuild();
  pools_.begin_rebuild();
  queues_.begin_rebuild();
}

void Sessions::Impl::set_leading(Term term) {
  if (term == elections_.term()) return;
  pools_.lead(term);
  queues_.lead(term);
  if (term == Term()) {
    elections_.follow();
  } else {
    elections_.lead(term);
  }
  // What was to be asked again is decided anew.
  for (const auto& [at, name] : std::exchange(elections_again_, {})) elections_.on_decided(name);
}

void Sessions::Impl::decide_elections() {
  if (!world_.is_settled()) return;
  while (std::optional<Elections::Decision> decision = elections_.decide(world_.view())) {
    const Ticket ticket = asked_.add([this, name = decision->name](Instant now, Ticket, const Answer& answer) {
      if (answer.what == Answer::What::kApplied) {
        elections_.on_decided(name);
      } else {
        elections_again_.emplace(now + kAgain, name);
      }
    });
    world_.write(ticket, {.kind = CommandKind::kInternal, .term = elections_.term()}, decision->command);
  }
}

void Sessions::Impl::decide_pools(Instant now) {
  if (!world_.is_settled() || review_.is_running()) return;
  while (std::optional<Pools::Decision> decision = pools_.decide(now, world_.view())) {
    const Ticket ticket =
        asked_.add([this, pool = decision->pool, number = decision->number](Instant at, Ticket, const Answer& answer) {
          pools_.on_decided(at, pool, number, decided_by(answer));
        });
    world_.write(ticket, {.kind = CommandKind::kInternal, .term = pools_.term()}, decision->command);
  }
}

void Sessions::Impl::decide_queues(Instant now) {
  if (!world_.is_settled() || review_.is_running()) return;
  const std::optional<Queues::Decision> decision = queues_.decide(now, world_.view());
  if (!decision) return;
  const Ticket ticket = asked_.add([this, number = decision->number](Instant at, Ticket, const Answer& answer) {
    queues_.on_decided(at, number, decided_by(answer));
  });
  world_.write(ticket, {.kind = CommandKind::kInternal, .term = queues_.term()}, decision->command);
}

// ---- Time and work ----

void Sessions::Impl::tick(Instant now) {
  if (pools_.next_deadline() <= now) decide_pools(now);
  if (queues_.next_deadline() <= now) decide_queues(now);
  operations_.tick(now);
  hand_over(now);
  observers_.tick(now);
  while (!elections_again_.empty() && elections_again_.begin()->first <= now) {
    elections_.on_decided(elections_again_.begin()->second);
    elections_again_.erase(elections_again_.begin());
  }
}

Instant Sessions::Impl::next_deadline() const {
  Instant next = std::min(
      {operations_.next_deadline(), observers_.next_deadline(), pools_.next_deadline(), queues_.next_deadline()});
  if (!to_hand_over_.empty()) next = std::min(next, hand_over_at_);
  if (!elections_again_.empty()) next = std::min(next, elections_again_.begin()->first);
  return next;
}

bool Sessions::Impl::has_work() const {
  if (keeper_.has_work()) return true;
  if (!world_.is_settled()) return false;
  return claims_.has_work() || members_.has_work() || elections_.is_rebuilding() || elections_.has_decisions() ||
         operations_.has_unsettled() || observers_.has_unsettled() || !unsettled_.empty() || items_.has_work() ||
         pools_.has_work() || pools_.has_decisions() || queues_.has_work() || queues_.has_decisions() ||
         review_.is_running();
}

void Sessions::Impl::work(Instant now) {
  keeper_.work();
  if (!world_.is_settled()) return;
  run_settled(now);
  if (elections_.is_rebuilding()) (void)elections_.rebuild(world_.view(), kRecordsPerTurn);
  claims_.work(now, options_.rechecks_per_turn);
  members_.work(options_.rechecks_per_turn);
  items_.work();
  if (review_.is_running()) review_.work(now, world_.view(), options_.pool_keys_per_turn);
  if (pools_.has_work()) pools_.work(now, world_.view(), options_.pool_keys_per_turn);
  if (queues_.has_work()) queues_.work(world_.view(), options_.pool_keys_per_turn);
  decide_elections();
  decide_pools(now);
  decide_queues(now);
}

void Sessions::Impl::run_settled(Instant now) {
  for (size_t count = unsettled_.size(); count > 0; --count) {
    const Attachment attachment = std::move(unsettled_.front());
    unsettled_.pop_front();
    begin_attachment(now, attachment);
  }
  observers_.run_settled();
  operations_.run_settled(now);
}

// ---- The face ----

Sessions::Sessions(const SessionsOptions& options, SessionsWorld& world)
    : impl_(std::make_unique<Impl>(options, world)) {}
Sessions::~Sessions() = default;
StreamId Sessions::open_stream() {
  return impl_->speakers().open();
}
void Sessions::close_stream(StreamId stream) {
  impl_->close_stream(stream);
}
void Sessions::request(Instant now, StreamId stream, const v1::SessionRequest& request) {
  impl_->request(now, stream, request);
}
void Sessions::introduce(Instant now, StreamId stream, const v1::SessionIdentity& identity) {
  impl_->introduce(now, stream, identity);
}
void Sessions::withdraw(Instant now, StreamId stream, SessionId session, uint64_t sequence) {
  impl_->operations().withdraw(now, stream, session, sequence);
}
void Sessions::on_written(Instant now, Ticket ticket, const keyspace::Reply& reply) {
  impl_->asked().answer(now, ticket, {.what = Answer::What::kApplied, .reply = &reply});
}
void Sessions::on_write_refused(Instant now, Ticket ticket, NotDone reason) {
  impl_->asked().answer(now, ticket, {.what = Answer::What::kRefused, .reason = reason});
}
void Sessions::on_write_unknown(Instant now, Ticket ticket) {
  impl_->asked().answer(now, ticket, {.what = Answer::What::kUnknown});
}
void Sessions::on_read(Instant now, Ticket ticket) {
  impl_->asked().answer(now, ticket, {.what = Answer::What::kReady});
}
void Sessions::on_read_refused(Instant now, Ticket ticket, NotDone reason) {
  impl_->asked().answer(now, ticket, {.what = Answer::What::kRefused, .reason = reason});
}
void Sessions::on_kept_alive(Ticket ticket, std::span<const int64_t> ttl_ms) {
  impl_->keeper().on_kept(ticket, ttl_ms);
}
void Sessions::on_keep_alive_refused(Ticket ticket) {
  impl_->keeper().on_not_kept(ticket);
}
void Sessions::on_applied(Instant now, const keyspace::Applied& applied) {
  impl_->on_applied(now, applied);
}
void Sessions::on_access_changed() {
  impl_->review().begin();
}
void Sessions::on_state_replaced(Instant) {
  impl_->on_state_replaced();
}
void Sessions::set_leading(Term term) {
  impl_->set_leading(term);
}
void Sessions::set_lagging(Instant now, bool lagging) {
  impl_->set_lagging(now, lagging);
}
void Sessions::tick(Instant now) {
  impl_->tick(now);
}
Instant Sessions::next_deadline() const {
  return impl_->next_deadline();
}
bool Sessions::has_work() const {
  return impl_->has_work();
}
void Sessions::work(Instant now) {
  impl_->work(now);
}
size_t Sessions::streams() const {
  return impl_->speakers().streams().size();
}
size_t Sessions::attached() const {
  return impl_->speakers().sessions();
}
uint64_t Sessions::handed_over() const {
  return impl_->handed_over();
}
const Pools& Sessions::pools() const {
  return impl_->pools();
}
const Queues& Sessions::queues() const {
  return impl_->queues();
}
size_t Sessions::waiters() const {
  return impl_->claims().waiting();
}

}  // namespace conclave::layers
