// Runs the scenarios in testdata/*.txt on one server, which leads. testdata/README.md lists their commands.
//
// To regenerate the traces, run this and review the diff:
//   CONCLAVE_REWRITE=1 coordination_script_test
#include <list>
#include <map>
#include <memory>
#include <regex>
#include <sstream>
#include <string>
#include <utility>

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include "base/testing/scenario_files.h"
#include "coordination/inspection/session_calls.h"
#include "coordination/lock/lock_calls.h"
#include "coordination/pool/pool_calls.h"
#include "coordination/queue/queue_calls.h"
#include "coordination/testing/describe_entry.h"
#include "coordination/testing/fake_backend.h"
#include "coordination/testing/operator_call.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

namespace protobuf = google::protobuf;

InspectionFactory factory_of(const std::string& method) {
  const std::map<std::string, InspectionFactory> factories{
      {"Locks.Break", kBreakLock},           {"Locks.Describe", kDescribeLock},
      {"Locks.ForceRelease", kForceRelease}, {"Locks.RequestRelease", kRequestRelease},
      {"Locks.Validate", kValidateLock},     {"Pools.Create", kCreatePool},
      {"Pools.Declare", kDeclarePool},       {"Pools.Delete", kDeletePool},
      {"Pools.Describe", kDescribePool},     {"Pools.Drain", kDrainWorker},
      {"Pools.Items", kListItems},           {"Pools.Move", kMoveItem},
      {"Pools.Retry", kRetryItems},          {"Pools.Tune", kTunePool},
      {"Pools.Update", kUpdatePool},         {"Queues.Cancel", kCancelTask},
      {"Queues.Create", kCreateQueue},       {"Queues.Declare", kDeclareQueue},
      {"Queues.Delete", kDeleteQueue},       {"Queues.Describe", kDescribeQueue},
      {"Queues.Outcome", kAwaitOutcome},     {"Queues.Purge", kPurgeQueue},
      {"Queues.PurgeSome", kPurgeSome},      {"Queues.Retry", kRetryTasks},
      {"Queues.RetrySome", kRetrySome},      {"Queues.Task", kDescribeTask},
      {"Queues.Tasks", kListTasks},          {"Queues.Update", kUpdateQueue},
      {"Sessions.Break", kBreakSession},     {"Sessions.Kill", kKillSession},
  };
  const auto found = factories.find(method);
  return found == factories.end() ? nullptr : found->second;
}

std::unique_ptr<protobuf::Message> new_message(const protobuf::Descriptor* type) {
  return std::unique_ptr<protobuf::Message>(protobuf::MessageFactory::generated_factory()->GetPrototype(type)->New());
}

std::string text_of(const protobuf::Message& message) {
  protobuf::TextFormat::Printer printer;
  printer.SetSingleLineMode(true);
  std::string text;
  EXPECT_TRUE(printer.PrintToString(message, &text));
  if (text.ends_with(' ')) text.pop_back();
  return text;
}

// Returns the first word, and the rest after a space.
std::pair<std::string, std::string> split_first(const std::string& text) {
  const size_t space = text.find(' ');
  return {text.substr(0, space), space == std::string::npos ? "" : text.substr(space + 1)};
}

// Passes each response on at once, so that a trace has responses and entries in their real order.
class TracingBackend final : public FakeBackend {
 public:
  void send(StreamId /*stream*/, v1::SessionResponse&& response) override { on_response(std::move(response)); }

  std::function<void(v1::SessionResponse)> on_response;
};

class Script {
 public:
  Script() {
    backend_.checks_state = true;
    backend_.enable_all_features();
    backend_.coordinator().set_leading(Term(backend_.term));
    backend_.settle();
    backend_.on_applied = [this](const std::string& body, const keyspace::Applied& applied) {
      trace_entry(body, applied);
    };
    backend_.on_response = [this](v1::SessionResponse response) { trace_response(std::move(response)); };
  }

  // Runs one command until nothing is pending, and returns its trace.
  std::string run(const std::string& line) {
    SCOPED_TRACE("> " + line);
    const auto [command, rest] = split_first(line);
    if (command == "assert") {
      check(rest);
      return "";
    }
    if (command == "quiet") {
      (void)run(rest);
      return "";
    }
    trace_.clear();
    began_at_ = shown_time_ = backend_.now;
    execute(command, rest);
    settle();
    return trace_;
  }

 private:
  struct Client {
    StreamId stream = 0;
    uint64_t incarnation = 1;
    uint64_t sequence = 0;
  };

  void execute(const std::string& command, const std::string& rest) {
    if (command == "open") {
      std::istringstream sessions(rest);
      for (int64_t session = 0; sessions >> session;) open(session);
    } else if (command == "attach") {
      attach(std::stoll(rest));
    } else if (command == "disconnect") {
      backend_.coordinator().close_stream(clients_.at(std::stoll(rest)).stream);
    } else if (command == "expire") {
      backend_.expire_with_lock_delay(std::stoll(rest));
    } else if (command == "put") {
      put(rest);
    } else if (command == "delete") {
      backend_.erase(rest);
    } else if (command == "advance") {
      ASSERT_TRUE(std::regex_match(rest, std::regex("[0-9]+m?s"))) << "a time is written as 5s or 100ms";
      advance(std::chrono::milliseconds(std::stoll(rest) * (rest.ends_with("ms") ? 1 : 1000)));
    } else if (command == "restart") {
      backend_.restart();
    } else if (command == "state") {
      trace_state();
    } else if (const InspectionFactory factory = factory_of(command)) {
      call(command, factory, rest);
    } else {
      ASSERT_TRUE(std::regex_match(command, std::regex("[0-9]+"))) << "no such command";
      request(std::stoll(command), rest);
    }
  }

  void check(const std::string& assertion) const {
    const auto [what, text] = split_first(assertion);
    ASSERT_TRUE((what == "seen" || what == "unseen") && !text.empty()) << "no such assertion";
    EXPECT_EQ(trace_.contains(text), what == "seen") << trace_;
  }

  void open(int64_t session) {
    v1::SessionRequest request;
    request.set_session(session);
    request.mutable_open()->set_secret(TestStream::attach_of(session, 1).attach().secret());
    request.mutable_open()->set_ttl_ms(10'000);
    clients_[session] = {.stream = backend_.open_stream()};
    backend_.coordinator().request(backend_.now, clients_[session].stream, request);
  }

  void attach(int64_t session) {
    Client& client = clients_.at(session);
    client.stream = backend_.open_stream();
    backend_.coordinator().request(backend_.now, client.stream, TestStream::attach_of(session, ++client.incarnation));
  }

  void request(int64_t session, const std::string& text) {
    Client& client = clients_.at(session);
    v1::SessionRequest request;
    ASSERT_TRUE(protobuf::TextFormat::ParseFromString(with_tokens(text), &request));
    request.set_session(session);
    if (request.sequence() == 0 && !request.has_close()) request.set_sequence(++client.sequence);
    backend_.coordinator().request(backend_.now, client.stream, request);
  }

  void call(const std::string& name, InspectionFactory factory, const std::string& text) {
    const protobuf::MethodDescriptor* const method =
        protobuf::DescriptorPool::generated_pool()->FindMethodByName("conclave.v1." + name);
    ASSERT_NE(method, nullptr);
    const std::unique_ptr<protobuf::Message> request = new_message(method->input_type());
    ASSERT_TRUE(protobuf::TextFormat::ParseFromString(with_tokens(text), request.get()));
    const auto on_answer = [this, name, method](const std::string& bytes) {
      const std::unique_ptr<protobuf::Message> response = new_message(method->output_type());
      EXPECT_TRUE(response->ParseFromString(bytes));
      add_line(fmt::format("{} answers {{ {} }}", name, text_of(*response)));
    };
    const auto on_error = [this, name](const v1::Error& error) {
      add_line(fmt::format("{} fails with {}: {}", name, error.reason(), error.message()));
    };
    calls_.emplace_back(backend_, factory, request->SerializeAsString(), on_answer, on_error);
  }

  void put(const std::string& key_and_value) {
    const auto [key, value] = split_first(key_and_value);
    std::string body;
    keyspace::append_bytes_field(body, 1, key);
    keyspace::append_bytes_field(body, 2, value);
    backend_.apply({.kind = keyspace::CommandKind::kPut}, body);
  }

  // Replaces each @KEY with the fencing token of that task, item or claim, so that a command stays right if the
  // revisions shift.
  [[nodiscard]] std::string with_tokens(std::string text) const {
    const std::regex reference("@([^ ]+)");
    for (std::smatch match; std::regex_search(text, match, reference);) {
      const std::string key = match[1];
      std::optional<keyspace::KeyValue> found = backend_.view().get(std::string(kOwnershipKeyPrefix) + key);
      if (!found) found = backend_.view().get(key);
      EXPECT_TRUE(found && found->lease.is_set()) << "nobody has " << key;
      text = fmt::format("{}{}{}", match.prefix().str(), found ? found->create.value() : 0, match.suffix().str());
    }
    return text;
  }

  void settle() {
    for (backend_.settle(); std::ranges::any_of(calls_, &OperatorCall::step);) backend_.settle();
  }

  void advance(Duration time) {
    for (const Instant until = backend_.now + time; backend_.now < until; settle()) {
      Instant next = std::min(until, backend_.coordinator().next_deadline());
      for (const OperatorCall& call : calls_) next = std::min(next, call.deadline());
      backend_.advance(std::max(next - backend_.now, Duration()));
    }
  }

  void add_line(const std::string& line) {
    if (std::exchange(shown_time_, backend_.now) != backend_.now) {
      trace_ += fmt::format("  after {}ms:\n", to_milliseconds(backend_.now - began_at_));
    }
    trace_ += "  " + line + "\n";
  }

  void trace_entry(const std::string& body, const keyspace::Applied& applied) {
    // The clock's ticks would fill the trace. Their effect shows in the times at which the timers end.
    const std::vector<keyspace::RecordChange>& records = applied.effects.records;
    if (applied.events.empty() && records.size() == 1 && records.front().key == kClockRecordKey) return;
    const keyspace::CommandHeader& header = applied.reply.header;
    if (header.session.is_set()) {
      add_line(fmt::format("command of {}#{}", header.session.value(), header.sequence));
    } else {
      add_line(header.term != Term() ? "command of the leader" : "command");
    }
    for (const std::string& line : describe_entry(backend_.view(), body, applied)) add_line("  " + line);
  }

  void trace_response(v1::SessionResponse response) {
    const std::string receiver = response.sequence() == 0
                                     ? std::to_string(response.session())
                                     : fmt::format("{}#{}", response.session(), response.sequence());
    response.clear_session();
    response.clear_sequence();
    response.clear_place();
    add_line(fmt::format("to {}: {}", receiver, text_of(response)));
  }

  void trace_state() {
    const std::string everything(1, '\0');
    (void)backend_.view().scan(keyspace::KeyRange::of(everything, everything), SIZE_MAX,
                               [this](const keyspace::KeyValue& key) {
                                 add_line(describe_key(key));
                                 return true;
                               });
    for (const auto& [key, record] : backend_.keyspace().tables().records()) {
      if (key != keyspace::kFeatureLevelRecordKey) add_line(describe_record(key, record));
    }
  }

  TracingBackend backend_;
  std::map<int64_t, Client> clients_;
  std::list<OperatorCall> calls_;
  std::string trace_;
  Instant began_at_;
  Instant shown_time_;
};

class ScriptTest : public testing::TestWithParam<std::string> {};

TEST_P(ScriptTest, ProducesTheExpectedTrace) {
  Script script;
  check_scenario(GetParam(), [&](const std::string& command) { return script.run(command); });
}

INSTANTIATE_TEST_SUITE_P(Scenarios, ScriptTest, testing::ValuesIn(scenarios_in(CONCLAVE_COORDINATION_TESTDATA)),
                         scenario_name);

}  // namespace
}  // namespace conclave::coordination
