#include "api/timeline/timeline_call.h"

#include <algorithm>
#include <charconv>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "api/call/call.h"
#include "api/timeline/timeline.h"
#include "base/to_text.h"
#include "conclave/v1/session.pb.h"
#include "conclave/v1/timeline.pb.h"
#include "coordination/common/recipe.h"
#include "coordination/schedule/schedule_records.h"
#include "node/common/features.h"
#include "node/replica.h"
#include "timeline/merge.h"

namespace conclave::api {
namespace {

using timeline::Kind;
using timeline::RecordPosition;
using timeline::set_of;

// The call waits at most this long for a read round, and for each question to the other servers. Then it answers with
// what it has.
constexpr Duration kTimelineTimeout = std::chrono::seconds(2);
constexpr size_t kFilterBytesMax = timeline::kRecordNameBytesMax;

std::optional<timeline::KindSet> kinds_named(std::string_view name) {
  if (name.empty()) return timeline::kAllKinds;
  if (name == "cluster") return timeline::kClusterKinds;
  for (uint8_t number = 0; number < timeline::kKindCount; ++number) {
    if (to_string(static_cast<Kind>(number)) == name) return set_of(static_cast<Kind>(number));
  }
  return std::nullopt;
}

std::string describe_kinds() {
  std::string names = "cluster";
  for (uint8_t number = 0; number < timeline::kKindCount; ++number) {
    names += fmt::format(", {}", to_string(static_cast<Kind>(number)));
  }
  return names;
}

// A restored cluster has another log, in which the places of the old one mean nothing.
struct Cursor {
  uint64_t generation = 0;
  RecordPosition position;
  [[nodiscard]] std::string text() const {
    return fmt::format("{:x}-{:x}-{:x}", generation, position.index, position.rank);
  }
};

std::optional<Cursor> parse_cursor(std::string_view text) {
  Cursor cursor;
  for (uint64_t* number : {&cursor.generation, &cursor.position.index, &cursor.position.rank}) {
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), *number, 16);
    if (error != std::errc()) return std::nullopt;
    text.remove_prefix(static_cast<size_t>(end - text.data()));
    if (text.starts_with('-')) text.remove_prefix(1);
  }
  return text.empty() ? std::optional(cursor) : std::nullopt;
}

void write_time(const timeline::Moment& moment, v1::TimelineTime& out) {
  out.set_earliest_ms(std::max<int64_t>(moment.earliest_ms, 0));
  out.set_latest_ms(moment.latest_ms);
}

void write_record(const timeline::Record& record, bool shows_detail, v1::TimelineRecord& out) {
  out.set_kind(std::string(to_string(record.kind)));
  out.set_name(to_text(record.name));
  out.set_token(record.token);
  if (!record.is_event()) {
    out.set_session(record.session);
    write_time(record.begin, *out.mutable_began());
  }
  out.set_description(to_text(record.description));
  out.set_worker(to_text(record.worker));
  out.set_user(to_text(record.user));
  if (record.kind == Kind::kSchedule) {
    out.set_task(to_text(record.note));
  } else {
    out.set_note(to_text(record.note));
    out.set_attempt(static_cast<uint32_t>(record.attempt));
  }
  if (record.waited_ms) out.set_waited_ms(static_cast<int64_t>(*record.waited_ms));
  if (!record.is_open()) write_time(record.end, *out.mutable_ended());
  out.set_cause(std::string(to_string(record.cause)));
  out.set_by(to_text(record.by));
  if (shows_detail) out.set_detail(to_text(record.detail));
  out.set_index(record.position().index);
}

void write_gap(const timeline::Gap& gap, v1::TimelineGap& out) {
  out.set_from_ms(std::max<int64_t>(gap.after.ms, 0));
  out.set_to_ms(gap.through.ms);
  out.set_why(std::string(to_string(gap.cause)));
  if (gap.stream == timeline::kClusterStream) out.set_only("cluster");
  if (gap.stream > timeline::kClusterStream) out.set_only(timeline::has_tasks(gap.stream) ? "tasks" : "grants");
  out.set_after_index(gap.after.index);
  out.set_through_index(gap.through.index);
}

// A task's error can quote its value, which a monitor must not see.
bool may_see_detail(const access::Check& check, const timeline::Record& record) {
  if (record.kind == Kind::kSchedule && !record.note.empty())
    return check.may_read_below(coordination::name_of(record.note));
  return record.kind != Kind::kTask || check.may_read_below(record.owner_name());
}

// Returns the time before which the cluster may have had schedules without recording them, or zero. `levels` has the
// changes of the feature level, oldest first, of which the last was made at the entry `raised_at`.
int64_t start_of_schedule_records(const timeline::Answer& levels, uint64_t raised_at) {
  int64_t since_ms = 0;
  for (const timeline::Gap& gap : levels.gaps) {
    if (gap.after.index < raised_at) since_ms = std::max(since_ms, gap.through.ms);
  }
  bool had_lower_level = since_ms != 0;
  for (const std::string& bytes : levels.records) {
    const timeline::Record record = timeline::decoded(bytes);
    uint64_t level = 0;
    std::from_chars(record.detail.data(), record.detail.data() + record.detail.size(), level);
    if (level >= kRunsFeatureLevel) return had_lower_level ? record.end.latest_ms : 0;
    had_lower_level = true;
  }
  return since_ms;
}

class TimelineQueryCall final : public UnaryCall, public TimerTarget {
 public:
  TimelineQueryCall(const ServiceParts& parts, net::ServerCall& wire, const Method& method)
      : UnaryCall(parts.context, wire, method), timeline_(parts.timeline) {}

  void on_timer(Instant) override {
    if (!has_asked_store_) {
      ask_own_store();
    } else if (!merged_) {
      merge_answers();
    } else {
      respond();
    }
    context().request_turn();
  }

 private:
  void on_request(ByteView message) override {
    v1::TimelineQuery request;
    if (!parse(message, request)) return;
    if (const std::string fault = read_request(request); !fault.empty()) {
      return finish(status_of(native_error(keyspace::GrpcCode::kInvalidArgument, reason::kInvalidRequest, fault)));
    }
    if (!timeline_.is_on()) {
      v1::TimelinePage page;
      page.set_reaches_back_ms(context().wall_milliseconds());
      write_gap({.through = {UINT64_MAX, page.reaches_back_ms()}, .cause = timeline::GapCause::kOff}, *page.add_gaps());
      return answer(page.SerializeAsString());
    }
    // The past matters most when there is no quorum, so the call goes on without a read round if it must.
    if (!context().role().has_leader()) return ask_own_store();
    context().timers().set(*this, context().now() + kTimelineTimeout);
    read();
  }

  void on_state_readable() override {
    if (has_asked_store_) return;
    is_confirmed_ = true;
    ask_own_store();
  }

  void refused(keyspace::ErrorId) override {
    if (!has_asked_store_) ask_own_store();
  }

  void on_closed() override {
    for (const Timeline::RequestId id : {own_request_, peers_request_}) timeline_.cancel(id);
    context().timers().stop(*this);
    UnaryCall::on_closed();
  }

  [[nodiscard]] uint64_t generation() { return context().options().generation ? context().options().generation() : 0; }

  // Returns what is wrong with the request, or an empty string.
  std::string read_request(const v1::TimelineQuery& request) {
    if (std::max({request.name().size(), request.prefix().size(), request.holder().size(), request.task().size()}) >
        kFilterBytesMax) {
      return "a name, a prefix or a holder has at most 2,048 bytes";
    }
    if (request.limit() > timeline::kQueryLimitMax) return "the limit is at most 1,000";
    if (request.since_ms() < 0 || request.until_ms() < 0 || request.token() < 0) {
      return "a time or a token must not be negative";
    }
    if (request.until_ms() != 0 && request.until_ms() < request.since_ms()) return "until_ms is before since_ms";
    const std::optional<timeline::KindSet> kinds = kinds_named(request.kind());
    if (!kinds) return "the kind must be one of " + describe_kinds();
    query_ = {.name = request.name(),
              .prefix = request.prefix(),
              .holder = request.holder(),
              .task = request.task(),
              .token = request.token(),
              .kinds = request.task().empty() ? *kinds : *kinds & set_of(Kind::kTask),
              .since_ms = request.since_ms(),
              .until_ms = request.until_ms() == 0 ? INT64_MAX : request.until_ms(),
              .is_oldest_first = request.oldest_first()};
    if (request.limit() != 0) query_.limit = request.limit();
    is_first_page_ = request.cursor().empty();
    if (request.cursor().empty()) return {};
    const std::optional<Cursor> cursor = parse_cursor(request.cursor());
    if (!cursor) return "the cursor is not one that a server has returned";
    if (cursor->generation == generation()) (query_.is_oldest_first ? query_.after : query_.before) = cursor->position;
    return {};
  }

  void limit_to_caller(const access::Check& check) {
    const keyspace::Namespaces& namespaces = context().keyspace().namespaces();
    if (!query_.name.empty()) {
      query_.namespaces = {id_of(namespaces.of_name(query_.name)).value()};
    } else if (const keyspace::Namespace* const space = namespaces.of_key(query_.prefix)) {
      query_.namespaces = {space->id.value()};
    }
    if (check.allows_everything()) return;
    is_partial_ = may_hide_matches(check);
    query_.kinds &= ~(check.may_monitor() ? set_of(Kind::kUser) | set_of(Kind::kRole) : timeline::kClusterKinds);
    if (check.may_monitor()) return;
    query_.readable = check.rights()->readable;
    if (!query_.namespaces.empty()) return;
    query_.namespaces = {check.namespace_id().value()};
    for (const auto& [name, space] : namespaces.all()) {
      if (space.id != check.namespace_id() && may_read_part_of(space.prefix))
        query_.namespaces.push_back(space.id.value());
    }
  }

  [[nodiscard]] bool may_hide_matches(const access::Check& check) const {
    // Only a monitor sees the past of a deleted namespace, whose names may be the caller's now.
    return !check.may_monitor() || (query_.kinds & (set_of(Kind::kUser) | set_of(Kind::kRole))) != 0;
  }

  [[nodiscard]] bool may_read_part_of(ByteView prefix) const {
    if (query_.readable->range_containing(prefix)) return true;
    const std::string encoded = query_.readable->encode();
    for (ByteReader ranges(encoded); !ranges.rest().empty(); ranges.sized()) {
      if (ranges.sized().starts_with(prefix)) return true;
    }
    return false;
  }

  // A query for another team's name is refused, because an empty answer would mean that nobody held it.
  [[nodiscard]] access::Check check_query() {
    access::Check check = check_caller();
    if (!check.require_user().allows() || check.may_monitor()) return check;
    if ((query_.kinds & ~timeline::kClusterKinds) == 0) return check.require_root();
    const ByteView parent = coordination::name_of(query_.name);
    if (!query_.name.empty() && (parent.empty() || !check.may_read_below(parent)))
      check.require_read_below(query_.name);
    if (!query_.prefix.empty()) check.require_read_prefix(query_.prefix);
    return check;
  }

  void ask_own_store() {
    has_asked_store_ = true;
    context().timers().stop(*this);
    const access::Check check = check_query();
    if (!check.allows()) return deny(check);
    limit_to_caller(check);
    caller_namespace_ = check.namespace_id().value();
    own_request_ = timeline_.ask_own_store(query_, caller_namespace_,
                                           [this](timeline::Answer own) { on_own_answer(std::move(own)); });
    if (own_request_ == 0) finish(status_of(native_error(keyspace::ErrorId::kTooManyRequests)));
  }

  void on_own_answer(timeline::Answer own) {
    query_.as_of = own.as_of;
    answers_.push_back(std::move(own));
    if (query_.as_of == 0 || is_complete(query_, answers_.front())) return merge_answers();
    peers_request_ = timeline_.ask_peers(query_, answers_left_, [this](timeline::Answer other) {
      answers_.push_back(std::move(other));
      if (--answers_left_ == 0 || is_complete(query_, merge(query_, answers_).answer)) merge_answers();
    });
    if (answers_left_ == 0) return merge_answers();
    context().timers().set(*this, context().now() + kTimelineTimeout);
  }

  void merge_answers() {
    timeline_.cancel(peers_request_);
    const timeline::Answer& page = merged_.emplace(merge(query_, answers_)).answer;
    const std::optional<timeline::Query> second = answers_.size() > 1 ? query_for_missed_ends(page) : std::nullopt;
    if (!second) return respond();
    const auto on_answer = [this](timeline::Answer found) {
      missed_ends_.push_back(std::move(found));
      if (missed_ends_.size() == answers_.size()) respond();
    };
    own_request_ = timeline_.ask_own_store(*second, caller_namespace_, on_answer);
    peers_request_ = timeline_.ask_peers(*second, answers_left_, on_answer);
    context().timers().set(*this, context().now() + kTimelineTimeout);
  }

  void respond() {
    auto& [merged, last] = *merged_;  // NOLINT(bugprone-unchecked-optional-access): merge_answers() comes first
    drop_repeated_grants(merged, missed_ends_);
    const access::Check check = check_caller();
    v1::TimelinePage page;
    for (const std::string& bytes : merged.records) {
      const timeline::Record record = timeline::decoded(bytes);
      write_record(record, may_see_detail(check, record), *page.add_records());
    }
    for (const timeline::Gap& gap : gaps_of_page(query_, merged)) write_gap(gap, *page.add_gaps());
    if (const int64_t now_ms = context().wall_milliseconds();
        !is_confirmed_ && query_.until_ms >= timeline_.current_ms()) {
      write_gap({.after = {merged.as_of, timeline_.current_ms()},
                 .through = {UINT64_MAX, now_ms},
                 .cause = timeline::GapCause::kBehind},
                *page.add_gaps());
    }
    page.set_reaches_back_ms(merged.began_ms);
    for (const timeline::Gap& gap : merged.gaps) {
      if (gap.after.index == 0) page.set_reaches_back_ms(std::max(page.reaches_back_ms(), gap.through.ms));
    }
    page.set_more(merged.has_more);
    if (merged.has_more || query_.is_oldest_first) {
      const RecordPosition next =
          merged.has_more ? last : std::max(query_.after, RecordPosition{merged.as_of, UINT64_MAX});
      page.set_cursor(Cursor{.generation = generation(), .position = next}.text());
    }
    page.set_servers(static_cast<uint32_t>(answers_.size()));
    page.set_partial(is_partial_);
    const auto is_of_schedule = [](const v1::TimelineRecord& record) { return record.kind() == "schedule"; };
    if (!is_first_page_ || page.more() ||
        !(page.records().empty() || std::ranges::any_of(page.records(), is_of_schedule)))
      return answer(page.SerializeAsString());
    answer_with_start_of_schedules(std::move(page));
  }

  void answer_with_start_of_schedules(v1::TimelinePage page) {
    context().timers().stop(*this);
    for (const Timeline::RequestId id : {own_request_, peers_request_}) timeline_.cancel(id);
    const bool wants_schedules = (query_.kinds & set_of(Kind::kSchedule)) != 0;
    page.set_schedules_since_ms(wants_schedules ? context().wall_milliseconds() : 0);
    const keyspace::Record* const level = context().keyspace().system_record(node::kFeatureLevelRecordKey);
    if (!wants_schedules || level == nullptr) return answer(page.SerializeAsString());
    own_request_ = timeline_.ask_own_store(
        {.name = std::string(node::kFeatureLevelRecordKey), .kinds = set_of(Kind::kSetting), .is_oldest_first = true},
        caller_namespace_,
        [this, page, raised_at = level->last_write_index.value()](const timeline::Answer& levels) mutable {
          page.set_schedules_since_ms(start_of_schedule_records(levels, raised_at));
          answer(page.SerializeAsString());
        });
    if (own_request_ == 0) answer(page.SerializeAsString());
  }

  Timeline& timeline_;
  timeline::Query query_;
  bool is_confirmed_ = false;  // by a read round
  bool has_asked_store_ = false;
  bool is_first_page_ = false;
  bool is_partial_ = false;
  uint64_t caller_namespace_ = 0;
  Timeline::RequestId own_request_ = 0;
  Timeline::RequestId peers_request_ = 0;
  std::vector<timeline::Answer> answers_;
  size_t answers_left_ = 0;
  std::optional<timeline::MergedAnswer> merged_;
  std::vector<timeline::Answer> missed_ends_;
};

}  // namespace

constinit const Handler kTimelineQueryHandler = [](const ServiceParts& parts, net::ServerCall& wire,
                                                   const Method& method) -> std::unique_ptr<net::CallHandler> {
  return std::make_unique<TimelineQueryCall>(parts, wire, method);
};

}  // namespace conclave::api
