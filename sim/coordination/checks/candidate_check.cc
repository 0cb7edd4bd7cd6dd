#include "sim/coordination/checks/candidate_check.h"

#include <fmt/format.h>

#include <optional>

#include "coordination/common/claim_record.h"
#include "coordination/common/recipe.h"
#include "sim/coordination/checks/claim_history.h"

namespace conclave::sim {
namespace {

// If the command elects this session, returns the revision at which it read the claims. Returns nullopt otherwise, or
// if it only queues the session behind other claims.
std::optional<int64_t> election_read_revision(const NodeCheck::AppliedCommand& command, const std::string& name,
                                              int64_t session) {
  keyspace::InternalCommand body;
  if (command.header.kind != keyspace::CommandKind::kInternal ||
      keyspace::decode(command.body, body) != keyspace::ErrorId::kNone) {
    return std::nullopt;
  }
  const std::string key = ClaimHistory::key_of(name, session);
  const std::string prefix = coordination::claim_prefix(name);
  bool puts = false;
  for (const keyspace::InternalOperation& operation : body.operations) {
    puts = puts || (operation.kind == keyspace::InternalOperation::Kind::kPut && operation.key == key);
  }
  std::optional<int64_t> read_revision;
  for (const keyspace::Guard& guard : body.guards) {
    const bool is_of_line = guard.kind == keyspace::Guard::Kind::kCompare && guard.compare.key == prefix &&
                            guard.compare.result == keyspace::CompareResult::kLess;
    if (is_of_line) read_revision = guard.compare.expected_number() - 1;
    if (guard.kind == keyspace::Guard::Kind::kNoNewerClaim && guard.key == prefix) read_revision = guard.number;
  }
  return puts ? read_revision : std::nullopt;
}

}  // namespace

void CandidateCheck::on_command(const NodeCheck::AppliedCommand& command, int64_t revision, bool is_transfer) {
  ++command_count_;
  for (const NodeCheck::RecordChange& change : command.records) {
    std::string name;
    SessionId id;
    if (!coordination::decode_candidate_key(change.key, name, id)) continue;
    const auto session = static_cast<int64_t>(id.value());
    coordination::CandidateRecord record;
    if (!change.is_put) {
      const std::optional<int64_t> read_revision = election_read_revision(command, name, session);
      if (read_revision && !is_transfer) check_elected(name, session, *read_revision);
      const auto was = candidates_[name].extract(session);
      if (!was.empty()) former_candidates_[{name, session}] = was.mapped();
    } else if (coordination::decode(change.value, record)) {
      // An election that read this same revision may miss the candidate, because a campaign does not advance the
      // revision.
      Candidate candidate{.priority = record.priority, .campaign_index = command_count_, .revision = revision};
      if (record.campaign_index != LogIndex()) {
        // A queued claim became a candidacy again, and must keep its original age and priority.
        const Candidate& was = former_candidates_[{name, session}];
        ++restored_candidacy_count_;
        candidate.campaign_index = was.campaign_index;
        if (was.priority != record.priority) {
          check_.report_violation(
              fmt::format("candidate {:x} of {} was restored with priority {}, but originally had {}", session, name,
                          record.priority, was.priority));
        }
      }
      candidates_[name][session] = candidate;
    } else {
      check_.report_violation(fmt::format("the record of candidate {:x} of {} cannot be read", session, name));
    }
  }
}

void CandidateCheck::check_elected(const std::string& name, int64_t session, int64_t read_revision) {
  ++election_count_;
  const std::map<int64_t, Candidate>& all = candidates_[name];
  const auto elected = all.find(session);
  if (elected == all.end()) {
    check_.report_violation(fmt::format("session {:x} was elected for {} without being a candidate", session, name));
    return;
  }
  const Candidate& best = elected->second;
  for (const auto& [other, candidate] : all) {
    if (other == session || candidate.revision >= read_revision) continue;
    const bool is_better = candidate.priority != best.priority ? candidate.priority > best.priority
                                                               : candidate.campaign_index < best.campaign_index;
    if (!is_better) {
      ++passed_over_count_;
      continue;
    }
    check_.report_violation(
        fmt::format("session {:x} with priority {} was elected for {}, and session {:x} with {} was a "
                    "candidate {}",
                    session, best.priority, name, other, candidate.priority,
                    candidate.campaign_index < best.campaign_index ? "before it" : "too"));
  }
}

}  // namespace conclave::sim
