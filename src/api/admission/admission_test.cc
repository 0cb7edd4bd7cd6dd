// Every way to give something back or to finish, under every pressure; and that none is a way around a limit.
#include <algorithm>
#include <tuple>
#include <vector>

#include "api/testing/namespaces.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;
using testing::Cluster;
using testing::FakeCall;

constexpr size_t kWritesPendingMax = 16;
constexpr size_t kSmallResultBytes = 3000;
constexpr size_t kLargeResultBytes = 5000;

// Ann works through a follower, so that the leader must classify her writes too.
class Team : public testing::NamespacesFixture {
 public:
  static constexpr std::string_view kTxn = "/etcdserverpb.KV/Txn";
  static constexpr int64_t kSession = 5;
  static constexpr int64_t kOtherSession = 6;

  struct Request {
    std::string method;
    std::string text;
    std::string ends;    // a key that it deletes, if any
    std::string writes;  // a key that it puts, if any
  };

  Team() : NamespacesFixture({.servers = 3, .replica = {.writes_pending_max = kWritesPendingMax}}) {
    server_id_ = cluster_.follower();
    enable();
    for (const int64_t session : {kSession, kOtherSession}) EXPECT_EQ(open_session("ann", session), "OK");
  }

  // ---- What ann has ----
  int64_t created(const std::string& key) {
    const keyspace::Version* const version = cluster_.keyspace(server_id_).store().live_version(key);
    EXPECT_NE(version, nullptr) << key;
    return version == nullptr ? 0 : version->create;
  }
  Request session_request(const std::string& method, const std::string& what, const std::string& ends = "",
                          int64_t session = kSession) {
    return {.method = "/conclave.v1." + method, .text = operation(session, what), .ends = ends};
  }
  void run(const std::string& method, const std::string& what, int64_t session = kSession) {
    const Request request = session_request(method, what, "", session);
    call_expecting_ok("ann", request.method, request.text);
  }
  int64_t take(const std::string& task, const std::string& settings = "", size_t bytes = 1) {
    call_expecting_ok("ann", kQueuesCreate, "name: 'a/q' settings { open: true " + settings + " }");
    call_expecting_ok("ann", kPut, put_of("a/q/" + task, bytes));
    run("Queues/Take", "take { queues: 'a/q' count: 1000 }");
    return created("/.conclave/owned/a/q/" + task);
  }
  Request end_task(const std::string& method, const std::string& field, int64_t token, const std::string& more = "") {
    return session_request("Queues/" + method,
                           fmt::format("{} {{ queue: 'a/q' task: 't' token: {} {} }}", field, token, more),
                           "/.conclave/owned/a/q/t");
  }
  int64_t lead(bool has_rival) {
    run("Elections/Campaign", "campaign { name: 'a/e' }");
    if (has_rival) {
      open_calls_.push_back(call("ann", "/conclave.v1.Elections/Campaign",
                                 operation(kOtherSession, "campaign { name: 'a/e' value: 'rival' }")));
    }
    return created("a/e/5");
  }
  int64_t serve() {
    call_expecting_ok("ann", kPoolsCreate, "name: 'a/p'");
    call_expecting_ok("ann", kPut, put_of("a/p/i"));
    run("Pools/Serve", "serve { pool: 'a/p' worker: 'w' }");
    cluster_.advance(5s);
    return created("/.conclave/owned/a/p/i");
  }
  int64_t lock() { return hold("ann", kSession, "a/l"); }
  void put(const std::string& key) { call_expecting_ok("ann", kPut, put_of(key)); }
  void lock_as_etcd() {
    call_expecting_ok("ann", kLeaseGrant, "ID: 7 TTL: 60");
    call_expecting_ok("ann", kLock, "name: 'a/l' lease: 7");
  }
  void campaign_as_etcd() {
    call_expecting_ok("ann", kLeaseGrant, "ID: 7 TTL: 60");
    call_expecting_ok("ann", kCampaign, "name: 'a/e' lease: 7");
  }
  static std::string own_identity() { return identity(kSession); }

  // ---- The parts of transactions ----
  static std::string guard(const std::string& key, int64_t token) {
    return fmt::format("compare {{ target: CREATE key: '{}' create_revision: {} }} ", key, token);
  }
  static std::string puts(const std::string& key, size_t bytes, std::string_view branch = "success") {
    return fmt::format("{} {{ request_put {{ {} }} }} ", branch, put_of(key, bytes));
  }
  static std::string deletes(const std::string& key) {
    return fmt::format("success {{ request_delete_range {{ key: '{}' }} }} ", key);
  }
  static std::string nested(const std::string& txn) { return "success { request_txn { " + txn + " } } "; }
  static std::string task_guard(const std::string& task, int64_t token) {
    return guard("/.conclave/owned/a/q/" + task, token) +
           fmt::format("compare {{ target: MOD result: LESS key: 'a/q/{}' mod_revision: {} }} ", task, token);
  }
  static std::string completion(const std::string& task, int64_t token, size_t bytes = kSmallResultBytes) {
    return task_guard(task, token) + deletes("a/q/" + task) + puts("a/results/" + task, bytes);
  }
  static std::string period_record(int64_t token) { return guard("a/l/5", token) + puts("a/l.once/last", 13); }

  // ---- Pressures ----
  void fill_quota() {
    call_expecting_ok("root", kPut, put_of("ballast", kQuotaBytesMin));
    call_expecting_ok("root", "/conclave.v1.Cluster/ChangeSettings",
                      fmt::format("settings {{ quota_bytes: {} }}", kQuotaBytesMin));
  }
  void press_memory(MemoryPressure pressure) { cluster_.service(server_id_).set_memory_pressure(pressure); }
  void limit(const std::string& limits) { limit_ann(limits); }
  void use_up_write_rate() {
    limit_ann("written_bytes_per_second: 100");
    call_expecting_ok("ann", kPut, put_of("a/debt", 100'000));
  }
  void stall_disks(bool is_stalled) {
    for (uint64_t id = 1; id <= 3; ++id) cluster_.server(id).disk_stopped = is_stalled;
  }
  void fill_write_queue() {
    stall_disks(true);
    for (size_t i = 0; i < kWritesPendingMax; ++i) open_calls_.push_back(call("bob", kPut, put_of("b/flood")));
  }
  void age_leaders_backlog() {
    stall_disks(true);
    open_calls_.push_back(call("bob", kPut, put_of("b/flood")));
    cluster_.advance(4s);
  }

 protected:
  static bool is_refused(const FakeCall& call) { return call.outcome().starts_with("8 "); }
  bool refuses(const std::string& txn) { return is_refused(*call("ann", kTxn, txn)); }
  // Completes one task after another, and returns how many passed.
  int complete_until_refused(int count) {
    for (int i = 0; i < count; ++i) {
      const std::string task = std::to_string(i);
      if (refuses(completion(task, created("/.conclave/owned/a/q/" + task)))) return i;
    }
    return count;
  }
  void take_many(int count) {
    call_expecting_ok("ann", kQueuesCreate, "name: 'a/q' settings { open: true }");
    for (int i = 0; i < count; ++i) put(fmt::format("a/q/{}", i));
    run("Queues/Consume", "consume { queues: 'a/q' capacity: 1000 }");
    cluster_.advance(1s);
  }

  std::vector<std::unique_ptr<FakeCall>> open_calls_;
};

using Request = Team::Request;

struct Way {
  std::string_view name;
  Request (*prepare)(Team&);
};

const std::vector<Way>& ways() {
  static const std::vector<Way> kWays = {
      {"Release",
       [](Team& t) {
         return t.session_request("Locks/Release", fmt::format("release {{ name: 'a/l' token: {} }}", t.lock()),
                                  "a/l/5");
       }},
      {"ForceRelease",
       [](Team& t) {
         return Request{"/conclave.v1.Locks/ForceRelease", fmt::format("name: 'a/l' token: {} now: true", t.lock()),
                        "a/l/5", ""};
       }},
      {"Resign",
       [](Team& t) {
         return t.session_request("Elections/Resign", fmt::format("resign {{ name: 'a/e' token: {} }}", t.lead(false)),
                                  "a/e/5");
       }},
      {"ResignToARival",
       [](Team& t) {
         return t.session_request("Elections/Resign", fmt::format("resign {{ name: 'a/e' token: {} }}", t.lead(true)),
                                  "a/e/5");
       }},
      {"Transfer",
       [](Team& t) {
         return t.session_request("Elections/Transfer",
                                  fmt::format("transfer {{ name: 'a/e' token: {} to: 6 }}", t.lead(true)), "a/e/5");
       }},
      {"Leave",
       [](Team& t) {
         t.run("Groups/Join", "join { group: 'a/g' member: 'm' }");
         return t.session_request("Groups/Leave", "leave { group: 'a/g' member: 'm' }", "a/g/m");
       }},
      {"StopServing",
       [](Team& t) {
         t.serve();
         return t.session_request("Pools/StopServing", "stop_serving { pool: 'a/p' worker: 'w' }", "a/p.workers/w");
       }},
      {"GiveBack",
       [](Team& t) {
         return t.session_request("Pools/GiveBack",
                                  fmt::format("give_back {{ pool: 'a/p' item: 'i' token: {} }}", t.serve()));
       }},
      {"GiveBackForARestart",
       [](Team& t) {
         return t.session_request(
             "Pools/GiveBack", fmt::format("give_back {{ pool: 'a/p' item: 'i' token: {} keep_ms: 9000 }}", t.serve()));
       }},
      {"StopConsuming",
       [](Team& t) {
         t.run("Queues/Consume", "consume { queues: 'a/q' capacity: 1 }");
         return t.session_request("Queues/Consume", "consume { queues: 'a/q' capacity: 0 }");
       }},
      {"Done", [](Team& t) { return t.end_task("Done", "done", t.take("t")); }},
      {"DoneUnique", [](Team& t) { return t.end_task("Done", "done", t.take("t", "unique_for_ms: 60000")); }},
      {"Failed", [](Team& t) { return t.end_task("Failed", "failed", t.take("t"), "error: 'no'"); }},
      {"FailedAndDead",
       [](Team& t) {
         Request request = t.end_task("Failed", "failed", t.take("t", "", 60'000), "do_not_retry: true");
         request.writes = "a/q.dead/t";
         return request;
       }},
      {"CompletingTransaction",
       [](Team& t) {
         return Request{std::string(Team::kTxn), Team::completion("t", t.take("t")), "a/q/t", "a/results/t"};
       }},
      // The libraries put the caller's transaction inside the one that guards it.
      {"NestedCompletingTransaction",
       [](Team& t) {
         return Request{std::string(Team::kTxn),
                        Team::task_guard("t", t.take("t")) +
                            Team::nested(Team::deletes("a/q/t") + Team::puts("a/r", kSmallResultBytes)),
                        "a/q/t", "a/r"};
       }},
      {"OncePerRecord",
       [](Team& t) {
         t.put("a/l.once/last");
         return Request{std::string(Team::kTxn), Team::period_record(t.lock()), "", "a/l.once/last"};
       }},
      {"FirstOncePerRecordWithItsTask",
       [](Team& t) {
         return Request{
             std::string(Team::kTxn),
             Team::guard("a/l/5", t.lock()) + Team::nested(Team::puts("a/q/t", 100) + Team::puts("a/l.once/last", 13)),
             "", "a/l.once/last"};
       }},
      {"Delete",
       [](Team& t) {
         t.put("a/k");
         return Request{"/etcdserverpb.KV/DeleteRange", "key: 'a/k'", "a/k", ""};
       }},
      {"DeleteInATransaction",
       [](Team& t) {
         t.put("a/k");
         return Request{std::string(Team::kTxn), Team::deletes("a/k"), "a/k", ""};
       }},
      {"Unlock",
       [](Team& t) {
         t.lock_as_etcd();
         return Request{"/v3lockpb.Lock/Unlock", "key: 'a/l/7'", "a/l/7", ""};
       }},
      {"ResignAsEtcd",
       [](Team& t) {
         t.campaign_as_etcd();
         return Request{"/v3electionpb.Election/Resign",
                        fmt::format("leader {{ name: 'a/e' key: 'a/e/7' rev: {} lease: 7 }}", t.created("a/e/7")),
                        "a/e/7", ""};
       }},
      {"Revoke",
       [](Team& t) {
         t.lock_as_etcd();
         return Request{"/etcdserverpb.Lease/LeaseRevoke", "ID: 7", "a/l/7", ""};
       }},
      {"Close",
       [](Team& t) {
         t.lock();
         return Request{"/conclave.v1.Sessions/Close", Team::own_identity(), "a/l/5", ""};
       }},
      {"Kill",
       [](Team& t) {
         t.lock();
         return Request{"/conclave.v1.Sessions/Kill", "session: 5", "a/l/5", ""};
       }},
      {"Renew",
       [](Team&) {
         return Request{"/conclave.v1.Sessions/KeepAlive", "identity { " + Team::own_identity() + " }", "", ""};
       }},
  };
  return kWays;
}

struct Pressure {
  std::string_view name;
  void (*apply)(Team&);
  bool refuses_data = true;
};

const std::vector<Pressure>& pressures() {
  static const std::vector<Pressure> kPressures = {
      {"Quota", [](Team& t) { t.fill_quota(); }},
      {"ShortMemory", [](Team& t) { t.press_memory(MemoryPressure::kShort); }},
      {"CriticalMemory", [](Team& t) { t.press_memory(MemoryPressure::kCritical); }},
      {"FullWriteQueue", [](Team& t) { t.fill_write_queue(); }},
      {"LeadersBacklog", [](Team& t) { t.age_leaders_backlog(); }},
      {"NamespaceQuota", [](Team& t) { t.limit("stored_bytes: 1"); }},
      {"NamespaceWriteRate", [](Team& t) { t.use_up_write_rate(); }},
      {"NamespaceReadRate", [](Team& t) { t.limit("read_bytes_per_second: 1"); }, false},
      {"NamespaceCounts", [](Team& t) { t.limit("sessions: 1 leases: 1 watches: 1 waiters: 1 pools: 1 queues: 1"); },
       false},
  };
  return kPressures;
}

class AdmissionTable : public Team, public ::testing::WithParamInterface<std::tuple<size_t, size_t>> {};

TEST_P(AdmissionTable, ItPassesAndALargeResultBesideItIsRefused) {
  const Pressure& pressure = pressures().at(std::get<1>(GetParam()));
  call_expecting_ok("ann", kQueuesCreate, "name: 'a/other' settings { open: true }");
  call_expecting_ok("ann", kPut, put_of("a/other/t"));
  run("Queues/Take", "take { queues: 'a/other' }", kOtherSession);
  const std::string owner = "/.conclave/owned/a/other/t";
  const std::string large = guard(owner, created(owner)) + deletes("a/other/t") + puts("a/large", kLargeResultBytes);
  const Request request = ways().at(std::get<0>(GetParam())).prepare(*this);
  const int64_t before = cluster_.keyspace(server_id_).revision().value();

  pressure.apply(*this);
  const auto beside = call("ann", kTxn, large);
  const auto way = call("ann", request.method, request.text);
  stall_disks(false);
  cluster_.advance(100ms);

  EXPECT_EQ(way->outcome(), "OK");
  EXPECT_FALSE(!request.ends.empty() && exists(request.ends));
  if (!request.writes.empty()) {
    const keyspace::Version* const written = cluster_.keyspace(server_id_).store().live_version(request.writes);
    EXPECT_TRUE(written != nullptr && written->mod > before);
  }
  EXPECT_EQ(is_refused(*beside), pressure.refuses_data) << beside->outcome();
  EXPECT_EQ(exists("a/large"), !pressure.refuses_data);
}

INSTANTIATE_TEST_SUITE_P(, AdmissionTable,
                         ::testing::Combine(::testing::Range(size_t{0}, ways().size()),
                                            ::testing::Range(size_t{0}, pressures().size())),
                         [](const auto& cell) {
                           return fmt::format("{}Under{}", ways().at(std::get<0>(cell.param)).name,
                                              pressures().at(std::get<1>(cell.param)).name);
                         });

// The pressures that depend on the state. The lanes of the overloaded know only a command's form.
class NoWayAround : public Team, public ::testing::WithParamInterface<size_t> {
 protected:
  void press() { pressures().at(GetParam()).apply(*this); }
};

TEST_P(NoWayAround, AGuardMustBeALiveClaim) {
  const int64_t token = take("t");
  const int64_t lock_token = lock();
  for (const char* const key : {"a/q/unowned", "a/plain/5"}) put(key);
  call_expecting_ok("ann", kLeaseGrant, "ID: 7 TTL: 60");
  call_expecting_ok("ann", kPut, "key: 'a/leased/key' lease: 7");
  press();
  EXPECT_TRUE(refuses(completion("t", token + 1)));
  EXPECT_TRUE(refuses(completion("unowned", 0)));
  EXPECT_TRUE(refuses(guard("a/q/t", created("a/q/t")) + deletes("a/q/t") + puts("a/r", 1000)));
  EXPECT_TRUE(refuses(period_record(lock_token + 1)));
  EXPECT_TRUE(refuses(guard("a/plain/5", created("a/plain/5")) + puts("a/plain.once/last", 13)));
  EXPECT_TRUE(refuses(guard("a/leased/key", created("a/leased/key")) + puts("a/leased.once/last", 13)));
  EXPECT_FALSE(refuses(completion("t", token)));
}

TEST_P(NoWayAround, OnlyTheBranchThatFinishesMayPut) {
  const int64_t token = take("t");
  const std::string guarded = task_guard("t", token);
  const std::string locked = guard("a/l/5", lock());
  press();
  EXPECT_TRUE(refuses(guarded + puts("a/r", 1000)));
  EXPECT_TRUE(refuses(locked + puts("a/r", 1000)));
  EXPECT_TRUE(refuses(completion("t", token, 1) + puts("a/r", 1000, "failure")));
  EXPECT_TRUE(refuses(guarded + puts("a/r", 1000) + nested(guard("a/never", 1) + deletes("a/q/t"))));
  EXPECT_TRUE(refuses(guarded + nested(guard("a/never", 1) + deletes("a/q/t") + puts("a/r", 1000, "failure"))));
  EXPECT_TRUE(refuses(completion("t", token, 3000) + puts("a/r", 3000)));
  EXPECT_TRUE(refuses(completion("t", token) + "success { request_range { key: 'a/' range_end: 'a0' } }"));
}

TEST_P(NoWayAround, AClaimFinishesOnce) {
  const int64_t token = take("t");
  const std::string record = period_record(lock());
  press();
  std::vector<std::unique_ptr<FakeCall>> calls;
  for (int i = 0; i < 5; ++i) {
    calls.push_back(send("ann", kTxn, completion("t", token, 1) + puts(fmt::format("a/r{}", i), 1000)));
    calls.push_back(send("ann", kTxn, record + puts(fmt::format("a/s{}", i), 1000)));
  }
  cluster_.advance(1s);
  EXPECT_EQ(std::ranges::count_if(calls, &FakeCall::ok), 2);
  EXPECT_TRUE(refuses(completion("t", token)));
  EXPECT_TRUE(refuses(record + puts("a/again", 1000)));
}

TEST_P(NoWayAround, ARetryWhileTheCompletionIsInFlightIsToldToTryAgain) {
  const int64_t token = take("t");
  press();
  stall_disks(true);
  const auto first = call("ann", kTxn, completion("t", token));
  const auto retry = call("ann", kTxn, completion("t", token));
  stall_disks(false);
  cluster_.advance(1s);
  EXPECT_TRUE(first->ok());
  EXPECT_TRUE(is_refused(*retry));
  EXPECT_NE(retry->outcome(), kNoSpace);
}

TEST_P(NoWayAround, ACompletionThatHadNoEffectMayBeRepeated) {
  const int64_t token = take("t");
  press();
  EXPECT_FALSE(refuses(guard("a/never", 1) + completion("t", token)));
  EXPECT_FALSE(refuses(completion("t", token)));
  EXPECT_TRUE(exists("a/results/t"));
}

INSTANTIATE_TEST_SUITE_P(, NoWayAround, ::testing::Values(0, 1, 2, 5, 6),
                         [](const auto& each) { return std::string(pressures().at(each.param).name); });

using CompletionReserve = Team;

TEST_F(CompletionReserve, OfANamespacesQuotaEndsBeforeThatOfItsSessions) {
  take_many(400);
  limit_ann(fmt::format("stored_bytes: {}", describe("ann").usage().stored_bytes()));
  const int completed = complete_until_refused(400);
  EXPECT_GT(completed, 150);
  EXPECT_LT(completed, 200) << "512 KiB";
  EXPECT_EQ(open_session("ann", 7), "OK");
  run("Queues/Done", fmt::format("done {{ queue: 'a/q' task: '399' token: {} }}", created("/.conclave/owned/a/q/399")));
}

TEST_F(CompletionReserve, OfTheWriteRateEndsAndComesBack) {
  take_many(400);
  use_up_write_rate();
  const int completed = complete_until_refused(400);
  EXPECT_GT(completed, 250);
  EXPECT_LT(completed, 300) << "1 MiB";
  cluster_.advance(50s);
  EXPECT_FALSE(refuses(completion("399", created("/.conclave/owned/a/q/399"))));
}

TEST_F(CompletionReserve, OfTheQuotaAndOfMemoryEnd) {
  take_many(3);
  const auto completes = [this](const std::string& task) {
    return !refuses(completion(task, created("/.conclave/owned/a/q/" + task)));
  };
  press_memory(MemoryPressure::kCritical);
  EXPECT_TRUE(completes("0"));
  for (int i = 0; i < 34; ++i) {
    const uint64_t own = std::exchange(server_id_, cluster_.leader());
    call_expecting_ok("root", kPut, put_of(fmt::format("ballast{}", i), size_t{1} << 20));
    server_id_ = own;
  }
  EXPECT_FALSE(completes("1"));
  press_memory(MemoryPressure::kNone);
  press_memory(MemoryPressure::kCritical);
  EXPECT_TRUE(completes("1")) << "each shortage has its own reserve";
  press_memory(MemoryPressure::kNone);
  fill_quota();
  EXPECT_FALSE(completes("2"));
  EXPECT_EQ(open_session("ann", 7), "OK");
}

TEST_F(CompletionReserve, DoesNotOpenAClosedNamespaceOrAnOperatorsAlarm) {
  const int64_t token = take("t");
  const std::string alarm = "/etcdserverpb.Maintenance/Alarm";
  call_expecting_ok("root", alarm, "action: ACTIVATE alarm: NOSPACE memberID: 1");
  EXPECT_TRUE(refuses(completion("t", token)));
  call_expecting_ok("root", alarm, "action: DEACTIVATE alarm: NOSPACE memberID: 1");
  grant("bob", "a");
  call_expecting_ok("root", kUpdate, "name: 'ann' closed: true");
  EXPECT_NE(outcome("bob", kTxn, completion("t", token)), "OK");
  EXPECT_FALSE(exists("a/results/t"));
}

}  // namespace
}  // namespace conclave::api
