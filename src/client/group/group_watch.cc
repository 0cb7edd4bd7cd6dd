#include "client/group/group_watch.h"
#include "conclave/reasons.h"
#include "conclave/v1/methods.h"

#include <utility>

namespace conclave::client {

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
  watch->io().post([watch](Io&) { watch->begin(); });
  return watch;
}

GroupWatch::State::State(std::shared_ptr<Io> io, std::string group, Listener listener, ChangeCallback told,
                         WatchGroupOptions options)
    : WatchStream(std::move(io), rpc::groups::kWatch.path, listener),
      group_(std::move(group)),
      on_change_(std::move(told)),
      options_(std::move(options)),
      view_number_(options_.number) {}

std::string GroupWatch::State::first_request() {
  partial_view_.reset();
  v1::WatchGroup request;
  request.set_group(group_);
  request.set_number(view_number_);
  return request.SerializeAsString();
}

void GroupWatch::State::on_error(const Error& error) {
  if (options_.on_error) notify([this, error] { options_.on_error(error); });
}

void GroupWatch::State::on_response(ByteView message) {
  v1::GroupChange change;
  if (!change.ParseFromArray(message.data(), static_cast<int>(message.size())))
    return on_finished({.code = net::grpc_code::kInternal, .message = "malformed response"});
  on_served();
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
