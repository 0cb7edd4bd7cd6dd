#include "sim/coordination/checks/queue_limits_check.h"

#include <algorithm>
#include <cmath>
#include <tuple>

#include <fmt/format.h>

#include "coordination/work/pool_records.h"

namespace conclave::sim {
namespace {

bool have_same_key(const QueueHistory::Name& one, const QueueHistory::Name& other) {
  const auto key_of = [](std::string_view task) { return task.substr(0, task.find(':')); };
  return one.first == other.first && key_of(one.second) == key_of(other.second);
}

bool is_older(const QueueHistory::Name& name, const QueueHistory::Task& task, const QueueHistory::Name& other_name,
              const QueueHistory::Task& other) {
  return std::tie(task.create_revision, name) < std::tie(other.create_revision, other_name);
}

}  // namespace

void QueueLimitsCheck::on_step(const QueueHistory::Step& step) {
  std::erase_if(starts_,
                [this](const auto& each) { return history_.settings(each.first).get("starts_per_second") == 0; });
  for (const auto& [name, owner] : step.assigned) {
    const SettingsHistory& settings = history_.settings(name.first);
    if (settings.get("paused") != 0) history_.report(name, "was handed out while its queue is paused");
    if (settings.get("running_max") + settings.get("running_per_key_max") + settings.get("starts_per_second") > 0) {
      ++limited_start_count_;
    }
    check_running_limits(name);
    check_rate(name, step.command.now);
    const auto task = history_.tasks().find(name);
    if (task == history_.tasks().end()) continue;
    // The leader decided on a state that included the task and its own previous assignment. In an enqueue, it knew all
    // that the producer could have known.
    const LogIndex known_to_leader = step.author == QueueHistory::Author::kSession
                                         ? step.requested_after
                                         : std::max(task->second.put_at, last_assignment_at_);
    check_order(name, task->second, owner.lease, known_to_leader);
  }
  if (!step.assigned.empty() && step.author == QueueHistory::Author::kLeader) last_assignment_at_ = step.command.index;
  update_lines(step);
}

bool QueueLimitsCheck::may_pass_over(LeaseId lease, const Name& name) const {
  const bool may_be_retry = blame_.attempts_of(name).has_run || name.first.ends_with(".dead");
  return may_be_retry && history_.may_be_set_aside(name.first, lease);
}

void QueueLimitsCheck::check_running_limits(const Name& name) const {
  double in_queue = 0;
  double of_key = 0;
  for (const auto& [other, owner] : history_.owners()) {
    in_queue += other.first == name.first ? 1 : 0;
    of_key += have_same_key(other, name) ? 1 : 0;
  }
  for (const auto& [setting, running] :
       {std::pair("running_max", in_queue), std::pair("running_per_key_max", of_key)}) {
    const double limit = history_.settings(name.first).get(setting);
    if (limit == 0 || running <= limit) continue;
    history_.report(name,
                    fmt::format("was handed out as one of {} running tasks, but {} is {}", running, setting, limit));
  }
}

// With a rate of 2.5, at most 3 tasks start in any 1.2 s.
void QueueLimitsCheck::check_rate(const Name& name, Instant now) {
  const double rate = history_.settings(name.first).get("starts_per_second");
  if (rate == 0 || unbounded_clock_drift_) return;
  std::vector<Instant>& starts = starts_[name.first];
  const auto most = static_cast<size_t>(std::ceil(rate));
  const std::chrono::duration<double> window(static_cast<double>(most) / rate);
  if (starts.size() >= most && now - starts[starts.size() - most] < window) {
    history_.report(name, fmt::format("was one of {} starts within {} us, at a rate of {}", most + 1,
                                      (now - starts[starts.size() - most]).count() / 1000, rate));
  }
  // A start counts against a later rate only as long as it does against this one.
  std::erase_if(starts, [&](Instant start) { return now - start >= window; });
  starts.push_back(now);
}

void QueueLimitsCheck::check_order(const Name& name, const QueueHistory::Task& task, LeaseId lease,
                                   LogIndex known_to_leader) const {
  const double per_key = history_.settings(name.first).get("running_per_key_max");
  // A task that was lost repeatedly goes to the next worker with little else to do, whether that is earlier or later.
  const auto may_be_suspect = [this](const Name& one) { return blame_.attempts_of(one).shared_loss_count > 1; };
  for (const auto& [other, since] : per_key == 1 ? in_line_since_ : ready_since_) {
    if (per_key == 0 ? other.first != name.first : !have_same_key(other, name)) continue;
    const auto elder = history_.tasks().find(other);
    if (since > known_to_leader || elder == history_.tasks().end() || history_.owners().contains(other)) continue;
    if (per_key != 1 && (may_be_suspect(name) || may_be_suspect(other) || may_pass_over(lease, other))) continue;
    if (per_key != 1 && blame_.attempts_of(other).was_postponed) continue;
    // A put ends those exceptions, but only once the leader has applied it.
    if (per_key != 1 && blame_.attempts_of(other).ran_before_put && elder->second.put_at > known_to_leader) continue;
    if (!is_older(other, elder->second, name, task)) continue;
    history_.report(name, fmt::format("was handed out before {}, which is older", other.second));
  }
}

void QueueLimitsCheck::update_lines(const QueueHistory::Step& step) {
  const auto update = [&step](std::map<Name, LogIndex>& line, const Name& name, bool is_in) {
    if (is_in) {
      line.try_emplace(name, step.command.index);
    } else {
      line.erase(name);
    }
  };
  for (const auto& [name, task] : step.deleted) {
    ready_since_.erase(name);
    in_line_since_.erase(name);
  }
  if (step.put.empty() && step.released.empty() && step.command.records.empty()) return;
  for (const auto& [name, task] : history_.tasks()) {
    const auto owner = history_.owners().find(name);
    const bool is_running = owner != history_.owners().end();
    const bool is_delayed = history_.is_delayed(name);
    update(ready_since_, name, !task.is_stopping && !is_running && !is_delayed);
    update(in_line_since_, name, !task.is_stopping && (!is_delayed || delays_.waits_for_retry(name)));
  }
}

bool QueueLimitsCheck::is_held_back(const Name& name, const QueueHistory::Task& task) const {
  const SettingsHistory& settings = history_.settings(name.first);
  if (settings.get("paused") != 0) return true;
  return settings.get("running_per_key_max") == 1 && std::ranges::any_of(history_.tasks(), [&](const auto& other) {
           return have_same_key(other.first, name) && is_older(other.first, other.second, name, task) &&
                  delays_.waits_for_retry(other.first) && history_.is_delayed(other.first);
         });
}

// The other limits hold a task back only until the running tasks have ended.
std::string QueueLimitsCheck::describe_pending_assignment() const {
  for (const auto& [lease, consumer] : history_.consumers()) {
    if (history_.count_owned_by(lease) >= consumer.capacity) continue;
    for (const auto& [name, since] : ready_since_) {
      if (std::ranges::count(consumer.queues, name.first) == 0 || is_held_back(name, history_.tasks().at(name)))
        continue;
      // A worker that is set aside gets a last retry only every few minutes.
      const double attempts_max = history_.settings(name.first).get("attempts");
      const bool may_be_last = blame_.attempts_of(name).possible() + 1 >= (attempts_max == 0 ? 10 : attempts_max);
      if (may_be_last && may_pass_over(lease, name)) continue;
      return fmt::format("{} of {} waits, and session {:x} has room", name.second, name.first, lease.value());
    }
  }
  for (const auto& [name, task] : history_.tasks()) {
    if (task.is_stopping && !history_.owners().contains(name))
      return fmt::format("{} of {} was cancelled and has stopped, but is still there", name.second, name.first);
  }
  for (const auto& [name, owner] : history_.owners()) {
    const auto task = history_.tasks().find(name);
    if (task == history_.tasks().end() || task->second.create_revision > owner.token) {
      return fmt::format("{} of {} is still assigned to {:x} after it ended", name.second, name.first,
                         owner.lease.value());
    }
  }
  return {};
}

}  // namespace conclave::sim
