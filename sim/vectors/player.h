// VectorPlayer performs the steps of a conformance vector (clients/conformance/README.md) on the C++ session core, and
// tells what the core did. Tests compare that with a vector, and the simulator writes it down as a new one.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <set>
#include <string>
#include <vector>

#include <nlohmann/json.hpp>

#include "client/core/owned_items.h"
#include "client/core/session_core.h"

namespace conclave::sim {

class VectorPlayer {
 public:
  struct Call {
    std::string kind;
    client::OperationId id = 0;
    bool has_ended = false;
    client::HeldClaim claim;
  };
  struct Played {
    nlohmann::json checks;  // every check of a step, with the value that it has now
    std::vector<v1::SessionRequest> requests;
  };

  VectorPlayer(int64_t session, Duration ttl);
  // Ignores the step's own checks.
  [[nodiscard]] Played play(const nlohmann::json& step);

  [[nodiscard]] const client::SessionCore& core() const { return core_; }
  [[nodiscard]] const std::map<std::string, Call>& calls() const { return calls_; }                // by label
  [[nodiscard]] const std::map<std::string, client::OwnedItems>& items() const { return items_; }  // by pool or queue

 private:
  struct Return {
    std::string source;
    std::string item;
    int64_t token = 0;
  };
  using Texts = std::vector<std::string>;

  void call(const nlohmann::json& step, const std::string& suffix);
  [[nodiscard]] client::OperationId start(const std::string& kind, const std::string& name, const nlohmann::json& step);
  [[nodiscard]] client::OperationId give_up(const std::string& kind, const Return& what);
  [[nodiscard]] client::OperationId release(const Call& held);
  void answer(const std::string& request, const std::string& error);
  void receive(const nlohmann::json& message);

  [[nodiscard]] std::vector<v1::SessionRequest> take_requests();
  [[nodiscard]] Texts take_told();
  void hear(const std::string& source, const std::vector<client::OwnedItems::Change>& changes);
  [[nodiscard]] Texts take_heard();
  [[nodiscard]] std::string label_of(const std::string& name, int64_t token) const;
  [[nodiscard]] Texts held() const;
  [[nodiscard]] Texts owned() const;

  Instant now_{};
  client::SessionCore core_;
  std::deque<Instant> renewals_;  // when each unanswered keep-alive was sent
  std::map<std::string, Call> calls_;
  std::map<client::OperationId, std::string> labels_;
  std::set<int64_t> session_ids_;
  std::map<std::string, client::OwnedItems> items_;
  std::map<client::OperationId, Return> returns_;
  Texts heard_;
};

}  // namespace conclave::sim
