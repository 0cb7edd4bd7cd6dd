#include "client/core/observed_elections.h"

#include <utility>

#include "base/mark.h"

namespace conclave::client {

void ObservedElections::observe(const std::string& name, bool candidates) {
  Subscription& seen = subscriptions_[name];
  seen.wants_candidates = candidates;
  if (!session_status_.attached) return;
  seen.awaits_first_response = true;
  v1::SessionRequest request;
  request.set_session(session_status_.id);
  request.mutable_observe()->set_name(name);
  request.mutable_observe()->set_token(seen.token);
  request.mutable_observe()->set_mod_revision(seen.revision);
  request.mutable_observe()->set_candidates(candidates);
  outbox_.requests.push_back(std::move(request));
}

void ObservedElections::stop_observing(const std::string& name) {
  if (subscriptions_.erase(name) == 0 || !session_status_.attached) return;
  v1::SessionRequest request;
  request.set_session(session_status_.id);
  request.mutable_stop_observing()->set_name(name);
  outbox_.requests.push_back(std::move(request));
}

void ObservedElections::resubscribe() {
  for (const auto& [name, seen] : subscriptions_) observe(name, seen.wants_candidates);
}

void ObservedElections::on_leadership(const v1::Leadership& leadership) {
  const auto observed = subscriptions_.find(leadership.name());
  if (observed == subscriptions_.end()) return;
  Subscription& seen = observed->second;
  // Drop notifications that belong to an earlier, cancelled subscription.
  if (seen.awaits_first_response && !leadership.first()) {
    REACHED(client_leadership_of_before);
    return;
  }
  seen.awaits_first_response = false;
  // After a reconnect, the server may repeat the leader that was already reported.
  const bool same = !leadership.skipped() && seen.revision != 0 && seen.token == leadership.token() &&
                    (leadership.token() == 0 || seen.revision == leadership.mod_revision());
  if (same && !leadership.has_candidates()) return;
  seen.token = leadership.token();
  seen.revision = leadership.mod_revision();
  outbox_.events.emplace_back(LeaderSeen{.name = leadership.name(),
                                         .token = leadership.token(),
                                         .value = leadership.value(),
                                         .lease = leadership.lease(),
                                         .revision = leadership.mod_revision(),
                                         .skipped = leadership.skipped(),
                                         .is_new = !same});
  if (leadership.has_candidates()) std::get<LeaderSeen>(outbox_.events.back()).candidates = leadership.candidates();
}

}  // namespace conclave::client
