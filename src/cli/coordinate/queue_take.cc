// Implements `conclave queue take`, `done` and `failed`, with which a script works on a task.
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <memory>
#include <optional>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/bytes.h"
#include "base/reasons.h"
#include "cli/coordinate/queue_verbs.h"
#include "cli/output/json.h"
#include "client/core/headers.h"
#include "client/session_description.h"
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
  std::vector<std::string> queues;
  std::string worker;
  Duration hold = 1min;
  Duration wait = -1s;
  bool json = false;
  std::string ticket;
  std::string error = "it failed";
  std::string result;
  std::optional<std::chrono::milliseconds> retry_after;
  bool no_retry = false;
};

constexpr Duration kHoldTimeMax = 24h * 30;
// If a call breaks off and its session cannot be closed, the cluster may assign a task to it until the call's time is
// up. A long wait therefore consists of short calls.
constexpr Duration kTakeTimeMax = 5s;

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
  std::ignore =
      endpoints.ask(rpc::sessions::kClose, identity_of(receipt, 0), RetryPolicy::kIdempotent, endpoints.timeout());
}

// The response to a Take omits a large value, which must then be read from the task's key.
std::expected<std::string, Failure> value_of(const v1::TakenTask& taken, Endpoints& endpoints) {
  if (!taken.task().large()) return taken.task().value();
  etcdserverpb::RangeRequest request;
  request.set_key(fmt::format("{}/{}", taken.queue(), taken.task().item()));
  const auto read = endpoints.read(rpc::etcd::kv::kRange, request);
  if (!read) return std::unexpected(read.error());
  if (read->kvs().empty()) return std::unexpected(Failure{kNegativeResult, "the task was deleted in the meantime", ""});
  return read->kvs(0).value();
}

// Opens the receipt's session, and waits for a task. After a failure, the session is closed again.
Outcome<v1::TasksTaken> open_and_take(const Arguments& arguments, Endpoints& endpoints, const TaskReceipt& receipt,
                                      Duration wait) {
  v1::OpenSession open;
  open.set_session(receipt.session);
  open.set_secret(receipt.secret);
  open.set_ttl_ms(milliseconds_of(arguments.hold).count());
  open.set_description(client::describe_own_session("conclave queue take"));
  // As an idempotent call, this also proves the password, so that its file is followed from now on.
  RETURN_IF_ERROR(endpoints.ask(rpc::sessions::kOpen, open, RetryPolicy::kIdempotent, endpoints.timeout()));
  v1::TakeRequest request;
  *request.mutable_identity() = identity_of(receipt, 1);
  request.mutable_take()->mutable_queues()->Assign(arguments.queues.begin(), arguments.queues.end());
  request.mutable_take()->set_worker(arguments.worker);
  request.mutable_take()->set_up_to_ms(static_cast<uint64_t>(std::max<int64_t>(milliseconds_of(wait).count(), 1)));
  auto taken = endpoints.write(rpc::queues::kTake, request, wait);
  // This is the answer after a sign-out or a new password. The same sequence number gets the same task.
  if (!taken && taken.error().reason == reason::kUnknownOutcome)
    taken = endpoints.write(rpc::queues::kTake, request, wait);
  if (!taken) close_session(endpoints, receipt);
  return taken;
}

Outcome<> print_ticket(const Arguments& arguments, Endpoints& endpoints, TaskReceipt receipt,
                       const v1::TakenTask& taken) {
  ASSIGN_OR_RETURN(const std::string value, value_of(taken, endpoints));
  // Renew the session, so that --for counts from now and not from the start of the wait.
  v1::KeepSession keep;
  *keep.mutable_identity() = identity_of(receipt, 0);
  RETURN_IF_ERROR(endpoints.read(rpc::sessions::kKeepAlive, keep));
  receipt.token = taken.task().token();
  receipt.queue = taken.queue();
  receipt.task = taken.task().item();
  if (arguments.json) {
    print_json(Json::object({json_bytes("queue", receipt.queue),
                             json_bytes("task", receipt.task),
                             {"token", json_number(receipt.token)},
                             {"attempt", json_number(taken.task().attempts() + 1)},
                             json_bytes("value", value),
                             {"headers", headers_json(client::headers_of(taken.task().headers()))},
                             {"ticket", encode(receipt)}}));
  } else {
    const std::string text = fmt::format("{}\n{}\n", encode(receipt), value);
    (void)std::fwrite(text.data(), 1, text.size(), stdout);
  }
  if (std::fflush(stdout) == 0 && std::ferror(stdout) == 0) return {};
  return failed(kLocalIo, "the ticket cannot be written, so the task is given back");
}

Outcome<> run_take(const Arguments& arguments) {
  const auto is_text = [](const std::string& name) { return is_utf8(name); };
  if (!std::ranges::all_of(arguments.queues, is_text) || !is_text(arguments.worker))
    return failed(kUsage, "names must be valid UTF-8");
  if (arguments.hold < kTtlMin || arguments.hold > kHoldTimeMax)
    return failed(kUsage, "--for must be between 2s and 30 days");
  ASSIGN_OR_RETURN(auto endpoints, open_endpoints(arguments.common));
  env::PosixRandom random;
  const Instant give_up_at = boot_clock_now() + (arguments.wait < Duration() ? arguments.hold / 2 : arguments.wait);
  do {
    const TaskReceipt receipt{.session = static_cast<int64_t>(random.next() >> 1 | 1),
                              .secret = fmt::format("{:016x}{:016x}", random.next(), random.next())};
    const Duration wait =
        std::clamp(give_up_at - boot_clock_now(), Duration(), std::min(kTakeTimeMax, arguments.hold / 2));
    ASSIGN_OR_RETURN(const auto taken, open_and_take(arguments, endpoints, receipt, wait));
    if (!taken.tasks().empty()) {
      Outcome<> printed = print_ticket(arguments, endpoints, receipt, taken.tasks(0));
      if (!printed) close_session(endpoints, receipt);
      return printed;
    }
    close_session(endpoints, receipt);
  } while (boot_clock_now() < give_up_at);
  return failed(kNegativeResult, "no task is available");
}

// Completes or fails a task from `queue take`. `sequence` is a fixed request number, so the server applies a repeated
// command only once.
template <class Request, class Fill>
Outcome<> finish_taken_task(const Arguments& arguments, rpc::Method<Request, v1::TaskEnded> method, uint64_t sequence,
                            Fill fill) {
  const std::optional<TaskReceipt> receipt = decode(arguments.ticket);
  if (!receipt) return failed(kUsage, "invalid ticket: use one that `conclave queue take` printed");
  ASSIGN_OR_RETURN(auto endpoints, open_endpoints(arguments.common));
  Request request;
  *request.mutable_identity() = identity_of(*receipt, sequence);
  auto& ends = fill(request);
  ends.set_queue(receipt->queue);
  ends.set_task(receipt->task);
  ends.set_token(receipt->token);
  const Answer ended =
      endpoints.call(method.path, request.SerializeAsString(), RetryPolicy::kIdempotentWrite, arguments.common.timeout);
  if (ended.status.reason == reason::kSessionExpired || ended.status.reason == reason::kNotOwner) {
    return failed(kNegativeResult,
                  "the ticket is no longer valid: the task has ended, or was reassigned after --for expired");
  }
  if (!ended.status.ok()) return std::unexpected(endpoints.failure_of(ended));
  close_session(endpoints, *receipt);
  return {};
}

Outcome<> run_done(const Arguments& arguments) {
  return finish_taken_task(arguments, rpc::queues::kDone, 2, [&](v1::DoneRequest& request) -> v1::Done& {
    request.mutable_done()->set_result(arguments.result);
    return *request.mutable_done();
  });
}

Outcome<> run_failed(const Arguments& arguments) {
  return finish_taken_task(arguments, rpc::queues::kFailed, 3, [&](v1::FailedRequest& request) -> v1::Failed& {
    v1::Failed& failure = *request.mutable_failed();
    failure.set_error(arguments.error);
    if (arguments.retry_after) failure.set_retry_after_ms(static_cast<uint64_t>(arguments.retry_after->count()));
    failure.set_do_not_retry(arguments.no_retry);
    return failure;
  });
}

Outcome<> run_postpone(const Arguments& arguments) {
  return finish_taken_task(arguments, rpc::queues::kPostpone, 5, [&](v1::PostponeRequest& request) -> v1::Postpone& {
    request.mutable_postpone()->set_delay_ms(static_cast<uint64_t>(arguments.retry_after.value_or(0ms).count()));
    return *request.mutable_postpone();
  });
}

}  // namespace

void add_queue_take_verbs(const Command& queue) {
  const auto arguments = std::make_shared<Arguments>();
  const auto add = [&](const char* name, const char* text, Outcome<> (*run)(const Arguments&)) {
    const Command verb = queue.add_subcommand(name, text);
    add_connection_flags(verb, arguments->common);
    verb.on_run([arguments, run] {
      for (std::string& each : arguments->queues) each = strip_trailing_slashes(each);
      return run(*arguments);
    });
    return verb;
  };
  const Command take = add("take", "take one task, and print a ticket for it and its value", &run_take);
  take.add_string_list("QUEUE", arguments->queues, "the task comes from the first queue that has any");
  take.require("QUEUE");
  add_duration_flag(take, "--for", arguments->hold,
                    "reassign the task if it is not finished within this time (default 1m)");
  add_duration_flag(take, "--wait", arguments->wait, "how long to wait for a task (default: half of --for)");
  take.add_string("--name", "TEXT", arguments->worker, "the worker's name, shown to operators");
  add_output_flag(take, arguments->json);
  const char* const receipt = "the ticket that `conclave queue take` printed";
  const Command done = add("done", "mark a taken task as done", &run_done);
  done.add_required("TICKET", arguments->ticket, receipt);
  done.add_string("--result", "TEXT", arguments->result, "the task's result, for a queue that keeps results");
  const Command failure = add("failed", "mark a taken task as failed", &run_failed);
  failure.add_required("TICKET", arguments->ticket, receipt);
  failure.add_string("--error", "TEXT", arguments->error, "the error message to record");
  add_task_time_flag(failure, "--retry-after", arguments->retry_after,
                     "retry the task after this time instead of the queue's back-off");
  failure.add_switch("--no-retry", arguments->no_retry, "move the task to QUEUE.dead at once");
  failure.forbid_together("--no-retry", "--retry-after");
  const Command postpone = add("postpone", "run a taken task again later, without counting an attempt", &run_postpone);
  postpone.add_required("TICKET", arguments->ticket, receipt);
  add_task_time_flag(postpone, "--by", arguments->retry_after, "how long the task waits", kTaskDelayMax);
  postpone.require("--by");
}

}  // namespace conclave::cli
