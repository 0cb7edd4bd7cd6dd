#include "sim/formation/scenario.h"

#include <algorithm>

#include "raft/describe.h"

namespace conclave::sim {

FormationScenario::FormationScenario(uint64_t seed) : world_(seed) {
  shared_.has_sudden_deaths = false;
  shared_.records_removals = shared_.random.coin();
}

bool FormationScenario::is_whole(size_t members) {
  if (world_.leader() == nullptr) return false;
  const raft::Raft& raft = *world_.leader()->raft();
  const Membership& membership = raft.membership();
  if (membership.members().size() != members || membership.is_joint() || raft.commit() != raft.log().last_index())
    return false;
  return std::ranges::all_of(raft.peers(), [&](const raft::Peer& peer) {
    const bool has_its_role =
        membership.is_voter(peer.id, peer.incarnation) || membership.has_role(peer.id, MemberRole::kLearner);
    return !membership.contains(peer.id) ||
           (has_its_role && peer.identity_proven && !peer.link_broken && peer.match == raft.commit());
  });
}

bool FormationScenario::wait_until(std::string_view what, const std::function<bool()>& condition) {
  if (has_failed()) return false;
  for (int second = 0; second < 60 && shared_.check.violation().empty(); ++second) {
    world_.run_for(std::chrono::seconds(1));
    if (condition()) return true;
  }
  stall_ = fmt::format("not within a minute: {}", what);
  for (size_t machine = 0; machine < shared_.machines; ++machine) {
    const FormationProcess* const process = world_.machine(machine).process.get();
    const raft::Raft* const raft = process == nullptr ? nullptr : process->raft();
    stall_ +=
        fmt::format("; {}: {}", machine_name(machine), raft == nullptr ? "no replica" : raft::describe(raft->status()));
  }
  return false;
}

void FormationScenario::init(size_t machine) {
  world_.machine(machine).process->formation().init(shared_.now, kNever, [](const server::Bootstrap::Outcome&) {});
}

RunResult FormationScenario::result() {
  RunResult result{
      .message = shared_.check.violation(), .simulated_time = shared_.now - began_, .counts = shared_.counts};
  if (!result.message.empty()) {
    result.verdict = Verdict::kSafety;
  } else if (!stall_.empty()) {
    result.verdict = Verdict::kLiveness;
    result.message = stall_;
  }
  result.operations_attempted = result.operations_acknowledged = shared_.check.tokens_given();
  result.digest = shared_.random.next() ^ shared_.check.tokens_given();
  return result;
}

}  // namespace conclave::sim
