// Runs the conformance vectors (clients/conformance/README.md) on the C++ session core, which is their referee.
#include <algorithm>
#include <deque>
#include <filesystem>
#include <fstream>
#include <map>
#include <set>
#include <sstream>
#include <utility>

#include <fmt/format.h>
#include <google/protobuf/struct.pb.h>
#include <google/protobuf/util/json_util.h>
#include <gtest/gtest.h>

#include "client/core/owned_items.h"
#include "client/core/session_core.h"

namespace conclave::client {
namespace {

using google::protobuf::Value;
using Fields = google::protobuf::Map<std::string, Value>;
using Texts = std::vector<std::string>;

// Returns an empty value for a missing field.
const Value& field(const Fields& fields, const std::string& name) {
  const auto found = fields.find(name);
  return found == fields.end() ? Value::default_instance() : found->second;
}

Duration duration_of(const Value& milliseconds) {
  return std::chrono::milliseconds(static_cast<int64_t>(milliseconds.number_value()));
}

Texts texts_of(const Value& list) {
  Texts texts;
  for (const Value& each : list.list_value().values()) texts.push_back(each.string_value());
  return texts;
}

class Player {
 public:
  explicit Player(Duration ttl) : core_({.id = 1, .secret = "0123456789abcdef", .ttl = ttl}, now_) {
    core_.on_connected(now_);
  }

  void play(const Fields& step) {
    if (step.contains("at")) now_ = Instant(duration_of(step.at("at")));
    core_.tick(now_);
    if (step.contains("call")) {
      call(step, "");
      for (int i = 1; i < field(step, "times").number_value(); ++i) call(step, std::to_string(i));
    }
    if (step.contains("answer")) answer(step.at("answer").string_value(), field(step, "error").string_value());
    if (step.contains("receive")) receive(step.at("receive"));
    if (field(step, "link").string_value() == "up") core_.on_connected(now_);
    if (field(step, "link").string_value() == "down") {
      core_.on_disconnected(now_);
      renewals_.clear();
    }
    check(step);
  }

 private:
  struct Call {
    std::string kind;
    OperationId id = 0;
    HeldClaim claim;
  };
  struct Return {
    std::string source;
    std::string item;
    int64_t token = 0;
  };

  void call(const Fields& step, const std::string& suffix) {
    const std::string& kind = step.at("call").string_value();
    const std::string name = field(step, "name").string_value() + suffix;
    const std::string of = field(step, "of").string_value();
    OperationId id = 0;
    if (kind == "acquire") {
      id = core_.acquire(now_, {.names = {name},
                                .try_once = field(step, "try").bool_value(),
                                .timeout = duration_of(field(step, "wait_ms"))});
    } else if (kind == "campaign") {
      id = core_.campaign(now_, name, "", 0);
    } else if (kind == "join") {
      id = core_.join(now_, name, step.at("member").string_value(), "", false);
    } else if (kind == "serve") {
      v1::Serve serve;
      serve.set_pool(name);
      serve.set_worker(step.at("member").string_value());
      id = core_.serve(now_, serve);
    } else if (step.contains("token")) {
      id = give_up(kind, {name, step.at("item").string_value(), static_cast<int64_t>(step.at("token").number_value())});
    } else if (kind == "consume" || kind == "enqueue") {
      id = submit(kind);
    } else if (kind == "release") {
      id = release(calls_.at(of));
    } else if (kind == "cancel") {
      return core_.cancel(now_, calls_.at(of).id);
    } else {
      ASSERT_EQ(kind, "close");
      return core_.close(now_);
    }
    labels_[id] = step.at("as").string_value() + suffix;
    calls_[labels_[id]] = {.kind = kind, .id = id};
  }

  OperationId submit(const std::string& kind) {
    v1::SessionRequest request;
    v1::SessionRequest::GetReflection()->MutableMessage(&request,
                                                        v1::SessionRequest::descriptor()->FindFieldByName(kind));
    return core_.submit_queue_request(now_, request);
  }

  OperationId give_up(const std::string& kind, const Return& what) {
    owned_[what.source].begin_return(what.item, what.token);
    const OperationId id =
        kind == "give_back" ? core_.give_back(now_, what.source, what.item, what.token) : submit(kind);
    returns_[id] = what;
    return id;
  }

  OperationId release(const Call& held) {
    const auto& [name, token] = held.claim;
    if (held.kind == "serve") return core_.stop_serving(now_, name, token);
    if (held.kind == "join") return core_.leave(now_, name, token);
    return held.kind == "campaign" ? core_.resign(now_, name, token) : core_.release(now_, name, token);
  }

  void answer(const std::string& request, const std::string& error) {
    using enum SessionCore::KeepAliveResult;
    if (request == "keep_alive") {
      ASSERT_FALSE(renewals_.empty());
      const auto failure = error == "SESSION_EXPIRED" ? kGone : kFailed;
      core_.on_keep_alive_result(now_, renewals_.front(), error.empty() ? kRenewed : failure);
      renewals_.pop_front();
      return;
    }
    v1::SessionResponse response;
    response.set_session(core_.id());
    if (request == "open") {
      response.mutable_opened();
    } else {
      ASSERT_EQ(request, "close");
      response.mutable_closed();
    }
    core_.on_response(now_, response);
  }

  void receive(const Value& message) {
    std::string json;
    v1::SessionResponse response;
    ASSERT_TRUE(google::protobuf::util::MessageToJsonString(message, &json).ok());
    ASSERT_TRUE(google::protobuf::util::JsonStringToMessage(json, &response).ok()) << json;
    response.set_session(core_.id());
    core_.on_response(now_, response);
  }

  Texts take_sent() {
    Texts sent;
    for (const v1::SessionRequest& request : core_.take_requests()) {
      const std::string& kind = v1::SessionRequest::descriptor()->FindFieldByNumber(request.what_case())->name();
      const uint64_t number = request.has_attach() ? request.attach().incarnation() : request.sequence();
      sent.push_back(number == 0 ? kind : fmt::format("{} {}", kind, number));
      session_ids_.insert(request.session());
    }
    if (core_.keep_alive_at() <= now_) {
      core_.on_keep_alive_sent(now_);
      renewals_.push_back(now_);
      sent.emplace_back("keep_alive");
    }
    return sent;
  }

  Texts take_told() {
    Texts told;
    for (const SessionEvent& event : core_.take_events()) {
      if (const auto* ended = std::get_if<OperationEnded>(&event)) {
        const std::string& label = labels_.at(ended->operation);
        told.push_back(fmt::format("{} {}{}{}", label, to_string(ended->outcome), ended->reason.empty() ? "" : " ",
                                   ended->reason));
        if (!ended->claims.empty()) calls_.at(label).claim = ended->claims.front();
        if (const auto found = returns_.find(ended->operation); found != returns_.end())
          owned_[found->second.source].end_return(found->second.item, found->second.token);
      } else if (const auto* updated = std::get_if<ItemsUpdated>(&event)) {
        hear(updated->items.pool(), owned_[updated->items.pool()].apply_update(updated->items));
      } else if (const auto* lost = std::get_if<ClaimLost>(&event)) {
        const std::string reason = lost->by != 0 ? "REPLACED" : v1::Lost::Reason_Name(lost->reason);
        told.push_back(fmt::format("{} revoked {}", label_of(lost->name, lost->token), reason));
      } else if (const auto* wanted = std::get_if<ReleaseWanted>(&event)) {
        told.push_back(label_of(wanted->name, wanted->token) + " wanted");
      }
    }
    return told;
  }

  void hear(const std::string& source, const std::vector<OwnedItems::Change>& changes) {
    using enum OwnedItems::Change::Kind;
    static const std::map<OwnedItems::Change::Kind, std::string> kWords = {
        {kAssigned, "assigned"}, {kRecalled, "wanted"}, {kLost, "lost"}};
    for (const auto& [kind, item] : changes)
      heard_.push_back(fmt::format("{}/{} {} {}", source, item.name, item.token, kWords.at(kind)));
  }

  Texts take_heard() {
    if (core_.state() == SessionState::kExpired) {
      for (auto& [source, items] : owned_) hear(source, items.lose_all());
    }
    std::ranges::sort(heard_);
    return std::exchange(heard_, {});
  }

  [[nodiscard]] Texts owned() const {
    Texts owned;
    for (const auto& [source, items] : owned_) {
      for (const auto& [name, item] : items.owned()) {
        if (core_.is_safe(now_)) owned.push_back(fmt::format("{}/{} {}", source, name, item.token));
      }
    }
    return owned;
  }

  [[nodiscard]] std::string label_of(const std::string& name, int64_t token) const {
    for (const auto& [label, made] : calls_) {
      if (made.claim.name == name && made.claim.token == token) return label;
    }
    return "an unknown claim";
  }

  [[nodiscard]] Texts held() const {
    Texts held;
    for (const auto& [label, made] : calls_) {
      const auto& [name, token] = made.claim;
      if (core_.is_safe(now_) && core_.holds(name, token)) held.push_back(fmt::format("{} {}", label, token));
    }
    return held;
  }

  void check(const Fields& step) {
    static const std::set<std::string> kInputs = {"at",     "call",    "as",      "of",    "name",
                                                  "member", "try",     "wait_ms", "times", "answer",
                                                  "error",  "receive", "link",    "item",  "token"};
    const Texts sent = take_sent();
    EXPECT_EQ(take_told(), texts_of(field(step, "told")));
    EXPECT_EQ(take_heard(), texts_of(field(step, "items")));
    for (const auto& [name, expected] : step) {
      if (name == "sends") {
        EXPECT_EQ(sent, texts_of(expected));
      } else if (name == "sends_count") {
        EXPECT_EQ(sent.size(), static_cast<size_t>(expected.number_value()));
      } else if (name == "state") {
        EXPECT_EQ(to_string(core_.state()), expected.string_value());
      } else if (name == "safe_until") {
        EXPECT_EQ(core_.safe_until(), Instant(duration_of(expected)));
      } else if (name == "holds") {
        EXPECT_EQ(held(), texts_of(expected));
      } else if (name == "owns") {
        EXPECT_EQ(owned(), texts_of(expected));
      } else if (name == "session_ids") {
        EXPECT_EQ(session_ids_.size(), static_cast<size_t>(expected.number_value()));
      } else if (name == "needs_server") {
        EXPECT_EQ(core_.wants_stream(), expected.bool_value());
      } else {
        EXPECT_TRUE(name == "told" || name == "items" || kInputs.contains(name)) << "unknown field " << name;
      }
    }
  }

  Instant now_{};
  SessionCore core_;
  std::deque<Instant> renewals_;  // when each unanswered keep-alive was sent
  std::map<std::string, Call> calls_;
  std::map<OperationId, std::string> labels_;
  std::set<int64_t> session_ids_;
  std::map<std::string, OwnedItems> owned_;  // by pool or queue
  std::map<OperationId, Return> returns_;
  Texts heard_;
};

TEST(SessionVectors, AllPass) {
  size_t vectors = 0;
  for (const auto& file : std::filesystem::directory_iterator("../clients/conformance")) {
    if (file.path().extension() != ".json") continue;
    std::stringstream json;
    json << std::ifstream(file.path()).rdbuf();
    Value list;
    ASSERT_TRUE(google::protobuf::util::JsonStringToMessage(json.str(), &list).ok()) << file.path();
    for (const Value& each : list.list_value().values()) {
      const Fields& vector = each.struct_value().fields();
      Player player(duration_of(vector.at("ttl_ms")));
      int number = 0;
      for (const Value& step : vector.at("steps").list_value().values()) {
        SCOPED_TRACE(fmt::format("{}, step {}", vector.at("name").string_value(), ++number));
        player.play(step.struct_value().fields());
      }
      ++vectors;
    }
  }
  EXPECT_GE(vectors, 30U);
}

}  // namespace
}  // namespace conclave::client
