#include "node/membership/permits.h"

namespace conclave::node {

BootNumber Permits::boot_of(NodeId member) const {
  if (member == raft_.options().self) return raft_.options().boot;
  const raft::Peer* const peer = raft_.peer(member);
  return peer == nullptr ? BootNumber() : peer->boot;
}

// ---- Granting ----

TlsCheck Permits::tls_check_since(NodeId member, const QuorumProbe& probe) const {
  const RestartExchange::Report* const report = restarts_.report_of(member, boot_of(member));
  return report != nullptr && report->tls_asked_at >= probe.written_at ? report->tls : TlsCheck::kNotAsked;
}

QuorumVerdict Permits::check_restartable(Instant now, NodeId member, const QuorumProbe& probe) {
  const auto refuse = [member](BlockerKind kind) {
    return QuorumVerdict{.refusal = ChangeRefusal::kTooFewActiveVoters, .blockers = {{.member = member, .kind = kind}}};
  };
  if (tls_check_since(member, probe) == TlsCheck::kNotAsked) restarts_.ask_for_tls_check(now, member, probe.written_at);
  const TlsCheck tls = tls_check_since(member, probe);
  if (tls == TlsCheck::kUnusable) return refuse(BlockerKind::kTlsFilesUnusable);
  if (tls == TlsCheck::kUsable || rule_.is_silent(now, member, probe)) return {};
  if (!rule_.is_overdue(now, probe)) return {.is_pending = true};
  // A server whose disk hangs is of no use as it is, and a reboot may be its repair.
  if (rule_.has_stored(member, probe)) return refuse(BlockerKind::kTlsFilesUnread);
  return {};
}

StopPermit Permits::grant(const MemberChange& request, const QuorumProbe& probe) {
  StopPermit permit{.member = request.id, .granted_at = raft_.log().last_index().next(), .duration = request.duration};
  // A silent member may have restarted unnoticed, so the boot that is known need not be the one that will stop.
  if (tls_check_since(request.id, probe) != TlsCheck::kNotAsked || rule_.has_stored(request.id, probe))
    permit.boot = boot_of(request.id);
  return permit;
}

// ---- Ending ----

void Permits::note_new_permits(Instant now, const UpkeepRecord& record) {
  std::erase_if(first_seen_, [&record](const auto& each) { return record.permit_of(each.first) == nullptr; });
  for (const StopPermit& permit : record.permits) {
    FirstSeen& first_seen = first_seen_[permit.member];
    if (first_seen.granted_at != permit.granted_at)
      first_seen = {.granted_at = permit.granted_at, .at = now, .boot = boot_of(permit.member)};
  }
}

bool Permits::follow(Instant now, StopPermit& permit) {
  const NodeId member = permit.member;
  if (!raft_.membership().contains(member)) return false;
  const bool names_boot = permit.boot != BootNumber();
  if (!names_boot && health_.responds(now, member)) restarts_.ask_for_uptime(now, member);
  const Duration timeout = raft_.options().election_timeout;
  const std::optional<Duration> up_for = health_.up_for(now, member);
  if (up_for < kRestartedTimeouts * timeout) return true;
  const BootNumber boot = boot_of(member);
  if (names_boot) return boot == permit.boot;

  // The boot is compared too, because the clock of a paused machine may have stood still.
  const FirstSeen& first_seen = first_seen_.at(member);
  const RestartExchange::Report* const report = restarts_.report_of(member, boot);
  if (report != nullptr && report->started_after > first_seen.at && boot != first_seen.boot) return false;
  // This boot may be older than the permit. Naming it lets any later leader recognize the restart.
  if (report != nullptr) permit.boot = boot;
  return true;
}

}  // namespace conclave::node
