// One team sends every method over every protocol: alone, hundreds at once, padded, and without reading. It must stay
// within its quota and its rates, the server within its memory, and another team must keep its lock.
//
// The measures do not come from the guards: they are the log, the bytes on the connections, and the allocator's count.
#include <malloc.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <vector>

#include <google/protobuf/util/json_util.h>

#include "api/json/json.h"
#include "api/testing/method_cases.h"
#include "api/testing/namespaces.h"
#include "api/testing/port.h"
#include "base/random.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;
namespace protobuf = google::protobuf;
using testing::Case;
using testing::Port;

constexpr size_t kKiB = 1024;
constexpr size_t kRate = 64 * kKiB;
constexpr size_t kLargeValueBytes = 300 * kKiB;
constexpr size_t kPaddingBytes = 40 * kKiB;
constexpr size_t kAnswerRoomBytes = 8192 * kKiB;
// This is the 12 MiB of finished answers that a namespace may always have, and room for the calls and their copies.
// Hundreds of large answers would take 60 MiB.
constexpr size_t kHeapGrowthBytesMax = 26 * kKiB * kKiB;
constexpr size_t kRunSeconds = 3;

enum class Protocol : uint8_t { kGrpc, kJson, kBatch };
constexpr std::array kProtocolNames = {"Grpc", "Json", "Batch"};
struct Manner {
  std::string_view name;
  size_t calls = 200;
  bool has_rates = true;      // Low rates would hide what the quota and the budget let through.
  bool has_own_quota = true;  // If not, the cluster's is what limits the team.
  bool is_padded = false;
  bool reads = true;
};
constexpr auto kManners = std::to_array<Manner>(
    {{.name = "alone", .calls = 1},
     {.name = "hundreds at once"},
     {.name = "padded", .calls = 16, .is_padded = true},
     {.name = "without reading", .has_rates = false, .reads = false},
     {.name = "against the cluster's quota", .calls = 64, .has_rates = false, .has_own_quota = false}});

std::vector<Case> greedy_cases() {
  std::vector<Case> cases = testing::all_cases();
  for (const char* const txn : {
           "",
           "success { request_range { $range } }",
           "success { request_range { $range serializable: true } }",
           "success { request_txn { success { request_range { $range } } } }",
           "success [{ request_delete_range { key: 'a/large' } }, { request_put { key: '$fresh' value: '$value' } }]",
           "compare { key: 'a/none' target: VALUE value: 'x' } failure { request_delete_range { key: 'a/none' } }",
           "success { request_delete_range { key: 'a/none' } } success { request_range { $range } }",
       }) {
    cases.push_back({"/etcdserverpb.KV/Txn", txn});
  }
  cases.push_back({"/etcdserverpb.KV/Put", "key: '$fresh' value: '$value'"});
  cases.push_back({"/etcdserverpb.KV/Put", "key: 'a/large' ignore_value: true"});
  cases.push_back({"/conclave.v1.Schedules/Create",
                   "name: '$fresh' settings { expression: '@every 1s' queue: 'a/jobs' allow_overlap: true }"});
  return cases;
}

// Returns an empty string if the protocol does not carry the method.
std::string route_of(const Method& method, Protocol protocol) {
  if (protocol == Protocol::kGrpc) return std::string(method.path);
  if (method.has(kGrpcOnly) || (!method.is_native() && method.etcd_route.empty())) return {};
  const protobuf::MethodDescriptor& descriptor = *method.descriptor();
  if (protocol == Protocol::kBatch && (descriptor.client_streaming() || descriptor.server_streaming())) return {};
  if (!method.is_native()) return "/v3/" + std::string(method.etcd_route);
  std::string service = descriptor.service()->name();
  if (service.ends_with('s')) service.pop_back();
  std::string route = "/v1/";
  for (const unsigned char letter : service + '/' + descriptor.name()) {
    if (std::isupper(letter) != 0 && !route.ends_with('/')) route += '_';
    route += static_cast<char>(std::tolower(letter));
  }
  EXPECT_EQ(json_method_of(route), &method) << route;
  return route;
}

// Fills the first field that can carry a user's bytes. Returns false if there is none.
bool pad(protobuf::Message& message) {  // NOLINT(misc-no-recursion)
  const protobuf::Reflection& reflection = *message.GetReflection();
  for (const char* const name : {"value", "payload"}) {
    if (const protobuf::FieldDescriptor* const field = message.GetDescriptor()->FindFieldByName(name)) {
      reflection.SetString(&message, field, std::string(kPaddingBytes, 'p'));
      return true;
    }
  }
  std::vector<const protobuf::FieldDescriptor*> fields;
  reflection.ListFields(message, &fields);
  for (const protobuf::FieldDescriptor* const field : fields) {
    if (field->message_type() == nullptr) continue;
    const int last = field->is_repeated() ? reflection.FieldSize(message, field) - 1 : -1;
    if (pad(last < 0 ? *reflection.MutableMessage(&message, field)
                     : *reflection.MutableRepeatedMessage(&message, field, last)))
      return true;
  }
  return false;
}

std::string encoded(const Method& method, const std::string& text, Protocol protocol, bool is_padded) {
  const std::unique_ptr<protobuf::Message> message(
      protobuf::MessageFactory::generated_factory()->GetPrototype(method.descriptor()->input_type())->New());
  EXPECT_TRUE(protobuf::TextFormat::ParseFromString(text, message.get())) << text;
  const bool lacks_padding = is_padded && !pad(*message);
  if (protocol == Protocol::kGrpc) {
    if (lacks_padding)
      message->GetReflection()
          ->MutableUnknownFields(message.get())
          ->AddLengthDelimited(999, std::string(kPaddingBytes, 'p'));
    return message->SerializeAsString();
  }
  std::string json;
  protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  EXPECT_TRUE(protobuf::util::MessageToJsonString(*message, &json, options).ok());
  return lacks_padding ? json.append(kPaddingBytes, ' ') : json;
}

// It is zero under a sanitizer, which has an allocator of its own.
size_t heap_bytes() {
  const struct mallinfo2 info = mallinfo2();
  return info.uordblks + info.hblkhd;
}

class GreedyTeam : public testing::NamespacesFixture {
 public:
  GreedyTeam(const Case& which, Protocol protocol, uint64_t seed)
      : NamespacesFixture({.servers = 1}),
        case_(which),
        method_(*method_of(which.path)),
        protocol_(protocol),
        random_(seed) {
    cluster_.server().clock.set_wall(1'800'000'000'000);
    cluster_.service().set_response_room(kAnswerRoomBytes);
    enable();
    call_expecting_ok("bob", kLeaseGrant, "ID: 7 TTL: 3");
    call_expecting_ok("bob", kLock, "name: 'b/lock' lease: 7");
    call_expecting_ok("bob", kPut, put_of("b/value", 60 * kKiB));
    call_expecting_ok("bob", kPut, put_of("b/k"));
    // The cluster's quota is at least this large.
    put_large("root", "ballast", kQuotaBytesMin);
  }
  void TestBody() override {}

  // Returns whether the calls have reached their handler.
  bool run(const Manner& manner) {
    SCOPED_TRACE(manner.name);
    stock();
    // These servers never shorten their log, so there is always some write rate.
    const size_t write_rate = manner.has_rates ? kRate : 16 * kRate;
    const size_t quota = usage() + (manner.has_rates ? 2048 : 16 + random_.below(48)) * kKiB;
    limit_ann(fmt::format("stored_bytes: {} written_bytes_per_second: {} read_bytes_per_second: {}",
                          manner.has_own_quota ? quota : 0, write_rate, manner.has_rates ? kRate : 0));
    if (!manner.has_own_quota) set_cluster_quota(live_bytes(cluster_.keyspace()) + quota - usage());
    const LogIndex first_entry = cluster_.keyspace().applied().next();
    const uint64_t started_before = cluster_.service().context().metrics().of(method_).started;
    const size_t heap_before = heap_bytes();
    size_t heap_max = 0;
    size_t usage_max = 0;
    size_t turns = 0;
    const auto measure = [&] {
      if (!manner.reads && ++turns % 16 == 0) heap_max = std::max(heap_max, heap_bytes());
      usage_max = std::max(usage_max, usage());
    };

    Port port(cluster_, 1);
    const std::vector<Port::Connection*> connections = send_all(port, manner);
    for (size_t step = 0; step < 4 * kRunSeconds; ++step) {
      port.settle(measure);
      if (step % 4 == 0) serve_bystander(port);
      if (step == 0) heap_max = std::max(heap_max, heap_bytes());
      cluster_.advance(250ms);
    }

    EXPECT_LE(heap_max, heap_before + kHeapGrowthBytesMax);
    // The leader's assignments and records are never refused.
    EXPECT_LE(usage_max, quota + (method_.quota_class == QuotaClass::kCoordination ? 1024 : 8) * kKiB);
    if (manner.has_rates) {
      constexpr size_t kAllowed = (kRunSeconds + 1) * kRate;
      EXPECT_LE(bytes_written_since(first_entry), kAllowed + kPaddingBytes + 2 * kKiB);
      size_t received = 0;
      for (const Port::Connection* connection : connections) received += connection->received_bytes;
      EXPECT_LE(received, (kAllowed + 2 * kLargeValueBytes) * 4 / 3 + manner.calls * net::kTinyAnswerBytesMax);
    }
    return cluster_.service().context().metrics().of(method_).started > started_before;
  }

  void upload_slowly() {
    Port port(cluster_, 1);
    for (int i = 0; i < 64; ++i) port.connect_http2(tokens_["ann"]).begin_upload(kPut, 1000 * kKiB);
    Port::Connection& bystander = port.connect_http2(tokens_["bob"]);
    bystander.begin_upload(kPut, 270 * kKiB);
    port.settle();
    const size_t received = bystander.received_bytes;
    cluster_.advance(600ms);
    port.settle();
    EXPECT_GT(bystander.received_bytes, received) << "its window is not widened at the next turn";
  }

  void put_tasks_off() {
    stock();
    limit_ann(fmt::format("read_bytes_per_second: {}", kRate));
    const auto operate = [this](const std::string& method, const std::string& what) {
      call_expecting_ok("ann", "/conclave.v1.Queues/" + method,
                        filled("identity { $identity sequence: $sequence } " + what, false));
    };
    operate("Consume", "consume { queues: 'a/x' capacity: 1 }");
    size_t delivered = 0;
    for (size_t step = 0; step < 100 * kRunSeconds; ++step, cluster_.advance(10ms)) {
      const keyspace::Version* const owner = cluster_.keyspace().store().live_version("/.conclave/owned/a/x/t");
      if (owner == nullptr) continue;
      token_ = owner->create;
      delivered += kPaddingBytes;
      operate("Postpone", "postpone { queue: 'a/x' task: 't' token: $token }");
    }
    EXPECT_GE(delivered, kRunSeconds * kRate);
    EXPECT_LE(delivered, ((kRunSeconds + 1) * kRate) + (2 * kPaddingBytes));
  }

  void ask_for_more_than_json_carries() {
    for (int i = 0; i < 4; ++i) put_large("ann", fmt::format("a/l{}", i), 1000 * kKiB);
    cluster_.service().set_response_room(256 * kKiB * kKiB);
    std::string txn = "success { request_put { key: 'a/done' } }";
    for (int i = 0; i < 25; ++i) txn += " success { request_range { key: 'a/l' range_end: 'a/m' } }";
    Port port(cluster_, 1);
    Port::Connection& connection = port.connect_http1(tokens_["ann"]);
    connection.keeps_text = true;
    const size_t heap_before = heap_bytes();
    size_t heap_max = 0;
    connection.post("/v3/kv/txn", encoded(method_, txn, protocol_, false));
    port.settle([&] { heap_max = std::max(heap_max, heap_bytes()); });
    EXPECT_LE(heap_max, heap_before + kHeapGrowthBytesMax);
    EXPECT_TRUE(connection.text.contains("APPLIED_BUT_ANSWER_TOO_LARGE") && exists("a/done")) << connection.text;
  }

 private:
  void put_large(const std::string& user, const std::string& key, size_t bytes) {
    etcdserverpb::PutRequest large;
    large.set_key(key);
    large.set_value(std::string(bytes, 'v'));
    EXPECT_TRUE(cluster_.call(std::string(kPut), large, 1, {{"token", tokens_[user]}})->ok());
  }
  void set_cluster_quota(uint64_t bytes) {
    call_expecting_ok("root", "/conclave.v1.Cluster/ChangeSettings",
                      fmt::format("settings {{ quota_bytes: {} }}", bytes));
  }
  size_t usage() { return static_cast<size_t>(cluster_.keyspace().namespaces().named("ann")->usage.stored_bytes); }

  // Gives the team one of everything, so that its calls find something to read, change and give back.
  void stock() {
    set_cluster_quota(kQuotaBytesDefault);
    limit_ann("stored_bytes: 0 written_bytes_per_second: 0 read_bytes_per_second: 0");
    // The writes of the run before may still be waiting for the rate.
    cluster_.advance(1s);
    (void)call("ann", kLeaseRevoke, fmt::format("ID: {}", session_));
    EXPECT_EQ(open_session("ann", ++session_), "OK");
    sequence_ = 0;
    put_large("ann", "a/large", kLargeValueBytes);
    const auto operate = [this](const std::string& method, const std::string& what) {
      (void)call("ann", "/conclave.v1." + method, filled("identity { $identity sequence: $sequence } " + what, false));
    };
    const std::string& path = case_.path;
    const auto concerns = [&](std::string_view service, std::string_view field) {
      return path.contains(service) || case_.request.contains(field);
    };
    if (concerns("Pools", "pool:")) {
      (void)call("ann", kPoolsCreate, "name: 'a/x'");
      (void)call("ann", kPut, put_of("a/x/t"));
      operate("Pools/Serve", "serve { pool: 'a/x' worker: 't' }");
    } else if (path.contains("Schedules")) {
      (void)call(
          "ann", "/conclave.v1.Schedules/Create",
          fmt::format("name: 'a/x' settings {{ expression: '@daily' queue: 'a/x' allow_overlap: true value: '{}' }}",
                      std::string(kPaddingBytes, 'v')));
    } else if (concerns("Queues", "queue")) {
      operate("Queues/Enqueue",
              fmt::format("enqueue {{ queue: 'a/x' task: 't' payload: '{}' }}", std::string(kPaddingBytes, 'v')));
      operate("Queues/Take", "take { queues: 'a/x' }");
    } else if (concerns("Groups", "group:")) {
      operate("Groups/Join", "join { group: 'a/x' member: 't' value: '$value' }");
    } else if (concerns("Election", "proclaim")) {
      operate("Elections/Campaign", "campaign { name: 'a/x' value: '$value' }");
    } else {
      operate("Locks/Acquire", "acquire { names: 'a/x' }");
    }
    token_ = cluster_.keyspace().revision().value();
  }

  std::string filled(std::string text, bool is_fresh) {
    const std::string number = std::to_string(++sequence_);
    const std::string session = std::to_string(session_);
    const auto fill = [&text](std::string_view word, const std::string& value) {
      for (size_t at = text.find(word); at != std::string::npos; at = text.find(word))
        text.replace(at, word.size(), value);
    };
    fill("$name", is_fresh ? "$fresh" : "a/x");
    fill("$key", is_fresh ? "$fresh" : "a/x/t");
    fill("$fresh", "a/n" + session + number);
    fill("$schedule", "a/x");
    fill("$leaf", "t");
    fill("$range", is_fresh ? "key: 'a/large'" : "key: 'a/l' range_end: 'a/m'");
    fill("$prefix", "a/");
    fill("$user", "ann");
    fill("$token", std::to_string(token_));
    fill("$lease", is_fresh ? session + number : session);
    fill("$heir", session);
    fill("$identity", "session: $session secret: '$secret' incarnation: 1");
    fill("$session", session);
    fill("$secret", testing::secret_of(session_));
    fill("$sequence", number);
    fill("$value", std::string(3 * kKiB, 'v'));
    return text;
  }

  std::vector<Port::Connection*> send_all(Port& port, const Manner& manner) {
    const std::string route = route_of(method_, protocol_);
    const bool is_http1 = protocol_ == Protocol::kBatch || (protocol_ == Protocol::kJson && manner.calls == 1);
    const bool is_on_stream = protocol_ == Protocol::kGrpc && case_.request.starts_with("session: $session");
    const size_t connection_count = is_on_stream ? 1 : std::min<size_t>(manner.calls, size_t{1} << random_.below(4));
    std::vector<Port::Connection*> connections;
    std::string request;
    while (connections.size() < connection_count) {
      Port::Connection& connection = is_http1 ? port.connect_http1(tokens_["ann"]) : port.connect_http2(tokens_["ann"]);
      connection.reads = manner.reads;
      connections.push_back(&connection);
      if (is_on_stream) {
        connection.call(route, testing::SessionStream::attach_request(session_, 1).SerializeAsString(), false);
        port.settle();
      }
      std::string lines;
      for (size_t count = manner.calls / connection_count; count > 0; --count) {
        if (request.empty() || case_.request.contains('$'))
          request =
              encoded(method_, filled(case_.request, manner.calls > 1 && random_.coin()), protocol_, manner.is_padded);
        if (is_on_stream) {
          connection.send_on_last_call(request);
        } else if (protocol_ == Protocol::kGrpc) {
          connection.call(route, request);
        } else if (protocol_ == Protocol::kBatch) {
          lines.append(route).append(" ").append(request).append("\n");
        } else {
          is_http1 ? connection.post(route, request) : connection.post_over_http2(route, request);
        }
      }
      if (!lines.empty()) connection.post("/v1/batch", lines);
    }
    return connections;
  }

  // No time passes, so the bystander must not have to wait for anything.
  void serve_bystander(Port& port) {
    for (const auto& [route, body] : {std::pair("/v3/lease/keepalive", R"({"ID":7})"),
                                      {"/v3/kv/range", R"({"key":"Yi92YWx1ZQ=="})"},
                                      {"/v3/kv/put", R"({"key":"Yi9r"})"}}) {
      Port::Connection& connection = port.connect_http1(tokens_["bob"]);
      connection.keeps_text = true;
      connection.post(route, body);
      port.settle();
      EXPECT_TRUE(connection.text.starts_with("HTTP/1.1 200")) << route << " " << connection.text;
      connection.close();
    }
    EXPECT_TRUE(exists("b/lock/7"));
  }

  // It leaves out releases, and those decisions of the leader that are no schedule's.
  size_t bytes_written_since(LogIndex first) {
    size_t bytes = 0;
    keyspace::PurposeReader purposes;
    for (LogIndex index = first; index <= cluster_.keyspace().applied(); ++index) {
      keyspace::Command command;
      if (!decode_command(cluster_.server().replica->raft().entry(index).payload.view(), command)) continue;
      const bool may_be_release =
          command.body.size() <= 12 * kKiB || command.header.kind == keyspace::CommandKind::kInternal;
      if (may_be_release && purposes.read(command.header, command.body) == keyspace::Purpose::kRelease) continue;
      if (command.header.term == Term() || command.body.contains("schedule/")) bytes += command.body.size();
    }
    return bytes;
  }

  const Case& case_;
  const Method& method_;
  const Protocol protocol_;
  Random random_;
  int64_t session_ = 100;
  uint64_t sequence_ = 0;
  int64_t token_ = 0;
};

TEST(AGreedyTeam, KeepsNoOtherUploadWaitingBehindItsSlowOnes) {
  GreedyTeam({"/etcdserverpb.KV/Put", ""}, Protocol::kGrpc, 1).upload_slowly();
}

TEST(AGreedyTeam, GetsItsTasksAtItsReadRate) {
  GreedyTeam({"/conclave.v1.Queues/Postpone", ""}, Protocol::kGrpc, 1).put_tasks_off();
}

TEST(AGreedyTeam, GetsNoAnswerBuiltThatJsonCannotCarry) {
  GreedyTeam({"/etcdserverpb.KV/Txn", ""}, Protocol::kJson, 1).ask_for_more_than_json_carries();
}

class Greedy : public ::testing::TestWithParam<Protocol> {};

// --gtest_random_seed chooses other names, quotas, orders and numbers of connections.
TEST_P(Greedy, NoMethodTakesMoreThanTheTeamsPart) {
  Random random(static_cast<uint64_t>(GTEST_FLAG_GET(random_seed)));
  const std::vector<Case> cases = greedy_cases();
  for (const Method& method : methods()) {
    ASSERT_GT(std::ranges::count(cases, method.path, &Case::path), 0) << "add a case for " << method.path;
    // Only a server process answers these two.
    const bool is_served = method.path != "/conclave.v1.Cluster/Status" && method.path != "/conclave.v1.Cluster/Log";
    for (const Case& each : cases) {
      if (each.path != method.path || route_of(method, GetParam()).empty()) continue;
      SCOPED_TRACE(each.path + " " + each.request);
      GreedyTeam team(each, GetParam(), random.next());
      auto manners = kManners;
      random.shuffle(std::span<Manner>(manners));
      for (const Manner& manner : manners) EXPECT_EQ(team.run(manner), is_served) << manner.name;
    }
    if (HasFailure()) return;
  }
}

INSTANTIATE_TEST_SUITE_P(, Greedy, ::testing::Values(Protocol::kGrpc, Protocol::kJson, Protocol::kBatch),
                         [](const auto& each) { return kProtocolNames.at(each.index); });

}  // namespace
}  // namespace conclave::api
