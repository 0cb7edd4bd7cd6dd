#include "client/session/election_observers.h"

#include "client/session/io.h"

namespace conclave::client {

void Observation::State::notify(Leader leader) {
  // Another observer may have asked for the list of candidates.
  if (!options_.candidates) {
    leader.candidates.clear();
    leader.waiting = 0;
  }
  {
    const std::lock_guard lock(waiting_mutex_);
    if (waiting_.size() >= kWaitingCallbacksMax) {
      leader.skipped = true;
      waiting_.back() = std::move(leader);
      return;
    }
    waiting_.push_back(std::move(leader));
  }
  io_->call_back(view_, [self = shared_from_this()] {
    std::unique_lock waiting(self->waiting_mutex_);
    const Leader next = std::move(self->waiting_.front());
    self->waiting_.pop_front();
    waiting.unlock();
    const std::lock_guard lock(self->callback_mutex_);
    if (self->is_live_) self->on_leader_(next);
  });
}

void Observation::State::refuse(const Error& error) {
  io_->call_back(view_, [self = shared_from_this(), error] {
    const std::lock_guard lock(self->callback_mutex_);
    if (self->is_live_.exchange(false) && self->options_.on_error) self->options_.on_error(error);
  });
}

void Observation::State::end() {
  const std::lock_guard lock(callback_mutex_);
  is_live_ = false;
}

bool ElectionObservers::add(const std::shared_ptr<Observation::State>& observer) {
  Election& election = elections_[observer->name()];
  const bool must_subscribe =
      election.observers.empty() || (observer->wants_candidates() && !election.wants_candidates);
  election.observers.push_back(observer);
  if (observer->wants_candidates()) election.wants_candidates = true;
  // The subscription will not repeat a leader that it has already reported, so tell the new observer here.
  if (election.last_leader) observer->notify(*election.last_leader);
  return must_subscribe;
}

bool ElectionObservers::remove_ended(const std::string& name) {
  const auto found = elections_.find(name);
  if (found == elections_.end()) return false;
  std::erase_if(found->second.observers, [](const std::weak_ptr<Observation::State>& each) {
    const auto observer = each.lock();
    return !observer || !observer->is_live();
  });
  if (!found->second.observers.empty()) return false;
  elections_.erase(found);
  return true;
}

ElectionObservers::Observers ElectionObservers::extract(const std::string& name) {
  auto node = elections_.extract(name);
  return node.empty() ? Observers() : std::move(node.mapped().observers);
}

void ElectionObservers::on_leader(const LeaderSeen& seen) {
  const auto found = elections_.find(seen.name);
  if (found == elections_.end()) return;
  Leader leader{.name = seen.name,
                .token = seen.token,
                .value = seen.value,
                .lease = seen.lease,
                .revision = seen.revision,
                .skipped = seen.skipped};
  if (seen.candidates) {
    leader.waiting = seen.candidates->waiting();
    for (const v1::Candidate& candidate : seen.candidates->best()) {
      leader.candidates.push_back(
          {.session = candidate.session(), .description = candidate.description(), .priority = candidate.priority()});
    }
  } else if (found->second.last_leader) {
    leader.waiting = found->second.last_leader->waiting;
    leader.candidates = found->second.last_leader->candidates;
  }
  found->second.last_leader = leader;
  found->second.last_leader->skipped = false;  // A new observer has missed nothing.
  for (const auto& each : found->second.observers) {
    const auto observer = each.lock();
    if (observer && (seen.is_new || observer->wants_candidates())) observer->notify(leader);
  }
}

}  // namespace conclave::client
