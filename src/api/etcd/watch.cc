#include "api/etcd/watch.h"

#include <deque>
#include <optional>
#include <utility>

#include <fmt/format.h>

#include "api/call/call.h"
#include "api/call/fail_fast.h"
#include "api/call/stream_call.h"
#include "api/call/watch_heartbeat.h"
#include "api/gate/check_keys.h"
#include "base/mark.h"
#include "etcd/rpc.pb.h"
#include "keyspace/common/wire.h"
#include "node/replica.h"

namespace conclave::api {
namespace {

using keyspace::ErrorId;

// A revision with many events is collected over several turns, and its size is known only then.
constexpr size_t kLargeRevisionReservationBytes = size_t{32} << 20;

// Returns zero if the response has no event.
int64_t revision_of_first_event(ByteView body) {
  constexpr uint32_t kCancelReason = 6;
  constexpr uint32_t kEvents = 11;
  for (keyspace::WireReader fields(body); fields.next() && fields.field() != kCancelReason; (void)fields.varint()) {
    if (fields.field() != kEvents) continue;
    const ByteView bytes = fields.bytes();
    mvccpb::Event event;
    return event.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())) ? event.kv().mod_revision() : 0;
  }
  return 0;
}

// Looks for the `compact_revision` field, which is encoded before any events.
bool is_cancelled_by_compaction(ByteView body) {
  constexpr uint32_t kCompactRevision = 5;
  keyspace::WireReader fields(body);
  while (fields.next() && fields.field() <= kCompactRevision) {
    if (fields.field() == kCompactRevision) return true;
    (void)fields.varint();
  }
  return false;
}

// Formats the status as Go does, because etcd's clients compare the whole text to decide whether to log in again.
std::string cancel_reason_of(ErrorId denial) {
  const std::string_view code = [denial] {
    switch (keyspace::grpc_code(denial)) {
      case keyspace::GrpcCode::kPermissionDenied:
        return "PermissionDenied";
      case keyspace::GrpcCode::kUnauthenticated:
        return "Unauthenticated";
      case keyspace::GrpcCode::kResourceExhausted:
        return "ResourceExhausted";
      default:
        return "InvalidArgument";
    }
  }();
  return fmt::format("rpc error: code = {} desc = {}", code, keyspace::error_text(denial));
}

class WatchCall final : public StreamCall, public StreamOwner, public KeyspaceListener, public Job {
 public:
  WatchCall(Context& context, net::ServerCall& wire, const Method& method)
      : StreamCall(context, wire, method),
        stream_(context.keyspace().watch_hub()),
        progress_timer_(*this),
        slow_reader_timeout_(context, [this] { fail(ErrorId::kTimeout); }),
        heartbeat_(context, wire, [this] { send_heartbeat(); }) {
    context.streams().add(stream_.value(), *this);
    context.keyspace_listeners().add(*this);
    if (asks_to_fail_fast(wire)) end_when_cut_off();
  }

  void on_admitted(ByteView message) override { receive(message, ErrorId::kNone); }
  // A denial cancels only the requested watch, and the stream stays open.
  void on_denied(ErrorId error) override { receive({}, error); }
  // Watches continue after the client half-closes the stream.
  void on_client_half_closed() override {}
  void on_drained() override {
    if (is_open()) context().streams().wake(*this);
  }
  void on_ready(node::RequestId) override {
    catch_up_request_id_ = 0;
    process_queued_requests();
  }
  void on_refused(node::RequestId, ErrorId error) override {
    catch_up_request_id_ = 0;
    fail(error);
  }
  // This error makes the client resume from its last revision, now against the new state.
  void before_state_replaced() override { fail(ErrorId::kLeaderChanged); }

  bool pump(uint32_t& units) override {
    const bool more = send_events(units);
    if (is_open()) update_slow_reader_timeout();
    // Compaction may have cancelled a watch.
    if (is_open()) count_watches();
    return more;
  }
  keyspace::NamespaceId stream_payer() override { return payer(); }
  // As a job, it only waits for the read rate.
  bool run(uint32_t& /*units*/) override {
    on_drained();
    return true;
  }

 protected:
  // Rechecks the active watches. Queued requests count too, because they were admitted under the old rules.
  bool is_still_authorized() override {
    access::Check check = check_caller();
    const auto require = [this, &check](const auto& requirement) {
      if (!check.allows_everything()) requirement(check);
      if (context().keyspace().namespaces().has_closed()) (void)check_keys(context().keyspace(), check, requirement);
    };
    stream_->for_each_watched_range([&require](const keyspace::KeyRange& range) {
      require([&range](access::Check& each) { each.require_read(range); });
    });
    for (const Request& request : queued_requests_) {
      require([&](access::Check& each) { method().permission(each, request.message); });
    }
    return check.allows();
  }
  void on_closed() override {
    context().streams().remove(*stream_);
    context().jobs().stop(*this);
    context().keyspace_listeners().remove(*this);
    context().timers().stop(progress_timer_);
    heartbeat_.stop();
    slow_reader_timeout_.stop();
    context().requests().forget(std::exchange(catch_up_request_id_, 0));
    stream_.reset();
    queued_requests_.clear();
    StreamCall::on_closed();
  }

 private:
  // Sends periodic progress notifications to the watchers that requested them.
  class ProgressTimer final : public TimerTarget {
   public:
    explicit ProgressTimer(WatchCall& call) : call_(call) {}
    void on_timer(Instant now) override {
      call_.stream_->progress_tick();
      call_.context().timers().set(*this, now + call_.context().options().watch_progress_interval);
    }
    bool is_running = false;

   private:
    WatchCall& call_;
  };
  struct Request {
    std::string message;
    ErrorId denial = ErrorId::kNone;
  };

  // Without reports of progress, a watch of quiet keys would fall behind the compaction and could not resume.
  void send_heartbeat() {
    stream_->request_progress();
    context().streams().wake(*this);
    send_message({});
  }

  void count_watches() { set_watch_count(stream_->watchers(), stream_->key_bytes() + queued_request_bytes_); }

  void receive(ByteView message, ErrorId denial) {
    if (queued_requests_.empty() && accepts_requests()) {
      handle_request(message, denial);
      return;
    }
    if (!is_open()) return;
    queued_request_bytes_ += message.size();
    if (queued_requests_.size() >= kWatchRequestsWaitingMax || queued_request_bytes_ > kWatchRequestBytesWaitingMax ||
        !has_stream_room()) {
      REACHED(watch_requests_refused);
      fail(ErrorId::kTooManyRequests);
      return;
    }
    queued_requests_.push_back({.message = std::string(message), .denial = denial});
    count_watches();
  }

  [[nodiscard]] bool may_send() {
    if (is_in_history_ && context().accounts().read_delayed_until(payer())) {
      context().jobs().start(*this, payer());
      return false;
    }
    if (!stream_->pins_history()) release_room();
    return has_room() &&
           (!stream_->pins_history() || has_room({.bytes = kLargeRevisionReservationBytes, .is_large = true}));
  }

  // The write rate bounds new events, but old ones can be asked for again and again. So they count as reads.
  void pay_for_history(ByteView body) {
    const int64_t revision = revision_of_first_event(body);
    if (revision == 0) return;
    is_in_history_ = revision <= history_until_;
    if (is_in_history_) context().accounts().of(payer())->read_rate.pay(context().now(), body.size());
  }

  bool send_events(uint32_t& units) {
    keyspace::WatchResponse response;
    while (may_send()) {
      if (!stream_->next(units, response)) {
        if (!stream_->pins_history()) release_room();
        if (!stream_->has_more()) is_in_history_ = false;
        return stream_->has_more() && units == 0;
      }
      // Like etcd, omit the header's revision when compaction cancels a watch, because the watcher has not reached it.
      const Revision revision = is_cancelled_by_compaction(response.body) ? Revision() : response.revision;
      send_message(context().response(revision, response.body));
      release_room();
      if (history_until_ != 0) pay_for_history(response.body);
      if (slow_reader_timeout_.is_running()) slow_reader_timeout_.begin();
      process_queued_requests();
      if (!is_open()) return false;
      if (units == 0) return stream_->has_more();
    }
    return false;  // on_drained() resumes sending
  }

  // After a restart, requests wait until the server has caught up. Otherwise a watch "from now" could replay old
  // events.
  [[nodiscard]] bool accepts_requests() {
    if (catch_up_request_id_ == 0 && !context().replica().has_caught_up()) {
      catch_up_request_id_ = context().requests().register_waiter(*this);
      context().requests().read_local(catch_up_request_id_);
      if (!is_open()) return false;  // the read was refused immediately
    }
    return catch_up_request_id_ == 0 && stream_->accepts_requests();
  }
  void process_queued_requests() {
    while (is_open() && !queued_requests_.empty() && accepts_requests()) {
      const Request request = std::move(queued_requests_.front());
      queued_requests_.pop_front();
      queued_request_bytes_ -= request.message.size();
      handle_request(request.message, request.denial);
    }
  }

  // Runs the slow-reader timeout while the stream pins history, which happens in the middle of a large revision.
  void update_slow_reader_timeout() {
    if (!stream_->pins_history()) {
      slow_reader_timeout_.stop();
    } else if (!slow_reader_timeout_.is_running()) {
      slow_reader_timeout_.begin();
    }
  }

  void handle_request(ByteView message, ErrorId denial) {
    if (denial != ErrorId::kNone) return stream_->refuse(cancel_reason_of(denial) + cause_of_denial());
    etcdserverpb::WatchRequest request;
    if (!request.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
      fail(ErrorId::kMalformed);
      return;
    }
    switch (request.request_union_case()) {
      case etcdserverpb::WatchRequest::kCreateRequest:
        create(request.create_request());
        break;
      case etcdserverpb::WatchRequest::kCancelRequest:
        stream_->cancel(request.cancel_request().watch_id());
        break;
      case etcdserverpb::WatchRequest::kProgressRequest:
        stream_->request_progress();
        break;
      case etcdserverpb::WatchRequest::REQUEST_UNION_NOT_SET:
        break;  // like etcd, ignore request types from newer clients
    }
    count_watches();
  }

  void create(const etcdserverpb::WatchCreateRequest& request) {
    if (context().gate().memory_pressure() == MemoryPressure::kCritical)
      return stream_->refuse(cancel_reason_of(ErrorId::kTooManyRequests));
    if (!add_watch()) return stream_->refuse(cancel_reason_of(ErrorId::kNamespaceWatches));
    keyspace::WatchCreateParams create{.key = request.key(),
                                       .range_end = request.range_end(),
                                       .start_revision = request.start_revision(),
                                       .watch_id = request.watch_id(),
                                       .progress_notify = request.progress_notify(),
                                       .prev_kv = request.prev_kv(),
                                       .fragment = request.fragment()};
    for (const int filter : request.filters()) {
      if (filter == etcdserverpb::WatchCreateRequest::NOPUT) create.no_put = true;
      if (filter == etcdserverpb::WatchCreateRequest::NODELETE) create.no_delete = true;
    }
    stream_->create(create);
    const int64_t revision = context().keyspace().revision().value();
    if (create.start_revision > 0 && create.start_revision <= revision &&
        context().accounts().of(payer())->read_rate.bytes_per_second() != 0) {
      history_until_ = revision;
      is_in_history_ = true;
    }
    heartbeat_.begin();
    const Duration interval = context().options().watch_progress_interval;
    if (create.progress_notify && interval > Duration::zero() && !std::exchange(progress_timer_.is_running, true)) {
      context().timers().set(progress_timer_, context().now() + interval);
    }
  }

  std::optional<keyspace::WatchStream> stream_;  // destroyed as soon as the call ends
  ProgressTimer progress_timer_;
  SlowReaderTimeout slow_reader_timeout_;
  WatchHeartbeat heartbeat_;
  node::RequestId catch_up_request_id_ = 0;
  std::deque<Request> queued_requests_;
  size_t queued_request_bytes_ = 0;
  int64_t history_until_ = 0;  // the revision at which a watch last began in the past, if there is a read rate
  bool is_in_history_ = false;
};

// Refuses a stream that exceeds kWatchStreamsMax, or for which there is no memory.
class RefusedWatchCall final : public StreamCall {
 public:
  RefusedWatchCall(Context& context, net::ServerCall& wire, const Method& method) : StreamCall(context, wire, method) {}
  void on_admitted(ByteView) override {
    if (is_open()) fail(ErrorId::kTooManyRequests);
  }
  void on_client_half_closed() override {
    if (is_open()) fail(ErrorId::kTooManyRequests);
  }
  void on_refused(node::RequestId, ErrorId) override {}
};

}  // namespace

constinit const Handler kWatchHandler = [](const ServiceParts& parts, net::ServerCall& wire,
                                           const Method& method) -> std::unique_ptr<net::CallHandler> {
  if (parts.context.streams().size() >= kWatchStreamsMax ||
      parts.context.gate().memory_pressure() == MemoryPressure::kCritical)
    return std::make_unique<RefusedWatchCall>(parts.context, wire, method);
  return std::make_unique<WatchCall>(parts.context, wire, method);
};

}  // namespace conclave::api
