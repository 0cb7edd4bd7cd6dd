#include "client/session/watch_stream.h"

#include <algorithm>
#include <utility>
#include "client/core/limits.h"

namespace conclave::client {
namespace {

// The delay before reopening a broken watch. It limits load during an election, and is too short for users to notice.
constexpr Duration kReopenDelay = std::chrono::milliseconds(50);
constexpr size_t kWaitingBytesMax = size_t{32} << 20;
// However short the timeout of calls is, several heartbeats must fit into the time for which a server may be silent.
constexpr Duration kWatchSilenceMin = std::chrono::seconds(1);

Duration silence_max_of(const Io& io) {
  return std::max<Duration>(io.request_timeout(), kWatchSilenceMin);
}

}  // namespace

void WatchStream::begin() {
  io_->watches().insert(shared_from_this());
  endpoint_index_ = io_->calls().preferred_endpoint();
  open();
}

void WatchStream::end() {
  {
    const std::lock_guard lock(mutex_);
    is_live_ = false;
  }
  io_->post([self = shared_from_this()](Io& on) {
    self->shut_down();
    on.watches().erase(self);
  });
}

void WatchStream::shut_down() {
  is_over_ = true;
  io_->loop().cancel(std::exchange(reopen_timer_, 0));
  io_->loop().cancel(std::exchange(silence_timer_, 0));
  call_.reset();
}

void WatchStream::notify(std::move_only_function<void()> callback, size_t bytes) {
  ++waiting_callbacks_;
  waiting_bytes_ += bytes;
  auto unless_ended = [self = shared_from_this(), bytes, callback = std::move(callback)]() mutable {
    --self->waiting_callbacks_;
    self->waiting_bytes_ -= bytes;
    const std::lock_guard lock(self->mutex_);
    if (self->is_live_) callback();
  };
  if (listener_ == Listener::kLibrary) return unless_ended();
  io_->call_back(std::move(unless_ended));
}

void WatchStream::log_in() {
  io_->calls().log_in(endpoint_index_, io_->request_timeout(),
                      [self = shared_from_this()](const UnaryCaller::Answer& answer) {
                        if (self->is_over_) return;
                        if (is_wrong_password(answer.status)) return self->refuse(answer.status);
                        if (!answer.status.ok()) return self->schedule_reopen();
                        self->endpoint_index_ = answer.endpoint;
                        self->open();
                      });
}

void WatchStream::choose_cluster() {
  io_->calls().cluster_choice().make(kNever, [self = shared_from_this()](const net::GrpcStatus& status) {
    if (self->is_over_) return;
    if (!status.ok()) return self->refuse(status);
    self->endpoint_index_ = self->io_->calls().cluster_choice().with_quorum(self->endpoint_index_);
    self->open_stream();
  });
}

void WatchStream::open() {
  call_.reset();
  if (is_over_) return;
  if (waiting_callbacks_ > kWaitingCallbacksMax / 2 || waiting_bytes_ > kWaitingBytesMax / 2) return schedule_reopen();
  if (!io_->calls().cluster_choice().is_made()) return choose_cluster();
  open_stream();
}

void WatchStream::open_stream() {
  if (io_->calls().needs_login()) return log_in();
  has_served_ = false;
  io_->calls().history_check().identify(
      endpoint_index_, limits::kAttemptTimeoutMax,
      [self = shared_from_this()](const net::GrpcStatus& status, const std::optional<ClusterName>& found) {
        if (self->is_over_) return;
        status.ok() ? self->open_stream_in(found) : self->on_failed(status);
      });
}

void WatchStream::open_stream_in(const std::optional<ClusterName>& cluster) {
  if (const net::GrpcStatus entered = HistoryCheck::enter(history_, cluster); !entered.ok()) {
    history_ = {.cluster = cluster};
    on_other_history(entered.message);
    if (is_over_) return;
  }
  auth_token_ = io_->calls().token();
  net::Channel& channel = io_->calls().channel(endpoint_index_);
  io_->calls().history_check().within(history_, endpoint_index_, channel, [&] {
    call_ = channel.open(path_, {.on_message = [this](ByteView message) { on_message(message); },
                                 .on_finished = [this](const net::GrpcStatus& status) { on_finished(status); },
                                 .heartbeat = needs_heartbeats() ? silence_max_of(*io_) / 3 : Duration::zero()});
  });
  // A watch from a given view may hear nothing for long, and must still notice another cluster.
  history_.has_begun = true;
  call_->send(first_request());
  heard_at_ = io_->loop().now();
  if (needs_heartbeats()) leave_when_silent();
}

// The channel's pings are not enough, because a proxy answers them itself. The silence does not count against the
// server, because a proxy may have held its heartbeats back.
void WatchStream::leave_when_silent() {
  io_->loop().cancel(std::exchange(silence_timer_, 0));
  if (!is_streaming()) return;
  const Instant leave_at = std::max(heard_at_, advanced_at()) + silence_max_of(*io_);
  if (io_->loop().now() >= leave_at) return schedule_reopen();
  silence_timer_ = io_->loop().call_at(leave_at, [this] {
    silence_timer_ = 0;
    leave_when_silent();
  });
}

// A stream cannot be destroyed within its own callback, so even a watch that is over needs this timer.
void WatchStream::schedule_reopen() {
  if (reopen_timer_ != 0) return;
  reopen_timer_ = io_->loop().call_at(io_->loop().now() + kReopenDelay, [this] {
    reopen_timer_ = 0;
    endpoint_index_ = io_->calls().successor_of(endpoint_index_);
    open();
  });
}

void WatchStream::on_served() {
  has_served_ = true;
  has_ever_served_ = true;
  was_access_refused_ = false;
  if (io_->loop().now() >= probation_ends_at_) io_->calls().on_success(endpoint_index_);
}

void WatchStream::on_finished(const net::GrpcStatus& status) {
  if (is_streaming()) on_failed(status);
}

void WatchStream::on_failed(const net::GrpcStatus& status) {
  last_failure_ = status;
  probation_ends_at_ = io_->loop().now() + kResumedWatchProbation;
  io_->calls().on_failure(endpoint_index_, status, has_served_);
  if (io_->calls().may_login_help(status, auth_token_) && !std::exchange(was_access_refused_, true)) {
    io_->calls().forget_token(auth_token_);
    return schedule_reopen();
  }
  // A proxy that has lost its route answers 404, which some turn into a status of gRPC.
  const bool is_unknown_method = status.code == net::grpc_code::kUnimplemented && !has_ever_served_ &&
                                 !(status.is_error_page && io_->calls().servers().has_worked());
  if (status.code != net::grpc_code::kInvalidArgument && !is_unknown_method && !is_access_refusal(status))
    return schedule_reopen();
  refuse(status);
}

void WatchStream::refuse(const net::GrpcStatus& status) {
  fail({ErrorKind::kRejected, reason_of(status), status.message});
}

void WatchStream::fail(const Error& error) {
  if (std::exchange(is_over_, true)) return;
  schedule_reopen();
  on_error(error);
}

void WatchStream::on_message(ByteView message) {
  if (!is_streaming()) return;
  heard_at_ = io_->loop().now();
  if (message.empty() && needs_heartbeats()) return on_served();
  on_response(message);
  // The watch goes on from here once the application has caught up.
  if (waiting_callbacks_ >= kWaitingCallbacksMax || waiting_bytes_ >= kWaitingBytesMax) schedule_reopen();
}

}  // namespace conclave::client
