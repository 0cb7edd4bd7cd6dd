#include "server/monitoring/findings.h"

#include <algorithm>
#include <cstdlib>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "node/membership/spare_zones.h"
#include "server/monitoring/directory_findings.h"
#include "server/monitoring/reported_status.h"
#include "server/monitoring/zones.h"

namespace conclave::server {
namespace {

constexpr std::string_view kCritical = "critical";
constexpr std::string_view kWarning = "warning";
constexpr std::string_view kNote = "note";

constexpr uint32_t kDefaultElectionTimeoutMs = 1000;
// Busy machines pause a process for tens of milliseconds, which no measurement of a quiet moment shows.
constexpr uint64_t kRecommendedTimeoutMsMin = 200;
constexpr uint64_t kRecommendedTimeoutMsMax = 10'000;
constexpr uint64_t kNearlyFullPercent = 90;

// Formats a duration in the largest unit that suits it.
std::string format_period(int64_t seconds) {
  if (seconds >= 2 * 86'400) return fmt::format("{} days", seconds / 86'400);
  if (seconds >= 2 * 3'600) return fmt::format("{} hours", seconds / 3'600);
  if (seconds >= 120) return fmt::format("{} minutes", seconds / 60);
  return fmt::format("{} s", seconds);
}

// Quotes the text, unless a shell takes it as it is.
std::string shell_word(std::string_view text) {
  constexpr std::string_view kPlain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.,:/";
  if (text.find_first_not_of(kPlain) == std::string_view::npos) return std::string(text);
  std::string quoted = "'";
  for (const char each : text) quoted += each == '\'' ? std::string("'\\''") : std::string(1, each);
  return quoted + "'";
}

// Returns the first client address of each server that has published one, as a value of --endpoints.
std::string endpoints_of(const std::vector<const v1::ServerStatus*>& servers) {
  std::vector<std::string> urls;
  for (const v1::ServerStatus* server : servers) {
    if (!server->client_urls().empty()) urls.push_back(server->client_urls(0));
  }
  return urls.empty() ? "ENDPOINTS" : shell_word(fmt::format("{}", fmt::join(urls, ",")));
}

// The names of the files tell which of them `conclave cert` has made, and for which port.
std::string certificate_remedy(const std::string& server, const std::string& file) {
  const std::string name = file.substr(file.rfind('/') + 1);
  const bool is_for_peers = name == fmt::format("peer-{}.pem", server);
  if (is_for_peers || name == fmt::format("server-{}.pem", server)) {
    return fmt::format(
        "Issue a new one: `conclave cert issue {} {} --dir CA_DIRECTORY --force`. Put it and its key in place of the "
        "old ones.",
        shell_word(server), is_for_peers ? "--peer" : "--host HOSTS");
  }
  return "Get a new one from whoever issued it, and replace the file. Every server and client must trust a new CA "
         "before any uses a certificate from it. If the file has several CAs, this is about the first to expire, and "
         "if nothing uses that one any more, just remove it; `openssl storeutl -noout -text FILE` lists them.";
}

// An election and the clients' return to the new leader take about six writes or round trips, after up to two seconds
// in which the loss goes unnoticed. A holder outlasts a little under half of its TTL without a renewal.
int64_t ttl_seconds_to_survive_election(Duration step) {
  return std::chrono::ceil<std::chrono::seconds>((6 * step + std::chrono::seconds(2)) * 15 / 7).count();
}

bool is_up(const v1::ServerStatus& server) {
  return !server.is_down();
}

class Diagnosis {
 public:
  Diagnosis(const DiagnosisInputs& inputs, v1::StatusResponse& view) : inputs_(inputs), view_(view) {}

  void run() {
    if (inputs_.waits_for != StartupWait::kNothing) check_startup();
    if (inputs_.waits_for == StartupWait::kNothing || inputs_.waits_for == StartupWait::kSecondCluster) check_quorum();
    for (const v1::ServerStatus& server : view_.servers()) {
      if (server.is_down()) report_down_server(server);
      if (is_reporting(server) && !has_unusable_directory(server) && server.entries_behind() >= kFarBehindEntries) {
        add_finding(kWarning, "behind",
                    fmt::format("{} is {} entries behind the leader", server.name(), server.entries_behind()),
                    "It catches up automatically. If the number does not fall, its disk is slow or full.");
      }
      check_server_health(server);
      check_round_trip(server);
      check_backups(server);
    }
    check_ports();
    check_logins();
    check_workload_cas();
    check_client_certificates();
    check_full_disks();
    check_links();
    check_permits();
    check_spares();
    check_zones_of_spares();
    check_zones();
    check_election_timeout();
    check_corruption();
    check_quota();
    check_import();
    check_memory();
    check_wall_clocks();
    check_builds();
    check_time_zone_rules();
    if (inputs_.pinned_feature_level) {
      add_finding(kNote, "feature_level_held",
                  fmt::format("the feature level is held at {}, so a rollback to the previous build is possible",
                              *inputs_.pinned_feature_level),
                  "Once a rollback is no longer needed: `conclave setting feature-level raise`.");
    }
    for (const std::string_view severity : {kCritical, kWarning, kNote}) {
      for (const v1::Finding& finding : findings_) {
        if (finding.severity() == severity) *view_.add_findings() = finding;
      }
    }
  }

 private:
  void add_finding(std::string_view severity, std::string_view name, std::string text, std::string_view what_to_do) {
    v1::Finding& finding = findings_.emplace_back();
    finding.set_severity(std::string(severity));
    finding.set_name(std::string(name));
    finding.set_text(std::move(text));
    finding.set_what_to_do(std::string(what_to_do));
  }

  void check_startup() {
    // check_server_health() reports this one, with the file.
    if (inputs_.waits_for == StartupWait::kReadableData) return;
    Advice advice = advice_for(inputs_.waits_for, view_.seen_by());
    add_finding(kCritical, advice.finding, std::move(advice.problem), advice.remedy);
  }

  // Returns how many of the voters that count may fail.
  [[nodiscard]] int margin(const ServerPredicate& counts) const {
    return inputs_.membership == nullptr || inputs_.membership->empty()
               ? quorum_margin(view_, counts)
               : quorum_margin(*inputs_.membership, view_, counts);
  }

  [[nodiscard]] bool can_majority_commit() const {
    return margin([](const v1::ServerStatus& server) { return status_of(server).can_commit(); }) >= 0;
  }

  void check_quorum() {
    std::vector<const v1::ServerStatus*> down;
    for (const v1::ServerStatus& server : view_.servers()) {
      if (server.role() == "learner") continue;
      view_.set_voters(view_.voters() + 1);
      if (server.is_down()) down.push_back(&server);
    }
    view_.set_has_quorum(inputs_.has_leader && margin(is_up) >= 0);
    int tolerated = margin(is_reliable);
    if (inputs_.committed_membership != nullptr)
      tolerated = std::min(tolerated, quorum_margin(*inputs_.committed_membership, view_, is_reliable));
    view_.set_failures_tolerated(view_.has_quorum() ? static_cast<uint32_t>(std::max(tolerated, 0)) : 0);
    const int surplus = quorum_margin(view_, is_up);
    if (surplus < 0) {
      report_no_quorum(down, static_cast<size_t>(-surplus));
    } else if (margin(is_up) < 0) {
      report_no_old_quorum();
    } else if (!inputs_.has_leader) {
      report_no_leader();
    } else if (view_.voters() > 2 && surplus == 0) {
      // A restart does not help a server that cannot store, and may destroy its data or fail for lack of space.
      const bool does_any_run = std::ranges::any_of(
          down, [this](const v1::ServerStatus* server) { return is_running_without_replicating(*server); });
      add_finding(kWarning, "no_spare", "one more failure stops the cluster",
                  does_any_run ? "Follow the advice for each server that is down."
                               : "Restart or replace the servers that are down.");
    }
  }

  void report_no_old_quorum() {
    const std::span<const Member> members = inputs_.membership->members();
    std::vector<std::string> missing;
    for (const Member& member : members) {
      const auto server =
          std::ranges::find(view_.servers(), fmt::format("{:x}", member.id.value()), &v1::ServerStatus::id);
      if (member.old_role != MemberRole::kVoter || server == view_.servers().end()) continue;
      const bool has_lost_its_disk = member.old_incarnation != inputs_.membership->incarnation_of(member.id);
      if (server->is_down() || has_lost_its_disk)
        missing.push_back(server->name() + (has_lost_its_disk ? " (its earlier disk)" : ""));
    }
    add_finding(
        kCritical, "no_quorum",
        fmt::format("an unfinished change of members needs a majority of the {} earlier voters, and {} does not "
                    "reach {}",
                    std::ranges::count(members, MemberRole::kVoter, &Member::old_role), view_.seen_by(),
                    fmt::join(missing, ", ")),
        "Start them with their data, even one that is being removed, or repair the links. Only when you have "
        "made sure that they are stopped and lost for good, stop the rest and run `conclave recover plan "
        "DIRECTORIES`.");
  }

  void report_no_leader() {
    if (inputs_.has_log_holes) {
      return add_finding(
          kCritical, "no_leader",
          fmt::format("{} knows no leader, and could not read a part of its log when it started", view_.seen_by()),
          "Another server that has those entries supplies them. If none does, the event log_finding names the file: "
          "make it readable, and restart the server.");
    }
    add_finding(kCritical, "no_leader",
                fmt::format("a majority of the members is up, but {} knows no leader", view_.seen_by()),
                "An election takes a second or two. If this lasts, check the members' logs for refused connections.");
  }

  // Silence does not tell a dead server from a broken link, and a recovery beside a working cluster makes a second one.
  void report_no_quorum(const std::vector<const v1::ServerStatus*>& down, size_t lacking) {
    std::vector<std::string> names;
    std::vector<std::string> full;
    std::vector<const v1::ServerStatus*> unheard;
    for (const v1::ServerStatus* server : down) {
      names.push_back(server->name());
      if (!is_running_without_replicating(*server)) {
        unheard.push_back(server);
      } else if (storage_state_of(server->condition()) == node::StorageState::kLogFull) {
        full.push_back(server->name());
      }
    }
    const std::string count =
        fmt::format("{} of {} members {}", down.size(), view_.voters(), down.size() == 1 ? "is" : "are");
    const bool is_memory_needed = std::ranges::any_of(down, [this](const v1::ServerStatus* server) {
      return is_reporting(*server) && !server->condition().lost_file().empty();
    });
    if (full.size() >= lacking && !is_memory_needed) {
      return add_finding(kCritical, "no_quorum",
                         fmt::format("nothing can be written, because the disk of {} is full and {} down or full: {}",
                                     fmt::join(full, " and of "), count, fmt::join(names, ", ")),
                         "Free some space on the full servers, or start the others. Writes resume automatically.");
    }
    if (unheard.size() < lacking || is_memory_needed) {
      return add_finding(
          kCritical, "no_quorum", fmt::format("{} down: {}. Nothing can be written", count, fmt::join(names, ", ")),
          is_memory_needed
              ? "Stop no server before you have saved a snapshot. Follow the advice for each of them."
              : "Follow the advice for each of them. If they have run on newer directories, stop all servers, and "
                "start each on its newest: that loses nothing. Only if their data is lost for good, stop all servers "
                "and run `conclave recover plan DIRECTORIES` on those that are left.");
    }
    add_finding(
        kCritical, "no_quorum",
        fmt::format("{} down or out of reach: {}. {} cannot write, but it may be the one that is cut off", count,
                    fmt::join(names, ", "), view_.seen_by()),
        fmt::format(
            "Ask them from their side of the network: `conclave status --endpoints {}`. If they run, repair the "
            "link. If not, start them. Only when you have made sure that they are stopped and lost for good, "
            "stop the rest and run `conclave recover plan DIRECTORIES`: beside a working cluster, a recovered "
            "one grants the same locks.",
            endpoints_of(unheard)));
  }

  [[nodiscard]] bool is_running_without_replicating(const v1::ServerStatus& server) const {
    return inputs_.remedies.contains(server.id());
  }

  // A server that has just come back is unheard for a moment, so both sides must have reported it for a while.
  void check_links() {
    constexpr uint64_t kBrokenLinkMs = 15'000;
    const auto misses = [](const v1::ServerStatus& server, const v1::ServerStatus& other) {
      const auto& unheard = server.condition().unheard();
      const auto found = std::ranges::find(unheard, other.id(), &v1::UnheardMember::id);
      return !server.is_down() && server.role() == "follower" && found != unheard.end() &&
             found->silent_ms() >= kBrokenLinkMs;
    };
    for (const v1::ServerStatus& one : view_.servers()) {
      for (const v1::ServerStatus& other : view_.servers()) {
        if (one.name() >= other.name() || !misses(one, other) || !misses(other, one)) continue;
        // Of three voters, these two are all that is left without the leader.
        if (view_.voters() == 3) view_.set_failures_tolerated(0);
        add_finding(kWarning, "link_down", fmt::format("{} and {} do not hear each other", one.name(), other.name()),
                    "They may be unable to elect a leader if this one fails. Their logs say why: check the network, "
                    "and that each trusts the CA of the other's certificate.");
      }
    }
  }

  void check_round_trip(const v1::ServerStatus& server) {
    const auto found = inputs_.round_trips.find(server.id());
    if (server.is_down() || found == inputs_.round_trips.end() || found->second < kSlowRoundTrip) return;
    // A renewal through a follower takes two round trips, and a client waits a third of its TTL for it.
    add_finding(
        server.role() == "learner" ? kNote : kWarning, "link_slow",
        fmt::format("a round trip between {} and {} takes {} ms", view_.seen_by(), server.name(),
                    to_milliseconds(found->second)),
        fmt::format("Sessions that renew across this link are at risk with a TTL below {} s, and below {} s if "
                    "an election needs it. Check what else uses the link, and whether both servers get enough CPU.",
                    std::chrono::ceil<std::chrono::seconds>(6 * found->second).count() + 1,
                    ttl_seconds_to_survive_election(found->second)));
  }

  void check_permits() {
    for (const v1::ServerStatus& server : view_.servers()) {
      if (!server.has_permit()) continue;
      const std::string age = format_period(static_cast<int64_t>(server.permit().age_ms() / 1000));
      const std::string cancel = fmt::format("`conclave member may-stop {} --cancel`", shell_word(server.name()));
      if (server.permit().is_overdue()) {
        add_finding(kWarning, "permit_overdue",
                    fmt::format("{} has had a permit to stop for {}, which is longer than planned", server.name(), age),
                    fmt::format("{} {} If nothing will stop it any more: {}.",
                                server.role() == "learner" ? "It replaces no voter meanwhile."
                                                           : "It holds up the maintenance of other servers.",
                                server.is_down() ? "Start it again." : "Restart it.", cancel));
      } else {
        add_finding(kNote, "may_stop", fmt::format("{} has had a permit to stop for {}", server.name(), age),
                    "The permit ends when it has restarted and caught up. To take it back: " + cancel + ".");
      }
    }
  }

  void check_spares() {
    if (!inputs_.has_used_up_spares) return;
    add_finding(
        kWarning, "spares_used_up",
        fmt::format("no spare is left since {} replaced {}", view_.last_replacing_spare(), view_.last_replaced_voter()),
        "Add one: `conclave member add NAME=HOST:PORT --spare`. To do without spares: `conclave setting "
        "replace-after none`.");
  }

  // Returns whether there are spares, but the zones keep each of them from replacing this voter.
  [[nodiscard]] bool do_zones_rule_out_spares(const v1::ServerStatus& voter) const {
    std::vector<std::string> voter_zones;
    std::vector<std::string> spare_zones;
    for (const v1::ServerStatus& server : view_.servers()) {
      if (server.role() != "learner") voter_zones.push_back(server.zone());
      // A spare publishes its zone when it first runs.
      if (server.is_spare() && !server.client_urls().empty()) spare_zones.push_back(server.zone());
    }
    const auto suits = [&](const std::string& zone) { return node::spare_suits_zone(zone, voter.zone(), voter_zones); };
    return !spare_zones.empty() && std::ranges::none_of(spare_zones, suits);
  }

  void check_zones_of_spares() {
    if (!inputs_.replaces_voters) return;
    std::vector<std::string> uncovered;
    for (const v1::ServerStatus& server : view_.servers()) {
      if (server.role() != "learner" && do_zones_rule_out_spares(server)) uncovered.push_back(server.name());
    }
    if (uncovered.empty()) return;
    add_finding(kNote, "spares_elsewhere",
                fmt::format("no spare is in a zone that lets it replace {}", fmt::join(uncovered, " or ")),
                "Run a spare in the zone of each voter, or one in a zone without a voter, and give it that --zone.");
  }

  void check_zones() {
    if (!has_zones(view_)) return;
    view_.set_survives_zone_loss(!zone_at_risk(view_, is_reliable));
    // Servers that are down or full have their own findings.
    if (const std::optional<std::string> zone = zone_at_risk(view_); zone && view_.voters() > 1) {
      add_finding(
          kWarning, "zone_loss", fmt::format("the cluster stops if it loses {}", zone_text(*zone)),
          "Spread the voters over three zones, with fewer than half of them in each, and give each its --zone.");
    }
  }

  // An election takes two round trips and a write to disk. Ten times a round trip and a write leaves room for bad
  // moments.
  void check_election_timeout() {
    uint64_t round_trip_us = 0;
    uint64_t disk_us = 0;
    for (const v1::ServerStatus& server : view_.servers()) {
      if (server.role() == "learner" || server.is_down()) continue;
      round_trip_us = std::max<uint64_t>(round_trip_us, server.round_trip_us());
      disk_us = std::max<uint64_t>(disk_us, server.condition().disk_us());
    }
    if (round_trip_us == 0) return;
    const uint64_t tenths_of_second = (10 * (round_trip_us + disk_us) + 99'999) / 100'000;
    const auto recommended =
        static_cast<uint32_t>(std::clamp(100 * tenths_of_second, kRecommendedTimeoutMsMin, kRecommendedTimeoutMsMax));
    view_.set_recommended_election_timeout_ms(recommended);
    // One slow moment must not raise a finding against the default.
    if (view_.election_timeout_ms() >= std::min(recommended, kDefaultElectionTimeoutMs)) return;
    // The recommendation follows the load, so a lower value than the default could raise the finding again.
    const uint32_t advised = std::max(recommended, kDefaultElectionTimeoutMs);
    add_finding(kNote, "election_timeout_short",
                fmt::format("the election timeout of {} ms may cause needless elections", view_.election_timeout_ms()),
                fmt::format("If the leader changes often: `conclave setting election-timeout {}ms`.", advised));
  }

  void report_down_server(const v1::ServerStatus& server) {
    if (is_reporting(server) && has_unusable_directory(server)) return;
    // The others form a working cluster that refuses this server, so they need no remedy.
    using enum StartupWait;
    const StartupWait wait = inputs_.waits_for;
    if (wait == kMembership || wait == kOldClusterStop || wait == kEmptyDirectory || wait == kOtherClusterFlag) return;
    if (const auto remedy = inputs_.remedies.find(server.id()); remedy != inputs_.remedies.end()) {
      return add_finding(kWarning, "server_down",
                         fmt::format("{} is running, but not replicating: {}", server.name(), server.why_down()),
                         remedy->second + outlook_for(server));
    }
    if (!server.replaced_by().empty() && view_.has_quorum()) {
      return add_finding(
          kNote, "voter_replaced",
          fmt::format("{} is down, and {} has replaced it as a voter", server.name(), server.replaced_by()),
          "If it comes back, it becomes a spare. After a day of silence it is removed.");
    }
    const std::string since = server.has_heard_ms()
                                  ? fmt::format("has not responded for {}", format_period(server.heard_ms() / 1000))
                                  : std::string("has not responded yet");
    const std::string why = server.why_down().empty() ? "" : ": " + server.why_down();
    add_finding(kWarning, "server_down", fmt::format("{} {}{}", server.name(), since, why),
                remedy_for_silence_of(server) + outlook_for(server));
  }

  // Returns a sentence on whether a spare will replace the server, or nothing if there is none to wonder about.
  [[nodiscard]] std::string outlook_for(const v1::ServerStatus& server) const {
    if (!server.next_spare().empty()) {
      return fmt::format(" Otherwise the spare {} replaces it in {}.", server.next_spare(),
                         format_period(static_cast<int64_t>((server.replaced_in_ms() + 999) / 1000)));
    }
    const bool has_spares = std::ranges::any_of(view_.servers(), &v1::ServerStatus::is_spare);
    if (!has_spares || server.role() == "learner" || !view_.is_leaders_view()) return "";
    if (!inputs_.replaces_voters) return " No spare replaces it, because replace-after is none.";
    if (do_zones_rule_out_spares(server))
      return " No spare replaces it, because none is in its zone or in one without a voter.";
    return fmt::format(
        " No spare is ready yet, so look again in {0} s before you act. A spare must have kept up with the present "
        "leader for {0} s, have room on its disk and no permit to stop, and be in the same zone or in one without a "
        "voter.",
        std::max(view_.election_timeout_ms(), kDefaultElectionTimeoutMs) / 100);
  }

  [[nodiscard]] std::string remedy_for_silence_of(const v1::ServerStatus& server) const {
    if (inputs_.waits_for != StartupWait::kNothing && !server.is_replica())
      return "Start it, with the same --join as the others. If it runs, check the network.";
    // Members can be changed only with a quorum.
    if (!view_.has_quorum()) {
      return fmt::format(
          "If it runs, check the network between it and {0}, and that its --join lists {0}. If not, start it.",
          view_.seen_by());
    }
    // A replacement would become a voter.
    const std::string command =
        server.role() == "learner"
            ? fmt::format("conclave member rm {}", shell_word(server.name()))
            : fmt::format("conclave member replace {} NAME=HOST:PORT{}", shell_word(server.name()),
                          server.zone().empty() ? "" : " --zone " + shell_word(server.zone()));
    return fmt::format("Start it again, or read its log and check the network. If it is lost for good: `{}`.", command);
  }

  // The last report of a server that is not heard says nothing about the present.
  [[nodiscard]] bool is_reporting(const v1::ServerStatus& server) const {
    return !server.is_down() || is_running_without_replicating(server);
  }

  void check_full_disks() {
    if (!view_.is_leaders_view() || !inputs_.takes_only_releases || can_majority_commit()) return;
    add_finding(
        kCritical, "disks_full", "too many servers have a full disk or are down: writes and new locks are refused",
        "Free some space on the full servers or enlarge their disks, and start those that are down. They resume "
        "automatically. Releases, deletions and the replacement of a member work while a majority has room in its "
        "current log file.");
  }

  void check_disk_space(const v1::ServerStatus& server, bool is_heard) {
    const v1::ServerCondition& condition = server.condition();
    const uint64_t missing = condition.disk_missing_bytes();
    const std::string remedy = missing == 0 ? "Free some space or inodes, or raise the file system's quota"
                                            : fmt::format("Add or free {} MiB", ((missing - 1) >> 20) + 1);
    const node::StorageState storage = storage_state_of(condition);
    if (storage == node::StorageState::kLogFull) {
      add_finding(kWarning, "disk_full", fmt::format("the disk of {} is full", server.name()),
                  fmt::format("{}, and it resumes automatically. {}", remedy,
                              can_majority_commit() ? "The other servers continue meanwhile."
                                                    : "Too few servers have space to continue without it."));
    } else if (storage == node::StorageState::kNoSnapshotRoom && is_heard) {
      add_finding(kWarning, "disk_low", fmt::format("the disk of {} has no room for a snapshot", server.name()),
                  remedy +
                      ", but delete nothing in the data directory. The server still writes, but cannot free its log, "
                      "so the cluster does not rely on it when another server is to stop.");
    } else if (storage == node::StorageState::kLow && is_heard) {
      add_finding(kWarning, "disk_low",
                  fmt::format("the disk of {} has only {} MiB free", server.name(), condition.disk_free_bytes() >> 20),
                  remedy +
                      ", but delete nothing in the data directory. As space runs out, the server gives up its second "
                      "snapshot, then the records of `conclave history`, and then stops writing.");
    }
  }

  void check_server_health(const v1::ServerStatus& server) {
    const v1::ServerCondition& condition = server.condition();
    const bool is_heard = is_reporting(server);
    for (v1::Finding& finding : directory_findings(view_, server, is_heard)) findings_.push_back(std::move(finding));
    check_disk_space(server, is_heard);
    if (condition.disk_us() >= kSlowDiskMicroseconds && is_heard) {
      add_finding(
          kWarning, "disk_slow",
          fmt::format("the disk of {} takes {} ms for a write", server.name(), condition.disk_us() / 1000),
          fmt::format(
              "Every write waits for a majority of the disks. If this one is needed for that, a change of leader "
              "endangers sessions with a TTL below {} s. Check what else uses this disk.",
              ttl_seconds_to_survive_election(std::chrono::microseconds(condition.disk_us()))));
    }
    for (const std::string& problem : condition.certificate_problems()) {
      if (!is_heard) break;
      add_finding(kWarning, "certificate_refused", fmt::format("{}: {}", server.name(), problem),
                  "Repair the files before the server restarts. It takes them as soon as they fit together.");
    }
    for (const v1::Certificate& certificate : condition.certificates()) {
      const int64_t left = certificate.ends() - inputs_.wall_seconds;
      if (left > certificate_warning_seconds(certificate.begins(), certificate.ends())) continue;
      // A silent server may have renewed it since. It explains the silence only if it had expired by then.
      if (!is_heard && left + (server.heard_ms() / 1000) > 0) continue;
      const std::string remedy = certificate_remedy(server.name(), certificate.file());
      if (left <= 0) {
        add_finding(kCritical, "certificate_expired",
                    fmt::format("{}: the certificate in {} has expired", server.name(), certificate.file()), remedy);
      } else {
        add_finding(kWarning, "certificate_ends",
                    fmt::format("{}: the certificate in {} expires in {}", server.name(), certificate.file(),
                                format_period(left)),
                    remedy);
      }
    }
  }

  [[nodiscard]] std::string names_of_servers(bool (v1::ServerCondition::*has_it)() const) const {
    std::vector<std::string> names;
    for (const v1::ServerStatus& server : view_.servers()) {
      if (is_reporting(server) && (server.condition().*has_it)()) names.push_back(server.name());
    }
    return fmt::format("{}", fmt::join(names, ", "));
  }

  void check_ports() {
    if (const std::string names = names_of_servers(&v1::ServerCondition::is_client_port_open); !names.empty()) {
      add_finding(kWarning, "client_port_open",
                  fmt::format("anybody who reaches the client port of {} may read and write everything", names),
                  "Give the clients logins, and run `conclave auth init`. Or require certificates with --client-ca.");
    }
    if (const std::string names = names_of_servers(&v1::ServerCondition::is_peer_port_open); !names.empty()) {
      add_finding(kWarning, "peer_port_open",
                  fmt::format("anybody who reaches the peer port of {} may read and write everything", names),
                  "Give all servers --peer-cert, --peer-key and --peer-ca, and restart them together. Access control "
                  "does not protect this port.");
    }
    if (const std::string names = names_of_servers(&v1::ServerCondition::refuses_all_clients); !names.empty()) {
      add_finding(kWarning, "clients_refused",
                  fmt::format("all clients of {} are refused: they need a login, but access control is off", names),
                  "On a server's machine, run `conclave auth init --endpoints unix:DATA_DIRECTORY/admin`, or "
                  "`auth enable` there if root exists. Or start the servers with --client-ca, or with "
                  "--allow-anonymous to let everybody read and write.");
    }
    for (const auto& [who, is_refused] :
         {std::pair("workloads", &v1::ServerCondition::refuses_workloads),
          std::pair("callers behind a proxy", &v1::ServerCondition::refuses_proxied_clients)}) {
      const std::string names = names_of_servers(is_refused);
      if (names.empty()) continue;
      add_finding(kWarning, "clients_refused",
                  fmt::format("{} are refused by {}: they must be users, but access control is off", who, names),
                  "Add them as users, give the other clients users too, and run `conclave auth init`, or `auth enable` "
                  "if root exists.");
    }
  }

  void check_logins() {
    const v1::ServerStatus* latest = nullptr;
    for (const v1::ServerStatus& server : view_.servers()) {
      if (!is_reporting(server) || !server.condition().has_unchecked_login_age_ms()) continue;
      if (latest == nullptr ||
          server.condition().unchecked_login_age_ms() < latest->condition().unchecked_login_age_ms())
        latest = &server;
    }
    if (latest == nullptr) return;
    const auto seconds = static_cast<int64_t>(latest->condition().unchecked_login_age_ms() / 1000);
    add_finding(seconds < 3600 ? kWarning : kNote, "logins_unchecked",
                fmt::format("clients send logins that nobody checks, because access control is off; the last came to "
                            "{} from {}, {} ago",
                            latest->name(), latest->condition().unchecked_login_from(), format_period(seconds)),
                "Every client may read and write everything. Add the users and roles, also after a restore of a backup "
                "from before them, and run `conclave auth init`, or `auth enable` if root exists.");
  }

  void check_workload_cas() {
    for (const v1::ServerStatus& server : view_.servers()) {
      const v1::ServerCondition& condition = server.condition();
      if (!is_reporting(server) || condition.unbound_workload_cas().empty()) continue;
      add_finding(
          kWarning, "workload_ca_unbound",
          fmt::format("{}: a CA in {} names no trust domain, so it can issue the IDs of all: {}", server.name(),
                      fmt::join(condition.unbound_workload_cas(), ", "), fmt::join(condition.trust_domains(), ", ")),
          "Put each domain's CAs into a file of their own, and restart the server with --workload-ca "
          "DOMAIN=FILE for each.");
    }
  }

  void check_client_certificates() {
    std::map<std::string, v1::ClientCertificate> by_name;
    for (const v1::ServerStatus& server : view_.servers()) {
      for (const v1::ClientCertificate& each : server.condition().client_certificates()) {
        if (!server.is_down() && !by_name[each.name()].is_recent()) by_name[each.name()] = each;
      }
    }
    for (const auto& [name, certificate] : by_name) {
      const int64_t left = certificate.ends() - inputs_.wall_seconds;
      add_finding(certificate.is_recent() ? kWarning : kNote, "client_certificate_ends",
                  fmt::format("the certificate with which '{}' connected {}", name,
                              left <= 0 ? "has expired" : "expires in " + format_period(left)),
                  "Give its clients a new one, unless they have it. At the expiry their connections end, and new ones "
                  "are refused. The finding ends within an hour of the old one's last use.");
    }
  }

  void check_backups(const v1::ServerStatus& server) {
    const v1::BackupCondition& backups = server.condition().backups();
    if (server.is_down() || (!backups.is_overdue() && backups.error().empty())) return;
    const std::string last =
        backups.has_age_ms()
            ? fmt::format("its last good one is {} old", format_period(static_cast<int64_t>(backups.age_ms() / 1000)))
            : "it has no good one";
    add_finding(
        kWarning, "backup_failing",
        fmt::format("{} makes no backups, and {}{}{}", server.name(), last, backups.error().empty() ? "" : ": ",
                    backups.error()),
        view_.has_quorum()
            ? fmt::format("Check that {} has space, and that the server may write there. It tries again by itself.",
                          backups.directory())
            : "A backup needs a quorum, so repair that first. It tries again by itself.");
  }

  [[nodiscard]] bool has_alarm(api::AlarmKind kind) const {
    return std::ranges::find(inputs_.alarms, kind, &api::Alarm::kind) != inputs_.alarms.end();
  }

  // etcdctl does not read CONCLAVE_ENDPOINTS, so its commands name the servers.
  [[nodiscard]] std::string etcdctl_command() const {
    std::vector<const v1::ServerStatus*> serving;
    for (const v1::ServerStatus& server : view_.servers()) {
      if (!server.is_down() && (server.role() != "learner" || server.is_replica())) serving.push_back(&server);
    }
    return "etcdctl --endpoints " + endpoints_of(serving);
  }

  void check_corruption() {
    if (!has_alarm(api::AlarmKind::kCorrupt)) return;
    add_finding(kCritical, "state_differs",
                "a corruption alarm is active: members have different states, and writes are refused",
                fmt::format("`{0} endpoint hashkv` compares them. Stop the server that differs, move its directory "
                            "away, and start it again. Then run `{0} alarm disarm`.",
                            etcdctl_command()));
  }

  // Only a refused write raises the alarm, so the data can be above the quota without one.
  void check_quota() {
    constexpr const char* kWhatToDo = "Delete keys, or raise the quota: `conclave setting quota SIZE`.";
    const uint64_t percent = inputs_.quota_bytes == 0 ? 0 : inputs_.live_bytes * 100 / inputs_.quota_bytes;
    if (percent >= 100 || has_alarm(api::AlarmKind::kNoSpace)) {
      add_finding(kCritical, "quota_used_up", "the quota is used up: writes that need more memory are refused",
                  kWhatToDo);
    } else if (percent >= kNearlyFullPercent) {
      add_finding(kWarning, "quota_nearly_used", fmt::format("the data takes {}% of the quota", percent), kWhatToDo);
    }
  }

  void check_import() {
    if (!inputs_.has_unfinished_import) return;
    add_finding(kWarning, "import_unfinished", "an import is running or has failed, so keys may be missing",
                "Move no client here before the import prints that the clusters are equal. If it has ended, run "
                "`conclave import --from SOURCE --start-over`, which deletes all keys and leases here first.");
  }

  void check_memory() {
    const MemoryCondition& memory = inputs_.memory;
    if (memory.is_short) {
      add_finding(kCritical, "memory_short",
                  fmt::format("{} is near its memory limit of {} MiB, and refuses new data", view_.seen_by(),
                              memory.limit >> 20),
                  fmt::format("Give the servers more memory. Or delete keys, and drop their values from the history: "
                              "`{} compact REVISION`, with the current revision. That keeps what the very last change "
                              "deleted, so end with a small one.",
                              etcdctl_command()));
    } else if (memory.limit != 0 && memory.needed > memory.limit) {
      add_finding(kNote, "quota_exceeds_memory",
                  fmt::format("a full quota needs {} MiB of memory, and {} has {} MiB", memory.needed >> 20,
                              view_.seen_by(), memory.limit >> 20),
                  "Lower it with `conclave setting quota SIZE`, or give the servers more memory.");
    }
  }

  void check_wall_clocks() {
    std::vector<std::string> parts;
    for (const auto& [name, seconds] : inputs_.far_clocks)
      parts.push_back(
          fmt::format("{} is {} {}", name, format_period(std::abs(seconds)), seconds > 0 ? "ahead" : "behind"));
    if (parts.empty()) return;
    add_finding(
        kWarning, "clocks_differ",
        fmt::format("the clocks differ from that of the leader {}{}: {}", view_.seen_by(),
                    inputs_.is_clock_outvoted ? ", so no schedule fires" : "", fmt::join(parts, ", ")),
        "Set the wrong clocks, and keep them right with NTP. Schedules fire while a majority agrees within 5 s. "
        "Locks and leases do not depend on it.");
  }

  void check_time_zone_rules() {
    std::map<std::string, std::vector<std::string>> editions;
    for (const v1::ServerStatus& server : view_.servers()) {
      const std::string& edition = server.condition().time_zone_rules();
      if (!edition.empty()) editions[edition].push_back(server.name());
    }
    if (editions.size() < 2) return;
    std::vector<std::string> parts;
    parts.reserve(editions.size());
    for (const auto& [edition, names] : editions)
      parts.push_back(fmt::format("{} on {}", edition, fmt::join(names, ", ")));
    add_finding(kNote, "time_zone_rules_differ",
                fmt::format("the servers have different time zone rules: {}", fmt::join(parts, "; ")),
                "Schedules follow the leader's. Give all servers the build with the newest.");
  }

  void check_builds() {
    std::map<std::string, std::vector<std::string>> builds;
    for (const v1::ServerStatus& server : view_.servers()) {
      if (!server.condition().build().empty()) builds[server.condition().build()].push_back(server.name());
    }
    if (builds.size() < 2) return;
    std::vector<std::string> parts;
    for (const auto& [build, names] : builds) parts.push_back(fmt::format("{} on {}", build, fmt::join(names, ", ")));
    add_finding(kNote, "builds_differ", fmt::format("the servers run different builds: {}", fmt::join(parts, "; ")),
                "Finish the upgrade. New features are enabled once every member supports them.");
  }

  const DiagnosisInputs& inputs_;
  v1::StatusResponse& view_;
  std::vector<v1::Finding> findings_;
};

}  // namespace

int64_t certificate_warning_seconds(int64_t begins, int64_t ends) {
  constexpr int64_t kWarningSecondsMax = int64_t{30} * 24 * 3600;
  return std::clamp<int64_t>(ends / 4 - begins / 4, 0, kWarningSecondsMax);
}

void diagnose(const DiagnosisInputs& inputs, v1::StatusResponse& view) {
  Diagnosis(inputs, view).run();
}

}  // namespace conclave::server
