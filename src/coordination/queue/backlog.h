// Orders the waiting tasks of one queue. Each operation takes logarithmic time, however the tasks are spread over keys.
//
// Tasks wait in *lines*, oldest first. With a limit per key, each key has a line, and the lines that are below the
// limit take turns. Without one, there is a line for the runs of each schedule, and one for all other tasks.
//
// Not every worker may take every *kind* of task, and a task that waits for the right worker must block no other. So a
// line offers the oldest task of each kind, unless a limit of 1 per key demands the order of the whole line.
#pragma once

#include <array>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "base/key_strings.h"
#include "base/time.h"
#include "base/types.h"

namespace conclave::coordination {

class StateCheck;

class Backlog {
 public:
  using RetryOrder = std::tuple<uint32_t, Instant, Revision, std::string_view>;
  struct Task {
    Revision created;
    std::string name;
    Instant ready_at{};     // since when it could start; no part of its identity
    uint32_t attempts = 0;  // the failed ones; no part of its identity either
    [[nodiscard]] RetryOrder retry_order() const { return {attempts, ready_at, created, name}; }
    friend std::strong_ordering operator<=>(const Task& a, const Task& b) {
      return std::tie(a.created, a.name) <=> std::tie(b.created, b.name);
    }
    friend bool operator==(const Task& a, const Task& b) { return a.created == b.created && a.name == b.name; }
  };

  enum class Kind : uint8_t {
    kFresh,  // no attempt has failed
    kRetry,
    kSuspect,  // it has a `runs_among_max`, and so needs a worker that is nearly idle
  };
  static constexpr size_t kKindCount = 3;

  // Zero means that tasks have no keys.
  explicit Backlog(uint32_t running_per_key_max = 0) : running_per_key_max_(running_per_key_max) {}
  [[nodiscard]] uint32_t running_per_key_max() const { return running_per_key_max_; }

  // `runs_among_max` is zero unless the task is a suspect.
  // No limit of attempts ends postponing, so a task with a `postponed_at` counts as put then, or old ones could take
  // every turn. With a limit of 1 it keeps its place in its key, and the whole key goes to the back.
  void add(Task task, Kind kind, uint32_t runs_among_max, Revision postponed_at = {});
  // Adds a task that waits for its retry. It cannot start, but with a limit of 1 it holds back the younger ones of its
  // key.
  void add_retrying(const Task& task);
  // Does nothing for an unknown task.
  void remove(Revision created, std::string_view name);
  // These count a running task against its key. Starting one at `revision` ends the key's turn.
  void on_started(std::string_view task, Revision revision);
  void on_stopped(std::string_view task);
  // A line that is held offers no task. It is for a schedule whose next run may not start yet.
  void hold_line_of(std::string_view task, bool is_held);

  struct Next {
    const Task* task = nullptr;  // null if no such task may start; valid until the next change
    Kind kind = Kind::kFresh;
  };
  // Returns the task whose turn it is, among the kinds from `first` to `last`.
  [[nodiscard]] Next next(Kind first, Kind last) const;
  // Returns the retry with the fewest attempts that has been ready longest, so that a bad task blocks no other.
  [[nodiscard]] const Task* least_tried_retry() const;
  [[nodiscard]] bool has_next() const;
  [[nodiscard]] uint32_t runs_among_max_of(const Task& task) const;

  [[nodiscard]] size_t size() const { return size_; }
  // Returns the earliest `ready_at` of the waiting tasks, or kNever.
  [[nodiscard]] Instant waiting_since() const { return ready_counts_.empty() ? kNever : ready_counts_.begin()->first; }

  // ---- For tests (queue_state_check.cc) ----
  // `running` has a name for each call of on_started() that on_stopped() has not undone.
  void check_state(StateCheck& check, const std::vector<std::string_view>& running) const;
  // Returns nullopt unless the task is waiting.
  [[nodiscard]] std::optional<Kind> kind_of(const Task& task) const;
  [[nodiscard]] bool is_retrying(const Task& task) const;
  [[nodiscard]] size_t retrying_count() const;

  // For Garbage.
  [[nodiscard]] bool empty() const { return lines_.empty(); }
  friend bool erase_some(Backlog& backlog, size_t& count);

 private:
  struct Line;
  // A line's turn comes after those of the lines whose first task is older than its own last start.
  struct Turn {
    Revision revision;  // zero if the line offers no such task
    uint64_t start_number = 0;
    friend auto operator<=>(const Turn&, const Turn&) = default;
  };
  using Turns = std::map<std::pair<Turn, std::string_view>, const Line*>;  // by turn and key
  // Orders the tasks of a line by kind, and then as Task does.
  struct WaitingOrder {
    using is_transparent = void;
    struct Rank {
      Kind kind = Kind::kFresh;
      Revision created;
      std::string_view name;
    };
    static Rank rank_of(const Rank& rank) { return rank; }
    static Rank rank_of(const std::pair<Kind, Task>& each) {
      return {each.first, each.second.created, each.second.name};
    }
    [[gnu::always_inline]] bool operator()(const auto& left, const auto& right) const {
      const Rank a = rank_of(left);
      const Rank b = rank_of(right);
      if (a.kind != b.kind) return a.kind < b.kind;
      return a.created != b.created ? a.created.value() < b.created.value() : KeyLess()(a.name, b.name);
    }
  };
  using Waiting = std::set<std::pair<Kind, Task>, WaitingOrder>;
  using Offers = std::array<Turn, kKindCount>;
  struct Line {
    Waiting waiting;
    std::set<Task> retrying;
    uint32_t running = 0;
    Revision last_start;
    uint64_t last_start_number = 0;
    bool is_held = false;
    Offers turns{};  // how the line is filed in the turns of each kind
  };
  using Lines = std::map<std::string, Line, KeyLess>;

  [[nodiscard]] static const Task* first_of(const Line& line, Kind kind);
  [[nodiscard]] Waiting::const_iterator find_in(const Line& line, Revision created, std::string_view name) const;
  [[nodiscard]] static Waiting::const_iterator find_by_revision(const Line& line, Revision created,
                                                                std::string_view name);
  [[nodiscard]] std::string_view line_key_of(std::string_view task) const;
  [[nodiscard]] Lines::iterator find_or_add_line(std::string_view key);
  [[nodiscard]] Offers offers_of(const Line& line) const;
  void erase_waiting(Line& line, Waiting::const_iterator task);
  // Files the line again after a change, or erases it if it is empty.
  void refile(Lines::iterator at);

  uint32_t running_per_key_max_;
  Lines lines_;
  std::array<Turns, kKindCount> turns_;
  std::map<Instant, size_t> ready_counts_;                  // the waiting tasks, by their ready_at
  std::map<Task, uint32_t> suspects_;                       // with their runs_among_max
  std::map<RetryOrder, const Task*> retries_;               // they point into lines_
  std::map<std::string, Revision, std::less<>> postponed_;  // the revisions that these tasks have in place of `created`
  size_t size_ = 0;
  uint64_t start_count_ = 0;
};

}  // namespace conclave::coordination
