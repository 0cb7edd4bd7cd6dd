#include "client/group/group_watch.h"
#include "conclave/reasons.h"

#include <utility>

namespace conclave::client {
namespace {

constexpr std::string_view kGroupWatchPath = "/conclave.v1.Groups/Watch";
// The delay before reopening a broken watch. It limits load during an election, and is too short for users to notice.
constexpr Duration kReopenDelay = std::chrono::milliseconds(50);

}  // namespace

Member member_of(const v1::GroupMember& member) {
  return {.name = member.name(),
          .value = member.value(),
          .session = member.session(),
          .since = member.since(),
          .changed = member.changed()};
}

std::shared_ptr<GroupWatch::State> GroupWatch::State::start(std::shared_ptr<Io> io, std::string group,
                                                            Listener listener, ChangeCallback told,
                                                            WatchGroupOptions options) {
  auto watch = std::make_shared<State>(std::move(io), std::move(group), listener, std::move(told), std::move(options));
  watch->io_->post([watch](Io& on) {
    on.group_watches().insert(watch);
    watch->endpoint_index_ = on.calls().preferred_endpoint();
    watch->open();
  });
  return watch;
}

void GroupWatch::State::end() {
  {
    const std::lock_guard lock(mutex_);
    is_live_ = false;
  }
  io_->post([self = shared_from_this()](Io& io) {
    self->shut_down();
    io.group_watches().erase(self);
  });
}

void GroupWatch::State::shut_down() {
  io_->loop().cancel(reopen_timer_);
  call_.reset();
}

void GroupWatch::State::notify(std::move_only_function<void()> callback) {
  ++waiting_callbacks_;
  auto unless_ended = [self = shared_from_this(), callback = std::move(callback)]() mutable {
    --self->waiting_callbacks_;
    const std::lock_guard lock(self->mutex_);
    if (self->is_live_) callback();
  };
  if (listener_ == Listener::kLibrary) return unless_ended();
  io_->call_back(std::move(unless_ended));
}

void GroupWatch::State::log_in() {
  call_.reset();
  io_->calls().log_in(endpoint_index_, io_->request_timeout(),
                      [self = shared_from_this()](const UnaryCaller::Answer& answer) {
                        if (!self->io_->group_watches().contains(self)) return;
                        if (is_wrong_password(answer.status)) return self->fail(answer.status);
                        if (!answer.status.ok()) return self->schedule_reopen();
                        self->endpoint_index_ = answer.endpoint;
                        self->open();
                      });
}

void GroupWatch::State::choose_cluster() {
  call_.reset();
  io_->calls().cluster_choice().make(kNever, [self = shared_from_this()](const net::GrpcStatus& status) {
    if (!self->io_->group_watches().contains(self)) return;
    if (!status.ok()) return self->fail(status);
    self->endpoint_index_ = self->io_->calls().cluster_choice().with_quorum(self->endpoint_index_);
    self->open_stream();
  });
}

void GroupWatch::State::open() {
  if (waiting_callbacks_ > kWaitingCallbacksMax / 2) {
    call_.reset();
    return schedule_reopen();
  }
  if (!io_->calls().cluster_choice().is_made()) return choose_cluster();
  open_stream();
}

void GroupWatch::State::open_stream() {
  if (io_->calls().needs_login()) return log_in();
  auth_token_ = io_->calls().token();
  partial_view_.reset();
  call_ = io_->calls()
              .channel(endpoint_index_)
              .open(kGroupWatchPath, {.on_message = [this](ByteView message) { on_message(message); },
                                      .on_finished = [this](const net::GrpcStatus& status) { on_finished(status); }});
  v1::WatchGroup request;
  request.set_group(group_);
  request.set_number(view_number_);
  call_->send(request.SerializeAsString());
}

void GroupWatch::State::schedule_reopen() {
  if (reopen_timer_ != 0) return;
  reopen_timer_ = io_->loop().call_at(io_->loop().now() + kReopenDelay, [this] {
    reopen_timer_ = 0;
    endpoint_index_ = (endpoint_index_ + 1) % io_->calls().endpoints();
    open();
  });
}

void GroupWatch::State::on_finished(const net::GrpcStatus& status) {
  io_->calls().cluster_choice().on_call_failed(status);
  if (io_->calls().may_login_help(status, auth_token_) && !std::exchange(was_access_refused_, true)) {
    io_->calls().forget_token(auth_token_);
    return schedule_reopen();
  }
  if (status.code != net::grpc_code::kInvalidArgument && status.code != net::grpc_code::kUnimplemented &&
      !is_access_refusal(status))
    return schedule_reopen();
  fail(status);
}

void GroupWatch::State::fail(const net::GrpcStatus& status) {
  if (!options_.on_error) return;
  notify([this, error = Error{ErrorKind::kRejected, reason_of(status), status.message}] { options_.on_error(error); });
}

void GroupWatch::State::on_message(ByteView message) {
  v1::GroupChange change;
  if (reopen_timer_ != 0 || !change.ParseFromArray(message.data(), static_cast<int>(message.size())))
    return schedule_reopen();
  was_access_refused_ = false;
  if (change.whole()) partial_view_.emplace(GroupChange{.whole = true});
  GroupChange told;
  GroupChange& into = partial_view_ ? *partial_view_ : told;
  into.number = change.number();
  for (const v1::GroupMember& member : change.joined()) into.joined.push_back(member_of(member));
  for (const v1::GroupMember& member : change.changed()) into.changed.push_back(member_of(member));
  for (const v1::GroupMember& member : change.left()) into.left.push_back(member_of(member));
  if (change.more()) return;
  view_number_ = change.number();
  if (partial_view_) told = *std::exchange(partial_view_, std::nullopt);
  notify([this, told = std::move(told)] { on_change_(told); });
  // The watch goes on from this view once the application has caught up.
  if (waiting_callbacks_ >= kWaitingCallbacksMax) schedule_reopen();
}

// ---- Waiting for members ----

void Gathering::State::apply(const GroupChange& change) {
  const std::lock_guard lock(mutex);
  if (change.whole) {
    for (auto& [name, member] : std::exchange(seen.present, {})) seen.departed[name] = std::move(member);
  }
  // One change can span many revisions. They are replayed in order, and within each the departures come first.
  std::map<int64_t, std::vector<std::pair<const Member*, bool>>> revisions;
  for (const auto* members : {&change.left, &change.joined, &change.changed}) {
    for (const Member& member : *members) {
      revisions[change.whole ? change.number : member.changed].emplace_back(&member, members == &change.left);
    }
  }
  for (const auto& [revision, members] : revisions) {
    for (const auto& [member, has_left] : members) {
      if (!has_left) {
        seen.present[member->name] = *member;
        seen.departed.erase(member->name);
      } else if (auto last = seen.present.extract(member->name)) {
        seen.departed[member->name] = std::move(last.mapped());
      }
    }
    advance_to(revision);
  }
  advance_to(change.number);
  changed.notify_all();
}

void Gathering::State::advance_to(int64_t number) {
  seen.number = number;
  if (seen.view_at_goal || !goal(seen)) return;
  seen.view_at_goal = GroupView{.number = number};
  for (const auto& [name, member] : seen.present) seen.view_at_goal->members.push_back(member);
}

Gathering::Gathering(std::shared_ptr<Io> io, std::string group, ViewPredicate goal)
    : io_(std::move(io)),
      state_(std::make_shared<State>(std::move(goal))),
      watch_(GroupWatch::State::start(
          io_, std::move(group), GroupWatch::State::Listener::kLibrary,
          [state = state_](const GroupChange& change) { state->apply(change); },
          WatchGroupOptions{.on_error = [state = state_](const Error& error) {
            const std::lock_guard lock(state->mutex);
            state->error = error;
            state->changed.notify_all();
          }})) {}

std::expected<GroupView, Error> Gathering::wait_for_goal(const WaitOptions& options) {
  const auto reached = wait(options, [](const MemberHistory& seen) { return seen.view_at_goal.has_value(); });
  if (!reached) return std::unexpected(reached.error());
  const std::lock_guard lock(state_->mutex);
  return *state_->seen.view_at_goal;
}

std::expected<void, Error> Gathering::wait(const WaitOptions& options,
                                           const std::function<bool(const MemberHistory& seen)>& is_enough) {
  if (io_->is_own_thread()) return std::unexpected(Io::client_thread_error());
  std::unique_lock lock(state_->mutex);
  bool is_there = false;
  const auto is_over = [&] {
    is_there = state_->seen.number != 0 && is_enough(state_->seen);
    return is_there || state_->error.has_value();
  };
  if (options.timeout > std::chrono::milliseconds::zero()) {
    (void)state_->changed.wait_for(lock, options.cancel, clamp_timeout(options.timeout), is_over);
  } else {
    (void)state_->changed.wait(lock, options.cancel, is_over);
  }
  if (is_there) return {};
  if (state_->error) return std::unexpected(*state_->error);
  if (options.cancel.stop_requested()) {
    return std::unexpected(Error{ErrorKind::kCancelled, reason::kCancelled, "the caller cancelled the wait"});
  }
  return std::unexpected(Error{ErrorKind::kNotApplied, reason::kTimedOut, "timed out waiting for the group's members"});
}

}  // namespace conclave::client
