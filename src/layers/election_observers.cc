#include "layers/election_observers.h"

#include <algorithm>

#include "base/mark.h"
#include "layers/claim_record.h"
#include "layers/listing.h"

namespace conclave::layers {
namespace {

using enum keyspace::GrpcCode;

// A failed read round is retried after this delay.
constexpr Duration kAgain = std::chrono::milliseconds(100);
constexpr Duration kCandidatesToldEvery = std::chrono::milliseconds(100);
// An update about candidates is postponed by this delay during a large entry or an index rebuild.
constexpr Duration kCandidatesAgain = std::chrono::milliseconds(1);

}  // namespace

void ElectionObservers::observe(StreamId stream, SessionId session, const v1::ObserveElection& request) {
  if (const auto why = why_no_name(request.name())) {
    speakers_.refuse(stream, session, 0, {kInvalidArgument, "INVALID_NAME", *why});
    return;
  }
  const auto observed = of_streams_.find(stream);
  if (observed != of_streams_.end() && observed->second.size() >= per_stream_max_ &&
      !observed->second.contains({session, request.name()})) {
    speakers_.refuse(stream, session, 0, {kResourceExhausted, "OVERLOADED", "the stream observes too many elections"});
    return;
  }
  ++speakers_.find(stream)->requests_under_way;
  ask({.stream = stream,
       .session = session,
       .name = request.name(),
       .seen = {request.token(), request.mod_revision()},
       .wants_candidates = request.candidates()});
}

// An observer's first response must be linearizable, so it waits for a read round.
void ElectionObservers::ask(Request request) {
  world_.read(asked_.add([this, request = std::move(request)](Instant now, Ticket, const Answer& answer) mutable {
    if (answer.what != Answer::What::kReady) {
      // Observe has no sequence number under which the client could retry, so the server retries.
      REACHED(session_observer_asked_again);
      again_.emplace_back(now + kAgain, std::move(request));
    } else if (world_.is_settled()) {
      begin(request);
    } else {
      unsettled_.push_back(std::move(request));
    }
  }));
}

void ElectionObservers::begin(const Request& request) {
  Speakers::Stream* const stream = speakers_.find(request.stream);
  if (stream == nullptr) return;
  --stream->requests_under_way;
  v1::SessionRequest asked;
  asked.mutable_observe()->set_name(request.name);
  if (const std::optional<Refusal> denial = world_.check_access(request.stream, asked, true)) {
    v1::SessionResponse refused = speakers_.response(request.session, 0);
    set_error(refused, *denial);
    refused.mutable_leadership()->set_name(request.name);
    speakers_.send(request.stream, std::move(refused));
    return;
  }
  const auto [observed, is_new] = observed_.try_emplace(request.name);
  if (is_new) watch_.want(request.name);
  of_streams_[request.stream].insert({request.session, request.name});
  observed->second.last = leadership_of(world_.view(), request.name);
  observed->second.observers[{request.stream, request.session}] = request.wants_candidates;
  const v1::Leadership& last = observed->second.last;
  v1::SessionResponse out = speakers_.response(request.session, 0);
  v1::Leadership& told = *out.mutable_leadership();
  told = last;
  told.set_first(true);
  // During an index rebuild, the candidates are sent later in a separate message.
  if (request.wants_candidates && elections_.is_rebuilding()) {
    candidates_changed_.insert(request.name);
  } else if (request.wants_candidates) {
    *told.mutable_candidates() = candidates_of(world_.view(), elections_, request.name);
  }
  // If the leader that the client saw last is still current, the client has missed nothing.
  const auto [token, mod_revision] = request.seen;
  const bool same = token != 0 && token == last.token() && mod_revision == last.mod_revision();
  told.set_skipped((token != 0 || mod_revision != 0) && !same);
  speakers_.send(request.stream, std::move(out));
}

void ElectionObservers::stop(StreamId stream, SessionId session, const std::string& name) {
  const auto of_stream = of_streams_.find(stream);
  if (of_stream == of_streams_.end() || of_stream->second.erase({session, name}) == 0) return;
  if (of_stream->second.empty()) of_streams_.erase(of_stream);
  const auto observed = observed_.find(name);
  observed->second.observers.erase({stream, session});
  if (!observed->second.observers.empty()) return;
  watch_.let_go(name);
  observed_.erase(observed);
}

void ElectionObservers::stop(StreamId stream, SessionId session) {
  while (true) {
    const auto of_stream = of_streams_.find(stream);
    if (of_stream == of_streams_.end()) return;
    const auto next = of_stream->second.lower_bound({session, {}});
    if (next == of_stream->second.end() || next->first != session) return;
    stop(stream, session, std::string(next->second));
  }
}

void ElectionObservers::stop(StreamId stream) {
  for (auto at = of_streams_.find(stream); at != of_streams_.end(); at = of_streams_.find(stream)) {
    const auto [session, name] = *at->second.begin();
    stop(stream, session, name);
  }
}

void ElectionObservers::on_changes(const std::vector<NameWatch::Change>& changes) {
  for (const auto& [name, twice] : changes) {
    const auto found = observed_.find(name);
    if (found != observed_.end()) look(name, found->second, twice);
  }
}

void ElectionObservers::on_all_changed() {
  for (auto& [name, observed] : observed_) look(name, observed, true);
}

// Notifies the observers if the leader changed. Set `skipped` if intermediate leaders may have been missed.
void ElectionObservers::look(const std::string& name, Observed& observed, bool skipped) {
  v1::Leadership now = leadership_of(world_.view(), name);
  const bool same =
      now.token() == observed.last.token() && (now.token() == 0 || now.mod_revision() == observed.last.mod_revision());
  if (same && !skipped) return;
  observed.last = now;
  now.set_skipped(skipped);
  for (const auto& [observer, wants_candidates] : observed.observers) {
    v1::SessionResponse out = speakers_.response(observer.second, 0);
    *out.mutable_leadership() = now;
    speakers_.send(observer.first, std::move(out));
  }
}

void ElectionObservers::on_state_replaced() {
  on_all_changed();
  for (const auto& [name, observed] : observed_) candidates_changed_.insert(name);
}

void ElectionObservers::on_candidates_changed(const std::string& name) {
  if (observed_.contains(name)) candidates_changed_.insert(name);
}

// Updates are rate-limited. Otherwise a burst of campaigns would send one message per campaign to every observer.
void ElectionObservers::tell_candidates(Instant now) {
  if (candidates_changed_.empty() || now < candidates_at_) return;
  const bool may_look = world_.is_settled() && !elections_.is_rebuilding();
  candidates_at_ = now + (may_look ? kCandidatesToldEvery : kCandidatesAgain);
  if (!may_look) return;
  for (const std::string& name : std::exchange(candidates_changed_, {})) {
    const auto found = observed_.find(name);
    if (found == observed_.end()) continue;
    v1::Leadership told = found->second.last;
    *told.mutable_candidates() = candidates_of(world_.view(), elections_, name);
    for (const auto& [observer, wants_candidates] : found->second.observers) {
      if (!wants_candidates) continue;
      v1::SessionResponse out = speakers_.response(observer.second, 0);
      *out.mutable_leadership() = told;
      speakers_.send(observer.first, std::move(out));
    }
  }
}

void ElectionObservers::tick(Instant now) {
  tell_candidates(now);
  while (!again_.empty() && again_.front().first <= now) {
    Request request = std::move(again_.front().second);
    again_.pop_front();
    if (speakers_.find(request.stream) != nullptr) ask(std::move(request));
  }
}

Instant ElectionObservers::next_deadline() const {
  const Instant again = again_.empty() ? kNever : again_.front().first;
  return candidates_changed_.empty() ? again : std::min(again, candidates_at_);
}

void ElectionObservers::run_settled() {
  for (size_t count = unsettled_.size(); count > 0; --count) {
    const Request request = std::move(unsettled_.front());
    unsettled_.pop_front();
    begin(request);
  }
}

}  // namespace conclave::layers
