#include "sim/workers/worker.h"

#include <algorithm>
#include <variant>

#include <fmt/format.h>

namespace conclave::sim {

void FleetWorker::step(Instant now, Region& region) {
  if (session_ != nullptr && now >= dies_at_) {
    link_.disconnect(now, *session_);
    session_.reset();
    jobs_.clear();
    preparations_.clear();
    has_served_ = false;
    trace_(traits.name + " dies");
    starts_at_ = now + std::exchange(pause_, std::nullopt).value_or(random_.between(Duration(), 2 * kTtl));
    dies_at_ = kNever;
  }
  if (now < starts_at_) return;
  if (session_ == nullptr || session_->state() >= client::SessionState::kExpired) begin_session(now);
  link_.keep_connected(now, &region, *session_, random_);
  (void)link_.read_responses(now, *session_);
  session_->tick(now);
  for (const client::SessionEvent& event : session_->take_events()) handle(now, event);
  if (!registration_ && session_->is_safe(now)) register_for_work(now);
  std::erase_if(jobs_, [&](const auto& job) {
    if (job.second.ends_at <= now) report(now, job.first, job.second);
    return job.second.ends_at <= now;
  });
  answer_offers(now, region);
  link_.send_requests(now, *session_);
}

void FleetWorker::answer_offers(Instant now, Region& region) {
  for (auto& [name, preparation] : preparations_) {
    const bool is_answered = preparation.answer != nullptr && !preparation.answer->responses.empty();
    if (is_answered || now < preparation.offered_at + traits.load_time ||
        now < preparation.answered_at + std::chrono::milliseconds(500))
      continue;
    if (preparation.answer != nullptr) preparation.answer->cancel();
    v1::AnswerOffer answer;
    answer.set_pool(kFleetPool);
    answer.set_item(name);
    answer.set_offer(preparation.number);
    if (traits.is_broken) answer.set_error(kOwnFailure);
    preparation.answer =
        region.call(random_.below(Region::kVoters), "/conclave.v1.Pools/Prepared", answer.SerializeAsString());
    preparation.answered_at = now;
  }
}

std::vector<std::string> FleetWorker::items(Instant now, bool only_loaded) const {
  std::vector<std::string> names;
  for (const auto& [name, job] : jobs_) {
    if (session_->is_safe(now) && (!only_loaded || (!job.fails && job.loaded_at <= now))) names.push_back(name);
  }
  return names;
}

Instant FleetWorker::oldest_offer_at() const {
  Instant oldest = kNever;
  for (const auto& [name, preparation] : preparations_) {
    if (preparation.answer == nullptr) oldest = std::min(oldest, preparation.offered_at);
  }
  return oldest;
}

void FleetWorker::begin_to_end() {
  traits.capacity = 0;
  registration_.reset();
}

size_t FleetWorker::working_on() const {
  return static_cast<size_t>(std::ranges::count_if(jobs_, [](const auto& job) { return !job.second.fails; }));
}

size_t FleetWorker::stopping() const {
  return static_cast<size_t>(
      std::ranges::count_if(jobs_, [this](const auto& job) { return items_.is_recalled(job.first); }));
}

void FleetWorker::begin_session(Instant now) {
  if (session_ != nullptr) link_.disconnect(now, *session_);
  client::SessionCoreOptions options{.id = static_cast<int64_t>(random_.next() >> 1 | 1), .ttl = kTtl};
  options.secret = fmt::format("{:016x}", random_.next());
  options.description = traits.host;
  session_ = std::make_unique<client::SessionCore>(std::move(options), now);
  trace_(traits.name + " opens a session");
  if (traits.is_flapping) dies_at_ = now + random_.between(Duration(std::chrono::seconds(2)), kTtl);
  registration_.reset();
  items_ = {};
  offers_ = {};
  preparations_.clear();
  jobs_.clear();
  reports_.clear();
}

void FleetWorker::register_for_work(Instant now) {
  v1::SessionRequest request;
  if (traits.takes_tasks) {
    request.mutable_consume()->add_queues(kFleetQueue);
    request.mutable_consume()->set_capacity(traits.capacity);
    request.mutable_consume()->set_worker(traits.name);
    registration_ = session_->submit_queue_request(now, std::move(request));
    return;
  }
  v1::Serve serve;
  serve.set_pool(kFleetPool);
  serve.set_worker(traits.name);
  serve.set_capacity(traits.capacity);
  serve.set_if_free(has_served_);
  serve.set_prepares(traits.prepares);
  registration_ = session_->serve(now, std::move(serve));
}

void FleetWorker::handle(Instant now, const client::SessionEvent& event) {
  using Kind = client::OwnedItems::Change::Kind;
  if (const auto* ended = std::get_if<client::OperationEnded>(&event)) {
    if (const auto reported = reports_.extract(ended->operation))
      items_.end_return(reported.mapped().first, reported.mapped().second);
    if (ended->operation != registration_) return;
    has_served_ = has_served_ || ended->outcome == client::Outcome::kDone;
    if (ended->outcome != client::Outcome::kDone) registration_.reset();
  }
  const auto* updated = std::get_if<client::ItemsUpdated>(&event);
  if (updated == nullptr) return;
  for (const auto& [kind, item] : items_.apply_update(updated->items)) {
    if (kind == Kind::kLost) {
      jobs_.erase(item.name);
    } else if (kind == Kind::kAssigned) {
      const bool fails = traits.is_broken || item.name.starts_with(kPoisonPrefix);
      trace_(
          fmt::format("{} {} {}, after {} attempts", traits.name, fails ? "fails" : "gets", item.name, item.attempts));
      const Instant done_at = traits.takes_tasks ? now + traits.task_time : kNever;
      offers_.take(item.name);
      const auto prepared = preparations_.extract(item.name);
      jobs_[item.name] = {.token = item.token,
                          .ends_at = fails ? now + traits.failure_time : done_at,
                          .fails = fails,
                          .loaded_at = (prepared ? prepared.mapped().offered_at : now) + traits.load_time};
    } else if (const auto job = jobs_.find(item.name); job != jobs_.end()) {
      job->second.ends_at = std::min(job->second.ends_at, now + traits.stop_time);
    }
  }
  for (const auto& [is_withdrawn, offer] : offers_.apply_update(updated->items)) {
    trace_(fmt::format("{} is {} {}", traits.name, is_withdrawn ? "no longer offered" : "offered", offer.item()));
    preparations_.erase(offer.item());
    if (!is_withdrawn) preparations_[offer.item()] = {.number = offer.token(), .offered_at = now};
  }
}

void FleetWorker::report(Instant now, const std::string& name, const Job& job) {
  items_.begin_return(name, job.token);
  if (!traits.takes_tasks) {
    reports_[session_->give_back(now, kFleetPool, name, job.token)] = {name, job.token};
    return;
  }
  v1::SessionRequest request;
  const auto fill = [&](auto& message) {
    message.set_queue(kFleetQueue);
    message.set_task(name);
    message.set_token(job.token);
  };
  job.fails ? fill(*request.mutable_failed()) : fill(*request.mutable_done());
  if (job.fails) request.mutable_failed()->set_error(kOwnFailure);
  ++(job.fails ? failure_count_ : done_count_);
  reports_[session_->submit_queue_request(now, std::move(request))] = {name, job.token};
}

}  // namespace conclave::sim
