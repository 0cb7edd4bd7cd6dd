#include "cli/restore/restore_progress.h"

#include <algorithm>
#include <sstream>

#include <fmt/format.h>

#include "base/base64.h"
#include "base/key_layout.h"
#include "base/reasons.h"

namespace conclave::cli {
namespace {

constexpr int kRestoreProgressVersion = 1;

// The dot keeps an empty name from being no word at all.
std::string name_as_word(std::string_view name) {
  return '.' + to_base64(name);
}

std::string read_name_word(std::istream& words) {
  std::string word;
  words >> word;
  const std::optional<std::string> name = word.starts_with('.') ? from_base64(word.substr(1)) : std::nullopt;
  if (!name && word != ".") words.setstate(std::ios::failbit);
  return name.value_or("");
}

TaskPlace read_task_place(std::istream& words) {
  TaskPlace place;
  words >> place.revision;
  place.task = read_name_word(words);
  return place;
}

// Returns nullopt if the revision has been compacted.
Outcome<std::optional<mvccpb::KeyValue>> get_from_history(RestoreCalls& calls, const std::string& key,
                                                          int64_t revision) {
  ASSIGN_OR_RETURN(const Answer answer, calls.try_get(key, revision));
  if (answer.status.reason == reason::kRevisionCompacted) return std::nullopt;
  return calls.key_in(answer);
}

// Returns the newest revision at which the queue's declaration was still as at `since`, or nullopt if the history that
// tells has been compacted.
Outcome<std::optional<int64_t>> last_revision_unchanged(RestoreCalls& calls, const std::string& queue, int64_t since) {
  const auto is_unchanged = [since](const mvccpb::KeyValue& declaration) {
    return declaration.mod_revision() != 0 && declaration.mod_revision() <= since;
  };
  ASSIGN_OR_RETURN(const Answer answer, calls.try_get(declaration_key_of(queue)));
  ASSIGN_OR_RETURN(const auto newest, calls.parse<etcdserverpb::RangeResponse>(answer));
  int64_t changed = newest.header().revision();
  if (!newest.kvs().empty() && is_unchanged(newest.kvs(0))) return changed;
  int64_t unchanged = since;
  while (changed - unchanged > 1) {
    const int64_t middle = unchanged + (changed - unchanged) / 2;
    ASSIGN_OR_RETURN(const auto declaration, get_from_history(calls, declaration_key_of(queue), middle));
    if (!declaration) return std::nullopt;
    (is_unchanged(*declaration) ? unchanged : changed) = middle;
  }
  return unchanged;
}

// The attempt required that the paused queue's declaration was unchanged, and no task starts until that changes. So if
// its tasks were ever written, they were there just before the change. Returns nullopt if the history is gone.
Outcome<std::optional<bool>> has_taken_effect(RestoreCalls& calls, const std::string& queue,
                                              const RestoreProgress::Attempt& attempt) {
  ASSIGN_OR_RETURN(const auto revision, last_revision_unchanged(calls, queue, attempt.announced_at));
  if (!revision) return std::nullopt;
  ASSIGN_OR_RETURN(const auto first, get_from_history(calls, queue + '/' + attempt.first_task, *revision));
  ASSIGN_OR_RETURN(const auto last, get_from_history(calls, queue + '/' + attempt.last.task, *revision));
  if (!first || !last) return std::nullopt;
  return first->mod_revision() > attempt.announced_at && last->mod_revision() > attempt.announced_at;
}

}  // namespace

bool RestoreProgress::covers(const TaskPlace& place) const {
  return std::ranges::any_of(
      reached, [&](const auto& each) { return place.task.starts_with(each.first) && place <= each.second; });
}

void RestoreProgress::advance(const std::string& name_prefix, const TaskPlace& place) {
  TaskPlace& last = reached[name_prefix];
  if (last < place) last = place;
}

std::string RestoreProgress::encode() const {
  std::string text = fmt::format("{} {} {} {}", kRestoreProgressVersion, run, step, unfinished_since);
  for (const auto& [name_prefix, last] : reached)
    text += fmt::format(" reached {} {} {}", name_as_word(name_prefix), last.revision, name_as_word(last.task));
  if (attempt) {
    text +=
        fmt::format(" attempt {} {} {} {} {}", name_as_word(attempt->name_prefix), name_as_word(attempt->first_task),
                    attempt->last.revision, name_as_word(attempt->last.task), attempt->announced_at);
  }
  return text;
}

std::string restore_progress_key(uint64_t backup_id, const std::string& queue) {
  return fmt::format("{}{:016x}/{}", kRestoreProgressPrefix, backup_id, queue);
}

std::string declaration_key_of(const std::string& queue) {
  return std::string(kQueueKeyPrefix) + queue;
}

Outcome<RestoreProgress> decode_restore_progress(const mvccpb::KeyValue& stored) {
  RestoreProgress progress;
  if (stored.mod_revision() == 0) return progress;
  std::istringstream words(stored.value());
  int version = 0;
  words >> version >> progress.run >> progress.step >> progress.unfinished_since;
  while (words.good()) {
    std::string kind;
    words >> kind;
    const std::string name_prefix = read_name_word(words);
    if (kind == "reached") {
      progress.reached[name_prefix] = read_task_place(words);
    } else if (kind == "attempt") {
      RestoreProgress::Attempt attempt{
          .name_prefix = name_prefix, .first_task = read_name_word(words), .last = read_task_place(words)};
      words >> attempt.announced_at;
      // The announcement itself cannot know its revision.
      if (attempt.announced_at == 0) attempt.announced_at = stored.mod_revision();
      progress.attempt = attempt;
    } else {
      words.setstate(std::ios::failbit);
    }
  }
  if (!words.fail() && version == kRestoreProgressVersion) return progress;
  return failed(kNegativeResult, fmt::format("the record of an earlier restore, '{}', cannot be read", stored.key()),
                "Use the version of `conclave` that wrote it, or delete it. Finished tasks may then come back.");
}

Outcome<> settle_attempt(RestoreCalls& calls, const std::string& queue, RestoreProgress& progress) {
  if (!progress.attempt) return {};
  const RestoreProgress::Attempt attempt = *progress.attempt;
  ASSIGN_OR_RETURN(const std::optional<bool> was_written, has_taken_effect(calls, queue, attempt));
  if (!was_written) {
    print_progress(
        fmt::format("the history no longer shows whether an interrupted restore brought back the delayed tasks from "
                    "'{}' to '{}' of the queue '{}'; they may have run, so they are left out",
                    attempt.first_task, attempt.last.task, queue));
  }
  if (was_written.value_or(true)) progress.advance(attempt.name_prefix, attempt.last);
  progress.attempt.reset();
  return {};
}

}  // namespace conclave::cli
