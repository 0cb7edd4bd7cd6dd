// Implements `conclave queue`, apart from the consumer in queue_work.cc.
#include <unistd.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/bytes.h"
#include "cli/calls/with_client.h"
#include "cli/commands.h"
#include "cli/coordinate/queue_work.h"
#include "cli/framework/common.h"
#include "cli/framework/durations.h"
#include "cli/framework/exit_code.h"
#include "cli/framework/files.h"
#include "cli/output/json.h"
#include "cli/output/table.h"
#include "conclave/reasons.h"
#include "conclave/v1/queue.pb.h"
#include "conclave/v1/session.pb.h"
#include "env/posix/random.h"
#include "etcd/rpc.pb.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

struct Arguments {
  ConnectionFlags common;
  std::string queue;                // for subcommands that take one queue
  std::vector<std::string> queues;  // for `take`
  std::string task;
  std::string worker;
  std::optional<std::string> value;
  std::string error = "it failed";
  Duration hold = 1min;
  Duration wait = -1s;
  Duration delay{};
  bool all = false;
  bool json = false;
};

constexpr Duration kHoldTimeMax = 24h * 30;
constexpr uint32_t kDeadTasksShownMax = 20;

template <class Use>
int with_queues(const Arguments& arguments, Use use) {
  const auto is_text = [](const std::string& name) { return is_utf8(name); };
  if (!std::ranges::all_of(arguments.queues, is_text) || !is_text(arguments.queue) || !is_text(arguments.task) ||
      !is_text(arguments.worker)) {
    return report({kUsage, "names must be valid UTF-8", ""});
  }
  return with_client(arguments.common, arguments.common.timeout, use);
}

// ---- put ----

int run_put(const Arguments& arguments) {
  std::string value = arguments.value.value_or("");
  if (!arguments.value) {
    auto read = read_to_end(*stdin, "standard input");
    if (!read) return report({kLocalIo, read.error().message, ""});
    value = std::move(*read);
  }
  std::string task = arguments.task;
  if (task.empty()) {
    env::PosixRandom random;
    task = fmt::format("{:016x}", random.next());
  }
  return with_queues(arguments, [&](client::Client& client) {
    const auto put = client.put_task(arguments.queue, task, value, milliseconds_of(arguments.delay));
    if (!put) return report_queue_error(put.error());
    fmt::print("{}\n", escape_controls(task));
    return static_cast<int>(kOk);
  });
}

// ---- take, done and failed, for scripts ----

// The contents of the ticket that `queue take` prints. It identifies a task and the session that holds it, so that
// another process can complete the task.
struct TaskReceipt {
  int64_t session = 0;
  std::string secret;  // hex digits, which are sent without decoding
  int64_t token = 0;
  std::string queue;
  std::string task;
};

std::string encode(const TaskReceipt& receipt) {
  return fmt::format("{:x}.{}.{}.{}/{}", receipt.session, receipt.secret, receipt.token, receipt.queue, receipt.task);
}

std::optional<TaskReceipt> decode(std::string_view text) {
  TaskReceipt out;
  std::vector<std::string_view> parts;
  for (int i = 0; i < 3; ++i) {
    const size_t dot = text.find('.');
    if (dot == std::string_view::npos) return std::nullopt;
    parts.push_back(text.substr(0, dot));
    text.remove_prefix(dot + 1);
  }
  const std::optional<uint64_t> session = parse_hex(parts[0]);
  const size_t slash = text.rfind('/');
  if (!session || slash == std::string_view::npos) return std::nullopt;
  out.session = static_cast<int64_t>(*session);
  out.secret = std::string(parts[1]);
  out.token = std::strtoll(std::string(parts[2]).c_str(), nullptr, 10);
  out.queue = std::string(text.substr(0, slash));
  out.task = std::string(text.substr(slash + 1));
  return out;
}

v1::SessionIdentity identity_of(const TaskReceipt& receipt, uint64_t sequence) {
  v1::SessionIdentity identity;
  identity.set_session(receipt.session);
  identity.set_secret(receipt.secret);
  identity.set_incarnation(1);
  identity.set_sequence(sequence);
  return identity;
}

// A failure does not matter, because the session also expires.
void close_session(Endpoints& endpoints, const TaskReceipt& receipt) {
  (void)endpoints.ask<v1::SessionResponse>("/conclave.v1.Sessions/Close", identity_of(receipt, 0),
                                           RetryPolicy::kIdempotent, endpoints.timeout());
}

// The response to a Take omits a large value, which must then be read from the task's key.
std::expected<std::string, Failure> value_of(const v1::TakenTask& taken, Endpoints& endpoints) {
  if (!taken.task().large()) return taken.task().value();
  etcdserverpb::RangeRequest request;
  request.set_key(fmt::format("{}/{}", taken.queue(), taken.task().item()));
  const auto read = endpoints.read<etcdserverpb::RangeResponse>("/etcdserverpb.KV/Range", request);
  if (!read) return std::unexpected(read.error());
  if (read->kvs().empty()) return std::unexpected(Failure{kNegativeResult, "the task was deleted meanwhile", ""});
  return read->kvs(0).value();
}

int run_take(const Arguments& arguments) {
  if (arguments.hold < kTtlMin || arguments.hold > kHoldTimeMax)
    return report({kUsage, "--for must be between 2s and 30 days", ""});
  auto endpoints = open_endpoints(arguments.common);
  if (!endpoints) return report(endpoints.error());
  env::PosixRandom random;
  TaskReceipt receipt{.session = static_cast<int64_t>(random.next() >> 1 | 1),
                      .secret = fmt::format("{:016x}{:016x}", random.next(), random.next())};
  v1::OpenSession open;
  open.set_session(receipt.session);
  open.set_secret(receipt.secret);
  open.set_ttl_ms(milliseconds_of(arguments.hold).count());
  open.set_description(fmt::format("conclave queue take, pid {}", ::getpid()));
  const auto opened = endpoints->write<v1::SessionResponse>("/conclave.v1.Sessions/Open", open);
  if (!opened) return report(opened.error());
  v1::TakeRequest request;
  *request.mutable_identity() = identity_of(receipt, 1);
  request.mutable_take()->mutable_queues()->Assign(arguments.queues.begin(), arguments.queues.end());
  request.mutable_take()->set_worker(arguments.worker);
  const Duration wait = arguments.wait < Duration() ? arguments.hold / 2 : arguments.wait;
  request.mutable_take()->set_up_to_ms(static_cast<uint64_t>(std::max<int64_t>(milliseconds_of(wait).count(), 1)));
  const auto taken = endpoints->write<v1::TasksTaken>("/conclave.v1.Queues/Take", request, wait);
  const auto close_and_report = [&](const Failure& failure) {
    close_session(*endpoints, receipt);
    return report(failure);
  };
  if (!taken) return close_and_report(taken.error());
  if (taken->tasks().empty()) return close_and_report({kNegativeResult, "there was no task", ""});
  const auto value = value_of(taken->tasks(0), *endpoints);
  if (!value) return close_and_report(value.error());
  // Renew the session, so that --for counts from now and not from the start of the wait.
  v1::KeepSession keep;
  *keep.mutable_identity() = identity_of(receipt, 0);
  const auto kept = endpoints->ask<v1::SessionResponse>("/conclave.v1.Sessions/KeepAlive", keep,
                                                        RetryPolicy::kIdempotent, arguments.common.timeout);
  if (!kept) return report(kept.error());
  const v1::OwnedItem& task = taken->tasks(0).task();
  receipt.token = task.token();
  receipt.queue = taken->tasks(0).queue();
  receipt.task = task.item();
  if (arguments.json) {
    print_json(Json::object({json_bytes("queue", receipt.queue),
                             json_bytes("task", receipt.task),
                             {"token", json_number(receipt.token)},
                             {"attempt", json_number(task.attempts() + 1)},
                             json_bytes("value", *value),
                             {"ticket", encode(receipt)}}));
  } else {
    fmt::print("{}\n{}\n", encode(receipt), *value);
  }
  return kOk;
}

// Completes or fails a task from `queue take`. `sequence` is a fixed request number, so the server applies a repeated
// command only once.
template <class Request, class Fill>
int finish_taken_task(const Arguments& arguments, std::string_view path, uint64_t sequence, Fill fill) {
  const std::optional<TaskReceipt> receipt = decode(arguments.task);
  if (!receipt) return report({kUsage, "invalid ticket: use one that `conclave queue take` printed", ""});
  auto endpoints = open_endpoints(arguments.common);
  if (!endpoints) return report(endpoints.error());
  Request request;
  *request.mutable_identity() = identity_of(*receipt, sequence);
  auto& ends = fill(request);
  ends.set_queue(receipt->queue);
  ends.set_task(receipt->task);
  ends.set_token(receipt->token);
  const Answer ended =
      endpoints->call(path, request.SerializeAsString(), RetryPolicy::kIdempotent, arguments.common.timeout);
  const std::string_view why = ended.status.message;
  if (why.starts_with(client::reason::kSessionExpired) || why.starts_with(client::reason::kNotOwner)) {
    return report({kNegativeResult,
                   "the ticket is no longer valid: the task has ended, or was reassigned after --for expired", ""});
  }
  if (!ended.status.ok()) return report(endpoints->failure_of(ended));
  close_session(*endpoints, *receipt);
  return kOk;
}

int run_done(const Arguments& arguments) {
  return finish_taken_task<v1::DoneRequest>(
      arguments, "/conclave.v1.Queues/Done", 2,
      [](v1::DoneRequest& request) -> v1::Done& { return *request.mutable_done(); });
}

int run_failed(const Arguments& arguments) {
  return finish_taken_task<v1::FailedRequest>(arguments, "/conclave.v1.Queues/Failed", 3,
                                              [&](v1::FailedRequest& request) -> v1::Failed& {
                                                request.mutable_failed()->set_error(arguments.error);
                                                return *request.mutable_failed();
                                              });
}

// ---- status, retry, delete ----

Json task_json(const client::TaskDescription& task) {
  return Json::object({json_bytes("task", task.name),
                       {"state", task.state},
                       json_bytes("worker", task.worker),
                       {"session", json_number(task.session)},
                       {"token", json_number(task.token)},
                       {"runs_for_ms", json_number(task.runs_for.count())},
                       {"attempts", json_number(task.attempts)},
                       json_bytes("error", task.error)});
}

Json queue_json(const client::QueueDescription& queue) {
  Json fields = Json::object({json_bytes("name", queue.name),
                              {"waiting", json_number(queue.waiting)},
                              {"running", json_number(queue.running)},
                              {"later", json_number(queue.later)},
                              {"dead", json_number(queue.dead)},
                              {"workers", json_number(queue.workers)},
                              {"oldest_ms", json_number(queue.oldest.count())}});
  if (queue.longest) fields.set({"longest", task_json(*queue.longest)});
  return fields;
}

int list(const Arguments& arguments, client::Client& client) {
  const auto queues = client.list_queues();
  if (!queues) return report_queue_error(queues.error());
  if (arguments.json) {
    print_json(json_array(*queues, queue_json));
    return kOk;
  }
  Table table({"QUEUE", ">WAIT", ">RUN", ">LATER", ">DEAD", ">WORKERS", ">OLDEST"});
  for (const client::QueueDescription& queue : *queues) {
    table.add({queue.name, fmt::format("{}", queue.waiting), fmt::format("{}", queue.running),
               fmt::format("{}", queue.later), fmt::format("{}", queue.dead), fmt::format("{}", queue.workers),
               queue.waiting == 0 ? "-" : describe(queue.oldest)});
  }
  fmt::print("{}", table.text());
  return kOk;
}

// Exits with 1 if there are dead tasks, or waiting tasks without a consumer.
int run_status(const Arguments& arguments) {
  return with_queues(arguments, [&](client::Client& client) {
    if (arguments.queue.empty()) return list(arguments, client);
    const auto queue = client.describe_queue(arguments.queue);
    if (!queue) return report_queue_error(queue.error());
    const auto dead = client.queue_tasks(arguments.queue + ".dead", kDeadTasksShownMax);
    if (!dead) return report_queue_error(dead.error());
    const bool is_healthy = queue->dead == 0 && (queue->waiting == 0 || queue->workers > 0);
    if (arguments.json) {
      print_json(Json::object({{"queue", queue_json(*queue)}, {"dead", json_array(*dead, task_json)}}));
      return static_cast<int>(is_healthy ? kOk : kNegativeResult);
    }
    fmt::print("{} wait, {} run, {} are to be tried later, {} are dead; {} workers\n", queue->waiting, queue->running,
               queue->later, queue->dead, queue->workers);
    if (queue->waiting > 0) fmt::print("the oldest waits for {}\n", describe(queue->oldest));
    if (queue->longest) {
      fmt::print("{} has had '{}' for {}\n", escape_controls(queue->longest->worker),
                 escape_controls(queue->longest->name), describe(queue->longest->runs_for));
    }
    if (dead->empty()) return static_cast<int>(is_healthy ? kOk : kNegativeResult);
    Table table({"DEAD", "WHY"});
    for (const client::TaskDescription& task : *dead) table.add({task.name, task.error});
    fmt::print("\n{}", table.text());
    if (queue->dead > static_cast<int64_t>(dead->size())) fmt::print("and more\n");
    return static_cast<int>(kNegativeResult);
  });
}

int run_retry(const Arguments& arguments) {
  if (arguments.task.empty() != arguments.all) return report({kUsage, "name a task, or pass --all", ""});
  return with_queues(arguments, [&](client::Client& client) {
    const auto retried = client.retry_tasks(arguments.queue, arguments.task);
    if (!retried) return report_queue_error(retried.error());
    fmt::print("{} tasks are due again\n", *retried);
    return static_cast<int>(kOk);
  });
}

int run_delete(const Arguments& arguments) {
  return with_queues(arguments, [&](client::Client& client) {
    if (const auto done = client.delete_queue(arguments.queue); !done) return report_queue_error(done.error());
    fmt::print("queue '{}' is forgotten; its tasks stay, as keys\n", escape_controls(arguments.queue));
    return static_cast<int>(kOk);
  });
}

void add_work(const Command& queue, std::vector<std::string> after_dashes) {
  const Command work = queue.add_subcommand("work", "run a command for each task that this worker is given");
  const auto arguments = std::make_shared<WorkArguments>();
  WorkerFlags& worker = arguments->worker;
  add_connection_flags(work, worker.common);
  work.add_string_list("QUEUE", arguments->queues, "tasks come from the first queue that has any");
  work.require("QUEUE");
  work.add_string("--name", "TEXT", worker.name, "the worker's name (default: host, pid and four letters)");
  work.add_bounded("--capacity", worker.capacity, {1, 1000}, "the number of tasks to run in parallel (default 1)");
  add_duration_flag(work, "--ttl", worker.ttl, "how long tasks stay with a worker that is gone (default 10s)");
  add_duration_flag(work, "--run-max", arguments->run_max,
                    "end a command that runs longer than this, and count its attempt as failed (default: no limit)");
  add_value_flag(work, worker.value);
  work.add_string_list(
      "CMD", worker.command,
      "after --: the command, with CONCLAVE_TASK, CONCLAVE_VALUE, CONCLAVE_TOKEN and CONCLAVE_ATTEMPT in "
      "its environment; exit code 0: done, otherwise it is tried again later");
  work.on_run([arguments, command = std::move(after_dashes)] {
    for (std::string& each : arguments->queues) each = strip_trailing_slashes(each);
    arguments->worker.command.insert(arguments->worker.command.end(), command.begin(), command.end());
    return run_queue_work(*arguments);
  });
}

}  // namespace

void add_queue(const Command& top, std::vector<std::string> after_dashes) {
  const Command queue = top.add_subcommand("queue", "put tasks into queues and process them");
  queue.require_subcommand();
  const auto arguments = std::make_shared<Arguments>();
  const auto add = [&](const char* name, const char* text, int (*run)(const Arguments&)) {
    const Command verb = queue.add_subcommand(name, text);
    add_connection_flags(verb, arguments->common);
    verb.on_run([arguments, run] {
      arguments->queue = strip_trailing_slashes(arguments->queue);
      for (std::string& each : arguments->queues) each = strip_trailing_slashes(each);
      return run(*arguments);
    });
    return verb;
  };
  const auto add_queue_name = [&](const Command& verb) {
    verb.add_string("QUEUE", "TEXT", arguments->queue,
                    "the queue; its tasks are the keys without a lease directly under this name");
  };
  const Command put = add("put", "put a task, and print its name", &run_put);
  add_queue_name(put);
  put.require("QUEUE");
  put.add_optional("VALUE", arguments->value, "the task's value (default: standard input)");
  put.add_string("--task", "TEXT", arguments->task,
                 "the task's name; an existing task of that name is overwritten (default: random)");
  add_duration_flag(put, "--delay", arguments->delay,
                    "do not hand out the task before this delay has passed (default 0s)");

  add_work(queue, std::move(after_dashes));

  const Command take = add("take", "take one task, and print a ticket for it and its value", &run_take);
  take.add_string_list("QUEUE", arguments->queues, "the task comes from the first queue that has any");
  take.require("QUEUE");
  add_duration_flag(take, "--for", arguments->hold,
                    "reassign the task if it is not finished within this time (default 1m)");
  add_duration_flag(take, "--wait", arguments->wait, "how long to wait for a task (default: half of --for)");
  take.add_string("--name", "TEXT", arguments->worker, "the worker's name, shown to operators");
  add_output_flag(take, arguments->json);
  const char* const receipt = "the ticket that `conclave queue take` printed";
  add("done", "mark a taken task as done", &run_done).add_required("TICKET", arguments->task, receipt);
  const Command failed = add("failed", "mark a taken task as failed", &run_failed);
  failed.add_required("TICKET", arguments->task, receipt);
  failed.add_string("--error", "TEXT", arguments->error, "why, for people");

  const Command status =
      add("status", "count the waiting, running and dead tasks; without QUEUE, list all queues", &run_status);
  add_queue_name(status);
  add_output_flag(status, arguments->json);
  const Command retry = add("retry", "retry failed or dead tasks now", &run_retry);
  add_queue_name(retry);
  retry.require("QUEUE");
  retry.add_string("TASK", "TEXT", arguments->task, "the task's name, without the queue prefix");
  retry.add_switch("--all", arguments->all, "retry all failed and dead tasks");
  const Command deleting = add("delete", "delete a queue that has no workers; the tasks' keys are kept", &run_delete);
  add_queue_name(deleting);
  deleting.require("QUEUE");
}

}  // namespace conclave::cli
