// Beliefs: who counts on which item of a pool, or task of a queue, at this moment, under which token and by its own
// clock.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "base/types.h"

namespace conclave::sim {

class Beliefs {
 public:
  using Name = std::pair<std::string, std::string>;  // of a pool or queue, and of an item or task
  class Mind {
   public:
    virtual ~Mind() = default;
    [[nodiscard]] virtual bool is_safe() const = 0;
  };
  struct Rival {
    int64_t session = 0;
    int64_t token = 0;
  };

  // `mind` outlives this, or end().
  void begin(const Name& name, int64_t token, int64_t session, const Mind& mind) {
    beliefs_[name][token] = {.session = session, .mind = &mind};
  }
  void end(const Name& name, int64_t token) { beliefs_[name].erase(token); }
  // A session that counts on it under another token, above `since`, and was not ended by decision.
  [[nodiscard]] std::optional<Rival> rival_of(const Name& name, int64_t token, const std::set<LeaseId>& decided,
                                              int64_t since = 0) const {
    const auto found = beliefs_.find(name);
    if (found == beliefs_.end()) return std::nullopt;
    for (const auto& [other, belief] : found->second) {
      if (other == token || other < since || !belief.mind->is_safe() || decided.contains(LeaseId(belief.session)))
        continue;
      return Rival{.session = belief.session, .token = other};
    }
    return std::nullopt;
  }

 private:
  struct Belief {
    int64_t session = 0;
    const Mind* mind = nullptr;
  };
  std::map<Name, std::map<int64_t, Belief>> beliefs_;  // by token
};

}  // namespace conclave::sim
