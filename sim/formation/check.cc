#include "sim/formation/check.h"

#include <iterator>

#include <fmt/format.h>

namespace conclave::sim {

uint64_t FormationCheck::point_after(uint64_t parent, uint64_t step) {
  const auto [child, is_new] = children_.try_emplace({parent, step}, points_.size());
  if (is_new) {
    const Point before = points_[parent];
    points_.push_back({.parent = parent, .depth = before.depth + 1, .root = parent == 0 ? child->second : before.root});
  }
  return child->second;
}

HistoryState FormationCheck::apply(const HistoryState& state, uint64_t command) {
  const HistoryState next{.revision = state.revision + 1, .point = point_after(state.point, command)};
  const auto [token, is_new] = tokens_.try_emplace({points_[next.point].root, next.revision}, command);
  if (!is_new && token->second != command) violate(fmt::format("token {} was given twice", next.revision));
  return next;
}

HistoryState FormationCheck::continue_at(const HistoryState& state, int64_t revision) {
  // The top bit keeps this step apart from every command.
  return {.revision = revision, .point = point_after(state.point, static_cast<uint64_t>(revision) | uint64_t{1} << 63)};
}

int64_t FormationCheck::highest_token(const HistoryState& state) const {
  const uint64_t root = points_[state.point].root;
  const auto after = tokens_.lower_bound({root + 1, 0});
  return after == tokens_.begin() || std::prev(after)->first.first != root ? 0 : std::prev(after)->first.second;
}

void FormationCheck::on_message(const HistoryState& sender, const HistoryState& receiver) {
  auto [shorter, longer] = std::pair(sender.point, receiver.point);
  if (points_[shorter].depth > points_[longer].depth) std::swap(shorter, longer);
  while (points_[longer].depth > points_[shorter].depth) longer = points_[longer].parent;
  if (shorter == longer) return;
  violate(fmt::format("a replica at revision {} got a message from another history, at revision {}", receiver.revision,
                      sender.revision));
}

void FormationCheck::on_generation_begun(uint64_t generation, NodeId founder, int64_t revision, int64_t highest_token) {
  if (revision <= highest_token) {
    violate(fmt::format("a restored cluster continues at {}, but token {} was given", revision, highest_token));
  }
  if (!founders_.emplace(generation, founder).second) {
    violate(fmt::format("server {:x} began generation {:x} twice, and so may have forgotten votes", founder.value(),
                        generation));
  }
}

void FormationCheck::violate(std::string text) {
  if (violation_.empty()) violation_ = std::move(text);
}

}  // namespace conclave::sim
