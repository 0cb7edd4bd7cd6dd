#include "sim/coordination/checks/service_time.h"

#include <algorithm>

namespace conclave::sim {
namespace {

// A prompt leader applies each entry within this many samples.
constexpr size_t kSamplesToCommitMax = 3;
constexpr Duration kPromptnessNeeded = std::chrono::milliseconds(500);
constexpr Duration kLatenessPerTerm = std::chrono::seconds(1);

}  // namespace

void ServiceTime::add_sample(Instant now, const std::optional<Leader>& leader) {
  if (!leader || (!recent_samples_.empty() && recent_samples_.back().term != leader->term)) recent_samples_.clear();
  const bool is_prompt = recent_samples_.size() == kSamplesToCommitMax && leader &&
                         leader->applied >= recent_samples_.front().last &&
                         leader->failed_writes == recent_samples_.front().failed_writes;
  if (leader) recent_samples_.push_back(*leader);
  if (recent_samples_.size() > kSamplesToCommitMax) recent_samples_.pop_front();
  prompt_since_ = is_prompt ? std::min(prompt_since_, now) : kNever;
  if (!is_prompt || now < prompt_since_ + kPromptnessNeeded) return;
  if (terms_.empty() || terms_.back().term != leader->term) {
    terms_.push_back({.term = leader->term, .from = prompt_since_});
  } else if (terms_.back().to < prompt_since_) {
    stalls_.push_back({.term = leader->term, .from = terms_.back().to, .to = prompt_since_});
  }
  terms_.back().to = now;
}

bool ServiceTime::is_overdue(Instant began, Duration delay) const {
  Duration served{};
  for (const Span& span : terms_)
    served += std::max<Duration>(Duration(), span.to - std::max(span.from, began) - kLatenessPerTerm);
  return served > delay + delay * 21 / 1000;
}

Duration ServiceTime::stalled_since(Instant began) const {
  Duration stalled{};
  for (const Span& stall : stalls_) stalled += std::max<Duration>(Duration(), stall.to - std::max(stall.from, began));
  return stalled;
}

}  // namespace conclave::sim
