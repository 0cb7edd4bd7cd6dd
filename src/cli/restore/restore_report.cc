#include "cli/restore/restore_report.h"

#include <algorithm>
#include <array>
#include <set>
#include <utility>

#include <fmt/format.h>

#include "base/bytes.h"
#include "cli/output/json.h"
#include "cli/output/table.h"
#include "text/plural.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

using RestoreAction = PlannedKey::Action;

constexpr size_t kKeysShownPerAction = 10;
constexpr size_t kShownKeyBytesMax = 200;

struct RestoreWords {
  std::string_view json;
  std::string_view text;
};
// These two are in the order of their enums.
constexpr auto kRestoreKindWords = std::to_array<RestoreWords>({{"key", "keys"},
                                                                {"item", "items of pools"},
                                                                {"task", "tasks"},
                                                                {"dead_letter", "dead letters"},
                                                                {"once_per_record", "once-per records"}});
constexpr auto kRestoreActionWords = std::to_array<RestoreWords>({
    {"add", "to add"},
    {"overwrite", "to overwrite"},
    {"same", ""},
    {"differs", "left, because they have another value now; --overwrite replaces it"},
    {"needs_tasks_flag", "left, because finished work could run again; --tasks brings them back once"},
    {"leased", "left, because they are on a lease now"},
    {"restored_before", "left, because an earlier restore of this backup has dealt with them and they may have run"},
    {"now_a_pool", "left, because their queue's name is a pool's now"},
    {"too_large", "left, because a request has no room for both their value and a condition"},
    {"now_a_queue",
     "left, because the backup has them as data, which the queue that has their name now would run and delete"},
    {"cannot_be_delayed", "left, because they cannot get their delay: they exceed 64 KiB, or are unique and present"},
    {"written_meanwhile", "not restored, because somebody changed them or declared their queue since the preview"},
});

std::string printable_key(std::string_view key) {
  const std::string_view end = key.size() > kShownKeyBytesMax ? "..." : "";
  key = key.substr(0, kShownKeyBytesMax);
  if (is_utf8(key)) return fmt::format("{}{}", escape_controls(key), end);
  std::string text;
  for (const char c : key)
    text += c >= ' ' && c <= '~' ? std::string(1, c) : fmt::format("\\x{:02x}", static_cast<unsigned char>(c));
  return text.append(end);
}

size_t count_planned(const RestorePlan& plan, RestoreAction action) {
  return static_cast<size_t>(std::ranges::count(plan.keys, action, &PlannedKey::action));
}

struct RestoreCounts {
  size_t added = 0;
  size_t overwritten = 0;
  size_t same = 0;
  size_t left = 0;
};
std::array<RestoreCounts, kRestoreKindWords.size()> counts_by_kind(const RestorePlan& plan) {
  std::array<RestoreCounts, kRestoreKindWords.size()> all{};
  for (const PlannedKey& key : plan.keys) {
    RestoreCounts& counts = all.at(std::to_underlying(key.kind));
    counts.added += key.action == RestoreAction::kAdd ? 1U : 0U;
    counts.overwritten += key.action == RestoreAction::kOverwrite ? 1U : 0U;
    counts.same += key.action == RestoreAction::kSame ? 1U : 0U;
    counts.left += key.action > RestoreAction::kSame ? 1U : 0U;
  }
  return all;
}

std::string list_planned_keys(const RestorePlan& plan, RestoreAction action) {
  std::string text;
  for (size_t kind = 0; kind < kRestoreKindWords.size(); ++kind) {
    size_t count = 0;
    for (const PlannedKey& key : plan.keys) {
      if (key.action != action || std::to_underlying(key.kind) != kind) continue;
      if (count == 0) {
        text += fmt::format("\n{} {}:\n", kRestoreKindWords.at(kind).text,
                            kRestoreActionWords.at(std::to_underlying(action)).text);
      }
      if (++count <= kKeysShownPerAction) text += fmt::format("  {}\n", printable_key(key.saved->key));
    }
    if (count > kKeysShownPerAction)
      text += fmt::format("  and {} more, which -o json lists\n", count - kKeysShownPerAction);
  }
  return text;
}

std::set<std::string> queues_to_pause(const RestorePlan& plan) {
  std::set<std::string> names;
  for (const PlannedQueue& queue : plan.queues) names.insert(queue.paused.begin(), queue.paused.end());
  return names;
}

std::string restore_notes(const server::SavedKeys& saved, const RestorePlan& plan) {
  std::string text;
  if (plan.keys_only_in_cluster > 0)
    text += fmt::format("Not in the backup, and left: {}.\n", format_count(plan.keys_only_in_cluster, "key"));
  if (saved.leased_keys > 0)
    text += fmt::format("On a lease in the backup, and never restored: {}.\n", format_count(saved.leased_keys, "key"));
  if (!saved.schedules.empty()) text += note_on_schedules(saved) + '\n';
  if (!saved.dead_letter_prefix.empty())
    text += fmt::format("The queue's dead letters have a prefix of their own: {}\n",
                        printable_key(saved.dead_letter_prefix));
  for (const std::string& name : plan.closed_namespaces) {
    text += fmt::format("The namespace '{}' is closed. If it has moved, restore at its new cluster instead.\n",
                        escape_controls(name));
  }
  for (const std::string& pool : plan.missing_pools) {
    text += fmt::format("The pool '{}' is gone, and nobody serves its items until you run `conclave pool create {}`.\n",
                        escape_controls(pool), quote_final_argument(pool));
  }
  for (const std::string& queue : queues_to_pause(plan)) {
    text += fmt::format("The queue '{}' will be paused.\n", escape_controls(queue));
    const auto found = saved.withheld_on_dead.find(queue);
    if (found == saved.withheld_on_dead.end()) continue;
    const auto& [target, setter] = found->second;
    text +=
        escape_controls(fmt::format("Its on_dead in the backup was set by '{}', and is not restored. If the readers of "
                                    "'{}' should get its dead tasks, run `conclave queue set --on-dead={} {}`.",
                                    setter, target, shell_quote(target), quote_final_argument(queue))) +
        '\n';
  }
  if (count_planned(plan, RestoreAction::kRestoredBefore) > 0) {
    text += fmt::format("To bring tasks back a second time, first run `conclave kv del --prefix {}`.\n",
                        restore_progress_key(saved.backup_id, ""));
  }
  return text.empty() ? "" : '\n' + text;
}

}  // namespace

std::string note_on_schedules(const server::SavedKeys& saved) {
  if (saved.schedules.empty()) return {};
  return fmt::format(
      "Schedules are neither restored nor changed. The backup has '{}'{}; `conclave schedule create` makes one again.",
      printable_key(*saved.schedules.begin()),
      saved.schedules.size() > 1 ? fmt::format(" and {} more", saved.schedules.size() - 1) : "");
}

std::string restore_preview(const server::SavedKeys& saved, const RestorePlan& plan) {
  Table table({fmt::format("AT REVISION {}", saved.revision), ">ADD", ">OVERWRITE", ">SAME", ">LEAVE"});
  const auto all = counts_by_kind(plan);
  for (size_t kind = 0; kind < all.size(); ++kind) {
    const RestoreCounts& counts = all.at(kind);
    if (counts.added + counts.overwritten + counts.same + counts.left == 0) continue;
    table.add({std::string(kRestoreKindWords.at(kind).text), std::to_string(counts.added),
               std::to_string(counts.overwritten), std::to_string(counts.same), std::to_string(counts.left)});
  }
  std::string text = table.text();
  for (size_t i = 0; i < kRestoreActionWords.size(); ++i) {
    const auto action = static_cast<RestoreAction>(i);
    if (action != RestoreAction::kSame) text += list_planned_keys(plan, action);
  }
  return text + restore_notes(saved, plan);
}

std::string restore_question(const RestorePlan& plan) {
  if (std::ranges::none_of(plan.keys, &PlannedKey::is_written))
    return "Finish the interrupted restore, whose tasks may still lack their failures and uniqueness?";
  return fmt::format("Add {} and overwrite {}?", format_count(count_planned(plan, RestoreAction::kAdd), "key"),
                     count_planned(plan, RestoreAction::kOverwrite));
}

std::string restore_result(const RestorePlan& plan) {
  std::string text = list_planned_keys(plan, RestoreAction::kWrittenMeanwhile);
  text += fmt::format("\nadded {} and overwrote {}\n", format_count(count_planned(plan, RestoreAction::kAdd), "key"),
                      count_planned(plan, RestoreAction::kOverwrite));
  for (const std::string& queue : queues_to_pause(plan)) {
    text +=
        fmt::format("the queue '{}' is paused: cancel what must not run again, then run `conclave queue resume {}`\n",
                    escape_controls(queue), quote_final_argument(queue));
  }
  return text;
}

Json restore_json(const server::SavedKeys& saved, const RestorePlan& plan, bool is_applied) {
  Json keys = Json::array();
  for (const PlannedKey& key : plan.keys) {
    if (key.action == RestoreAction::kSame) continue;
    keys.append(Json::object({json_bytes("key", key.saved->key),
                              {"kind", kRestoreKindWords.at(std::to_underlying(key.kind)).json},
                              {"action", kRestoreActionWords.at(std::to_underlying(key.action)).json}}));
  }
  const auto left = std::ranges::count_if(plan.keys, [](const auto& key) { return key.action > RestoreAction::kSame; });
  return Json::object({{"applied", is_applied},
                       {"backup_revision", json_number(saved.revision)},
                       {"add", json_number(count_planned(plan, RestoreAction::kAdd))},
                       {"overwrite", json_number(count_planned(plan, RestoreAction::kOverwrite))},
                       {"same", json_number(count_planned(plan, RestoreAction::kSame))},
                       {"leave", json_number(left)},
                       {"only_in_cluster", json_number(plan.keys_only_in_cluster)},
                       {"leased_in_backup", json_number(saved.leased_keys)},
                       {"schedules_in_backup", json_array(saved.schedules)},
                       {"paused_queues", json_array(queues_to_pause(plan))},
                       {"closed_namespaces", json_array(plan.closed_namespaces)},
                       {"missing_pools", json_array(plan.missing_pools)},
                       {"keys", std::move(keys)}});
}

}  // namespace conclave::cli
