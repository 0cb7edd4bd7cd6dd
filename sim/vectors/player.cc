#include "sim/vectors/player.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>
#include <google/protobuf/util/json_util.h>

#include "base/assert.h"

namespace conclave::sim {
namespace {

using client::OperationId;
using client::OwnedItems;
using client::SessionState;
using nlohmann::json;
using std::chrono::milliseconds;

constexpr uint32_t kCapacity = 3;

std::string describe_request(const v1::SessionRequest& request) {
  const std::string& kind = v1::SessionRequest::descriptor()->FindFieldByNumber(request.what_case())->name();
  const uint64_t number = request.has_attach() ? request.attach().incarnation() : request.sequence();
  return number == 0 ? kind : fmt::format("{} {}", kind, number);
}

}  // namespace

VectorPlayer::VectorPlayer(int64_t session, Duration ttl)
    : core_({.id = session, .secret = "0123456789abcdef", .ttl = ttl}, now_) {
  core_.on_connected(now_);
}

VectorPlayer::Played VectorPlayer::play(const json& step) {
  if (step.contains("at")) now_ = Instant(milliseconds(step.at("at").get<int64_t>()));
  core_.tick(now_);
  for (int i = 0; step.contains("call") && i < step.value("times", 1); ++i) call(step, i == 0 ? "" : std::to_string(i));
  if (step.contains("answer")) answer(step.at("answer"), step.value("error", ""));
  if (step.contains("receive")) receive(step.at("receive"));
  if (step.value("link", "") == "up") core_.on_connected(now_);
  if (step.value("link", "") == "down") {
    core_.on_disconnected(now_);
    renewals_.clear();
  }

  Played played{.checks = json::object(), .requests = take_requests()};
  Texts sends;
  for (const v1::SessionRequest& request : played.requests) sends.push_back(describe_request(request));
  json& checks = played.checks;
  checks["sends"] = sends;
  checks["sends_count"] = sends.size();
  checks["told"] = take_told();
  checks["items"] = take_heard();
  checks["holds"] = held();
  checks["owns"] = owned();
  checks["state"] = to_string(core_.state());
  if (core_.safe_until() != Instant::min()) checks["safe_until"] = to_milliseconds(core_.safe_until() - Instant());
  checks["session_ids"] = session_ids_.size();
  checks["needs_server"] = core_.wants_stream();
  return played;
}

// ---- Actions ----

void VectorPlayer::call(const json& step, const std::string& suffix) {
  const std::string kind = step.at("call");
  if (kind == "close") return core_.close(now_);
  if (kind == "cancel") return core_.cancel(now_, calls_.at(step.at("of")).id);
  const OperationId id = start(kind, step.value("name", "") + suffix, step);
  labels_[id] = step.at("as").get<std::string>() + suffix;
  calls_[labels_[id]] = {.kind = kind, .id = id};
}

OperationId VectorPlayer::start(const std::string& kind, const std::string& name, const json& step) {
  if (kind == "acquire") {
    return core_.acquire(
        now_,
        {.names = {name}, .try_once = step.value("try", false), .timeout = milliseconds(step.value("wait_ms", 0))});
  }
  if (kind == "campaign") return core_.campaign(now_, name, "", 0);
  if (kind == "join") return core_.join(now_, name, step.at("member").get<std::string>(), "", false);
  if (kind == "release") return release(calls_.at(step.at("of")));
  if (step.contains("token"))
    return give_up(kind, {.source = name, .item = step.at("item"), .token = step.at("token")});
  v1::SessionRequest request;
  if (kind == "serve") {
    request.mutable_serve()->set_pool(name);
    request.mutable_serve()->set_worker(step.at("member").get<std::string>());
    request.mutable_serve()->set_capacity(kCapacity);
    return core_.serve(now_, request.serve());
  }
  if (kind == "consume") {
    request.mutable_consume()->add_queues(name);
    request.mutable_consume()->set_capacity(kCapacity);
  } else {
    ASSERT(kind == "enqueue");
    request.mutable_enqueue()->set_queue(name);
    request.mutable_enqueue()->set_task(step.value("item", ""));
  }
  return core_.submit_queue_request(now_, request);
}

OperationId VectorPlayer::give_up(const std::string& kind, const Return& what) {
  items_[what.source].begin_return(what.item, what.token);
  v1::SessionRequest request;
  const auto name_task = [&](auto& report) {
    report.set_queue(what.source);
    report.set_task(what.item);
    report.set_token(what.token);
  };
  if (kind == "done") name_task(*request.mutable_done());
  if (kind == "failed") name_task(*request.mutable_failed());
  const OperationId id = kind == "give_back" ? core_.give_back(now_, what.source, what.item, what.token)
                                             : core_.submit_queue_request(now_, request);
  returns_[id] = what;
  return id;
}

OperationId VectorPlayer::release(const Call& held) {
  const auto& [name, token] = held.claim;
  if (held.kind == "serve") return core_.stop_serving(now_, name, token);
  if (held.kind == "join") return core_.leave(now_, name, token);
  return held.kind == "campaign" ? core_.resign(now_, name, token) : core_.release(now_, name, token);
}

void VectorPlayer::answer(const std::string& request, const std::string& error) {
  if (request != "keep_alive") {
    ASSERT(request == "open" || request == "close");
    return receive({{request == "open" ? "opened" : "closed", json::object()}});
  }
  using enum client::SessionCore::KeepAliveResult;
  ASSERT(!renewals_.empty());
  const auto failure = error == "SESSION_EXPIRED" ? kGone : kFailed;
  core_.on_keep_alive_result(now_, renewals_.front(), error.empty() ? kRenewed : failure);
  renewals_.pop_front();
}

void VectorPlayer::receive(const json& message) {
  v1::SessionResponse response;
  ASSERT(google::protobuf::util::JsonStringToMessage(message.dump(), &response).ok());
  response.set_session(core_.id());
  core_.on_response(now_, response);
}

// ---- Checks ----

std::vector<v1::SessionRequest> VectorPlayer::take_requests() {
  std::vector<v1::SessionRequest> requests = core_.take_requests();
  for (const v1::SessionRequest& request : requests) session_ids_.insert(request.session());
  if (core_.keep_alive_at() <= now_) {
    core_.on_keep_alive_sent(now_);
    renewals_.push_back(now_);
    requests.emplace_back().mutable_keep_alive()->add_sessions(core_.id());
  }
  return requests;
}

VectorPlayer::Texts VectorPlayer::take_told() {
  Texts told;
  for (const client::SessionEvent& event : core_.take_events()) {
    if (const auto* ended = std::get_if<client::OperationEnded>(&event)) {
      const std::string& label = labels_.at(ended->operation);
      told.push_back(
          fmt::format("{} {}{}{}", label, to_string(ended->outcome), ended->reason.empty() ? "" : " ", ended->reason));
      calls_.at(label).has_ended = true;
      if (!ended->claims.empty()) calls_.at(label).claim = ended->claims.front();
      if (const auto found = returns_.find(ended->operation); found != returns_.end())
        items_[found->second.source].end_return(found->second.item, found->second.token);
    } else if (const auto* updated = std::get_if<client::ItemsUpdated>(&event)) {
      hear(updated->items.pool(), items_[updated->items.pool()].apply_update(updated->items));
    } else if (const auto* lost = std::get_if<client::ClaimLost>(&event)) {
      const std::string reason = lost->by != 0 ? "REPLACED" : v1::Lost::Reason_Name(lost->reason);
      told.push_back(fmt::format("{} revoked {}", label_of(lost->name, lost->token), reason));
    } else if (const auto* wanted = std::get_if<client::ReleaseWanted>(&event)) {
      told.push_back(label_of(wanted->name, wanted->token) + " wanted");
    }
  }
  std::ranges::sort(told);
  return told;
}

void VectorPlayer::hear(const std::string& source, const std::vector<OwnedItems::Change>& changes) {
  using enum OwnedItems::Change::Kind;
  static const std::map<OwnedItems::Change::Kind, std::string> kWords = {
      {kAssigned, "assigned"}, {kRecalled, "wanted"}, {kLost, "lost"}};
  for (const auto& [kind, item] : changes)
    heard_.push_back(fmt::format("{}/{} {} {}", source, item.name, item.token, kWords.at(kind)));
}

VectorPlayer::Texts VectorPlayer::take_heard() {
  if (core_.state() == SessionState::kExpired || core_.state() == SessionState::kClosed) {
    for (auto& [source, items] : items_) hear(source, items.lose_all());
  }
  std::ranges::sort(heard_);
  return std::exchange(heard_, {});
}

std::string VectorPlayer::label_of(const std::string& name, int64_t token) const {
  for (const auto& [label, made] : calls_) {
    if (made.claim.name == name && made.claim.token == token) return label;
  }
  return "an unknown claim";
}

VectorPlayer::Texts VectorPlayer::held() const {
  Texts held;
  for (const auto& [label, made] : calls_) {
    const auto& [name, token] = made.claim;
    if (core_.is_safe(now_) && core_.holds(name, token)) held.push_back(fmt::format("{} {}", label, token));
  }
  return held;
}

VectorPlayer::Texts VectorPlayer::owned() const {
  Texts owned;
  for (const auto& [source, items] : items_) {
    for (const auto& [name, item] : items.owned()) {
      if (core_.is_safe(now_)) owned.push_back(fmt::format("{}/{} {}", source, name, item.token));
    }
  }
  std::ranges::sort(owned);
  return owned;
}

}  // namespace conclave::sim
