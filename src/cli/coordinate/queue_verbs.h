// What the subcommands of `conclave queue` share, and the functions that declare them.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/json.h"
#include "cli/calls/with_client.h"

namespace conclave::cli {

// The servers' limit for the delay of a task that is put or postponed, and their limit for a queue's other times.
inline constexpr std::chrono::days kTaskDelayMax{400};
inline constexpr std::chrono::days kTaskTimeMax{30};

// The arguments of a subcommand about one queue.
struct QueueArguments {
  ConnectionFlags common;
  std::string queue;
  std::string task;
  bool has_timeout = false;  // the user gave --timeout
};

// Adds a subcommand that has the connection flags and the argument QUEUE, and that calls `run` with a client.
Command add_queue_verb(const Command& queue, const char* name, const char* text,
                       const std::shared_ptr<QueueArguments>& arguments, std::function<Outcome<>(client::Client&)> run,
                       bool needs_queue = true);
// Adds a flag that takes a duration of up to `most`.
void add_task_time_flag(const Command& verb, const std::string& name, std::optional<std::chrono::milliseconds>& target,
                        const std::string& text, std::chrono::days most = kTaskTimeMax);
// Returns the settings as the flags that would set them, apart from the pause. It is empty if there are none.
[[nodiscard]] std::string describe_settings(const client::QueueSettings& settings);

[[nodiscard]] Json headers_json(const client::Headers& headers);
// Prints a text of several lines without its control characters. The label goes before the first line.
void print_lines(std::string_view label, std::string_view text);
[[nodiscard]] Outcome<client::Headers> parse_headers(const std::vector<std::string>& typed);
// Fails unless the queue keeps results.
[[nodiscard]] Outcome<> check_keeps_results(const std::string& queue, client::Client& client);
// Prints a result as it is, but on a terminal without its control characters.
void print_task_output(std::string_view result);
// Prints the task's result as it is, or as JSON. Only a --timeout that the user gave limits the wait.
[[nodiscard]] Outcome<> print_result(const QueueArguments& arguments, const std::string& task, bool waits, bool json,
                                     client::Client& client);

void add_queue_family_verbs(const Command& queue);    // put-all and awaited (queue_families.cc)
void add_queue_result_verb(const Command& queue);     // queue_result.cc
void add_queue_settings_verbs(const Command& queue);  // create, set, pause and resume (queue_admin.cc)
void add_queue_cleanup_verbs(const Command& queue);   // retry, cancel, purge and delete (queue_admin.cc)
void add_queue_status_verbs(const Command& queue);    // status and show (queue_status.cc)
void add_queue_take_verbs(const Command& queue);      // take, done and failed (queue_take.cc)

}  // namespace conclave::cli
