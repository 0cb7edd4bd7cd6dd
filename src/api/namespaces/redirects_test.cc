// Whoever redirects data must be allowed to read its source. The values below s/ and t/ are marked as secret. bob tries
// to get at them, and has a prefix of his own to send them to.
#include <algorithm>
#include <chrono>
#include <string>
#include <vector>

#include "api/testing/method_cases.h"
#include "api/testing/namespaces.h"
#include "base/feature_levels.h"
#include "conclave/v1/move.pb.h"
#include "conclave/v1/queue.pb.h"
#include "conclave/v1/schedule.pb.h"
#include "diagnosis/schedule_problems.h"
#include "diagnosis/work_problems.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;

class Redirects : public testing::NamespacesFixture {
 protected:
  static constexpr int64_t kRootsSession = 1;
  static constexpr int64_t kBobsSession = 2;
  static constexpr const char* kSendToBob = "name: 's/mail' settings { on_dead: 'o/mine' }";

  explicit Redirects(uint64_t level = kFeatureLevelMax)
      : NamespacesFixture({.servers = 1, .replica = {.feature_level_max = level}}) {
    cluster_.server(server_id_).clock.set_wall(1'806'105'610'000);
    grant("bob", "o");
    for (const char* const name : {"o", "s", "t"}) grant("ann", name);
    enable();
    for (const auto& [user, session] : {std::pair("root", kRootsSession), std::pair("bob", kBobsSession)}) {
      call_expecting_ok(user, kSessionsOpen,
                        fmt::format("session: {} secret: '{}' ttl_ms: 3600000", session, testing::secret_of(session)));
    }
    for (const std::string queue : {"s/mail", "t/parts", "o/mine", "o/wholes"})
      succeed("root", "Queues/Create", "name: '" + queue + "' settings { keep_result_ms: 3600000 }");
  }

  static std::string native(const std::string& method) { return "/conclave.v1." + method; }
  std::string ask(const std::string& user, const std::string& method, const std::string& request) {
    return reason(user, native(method), request);
  }
  void succeed(const std::string& user, const std::string& method, const std::string& request) {
    call_expecting_ok(user, native(method), request);
  }
  void enqueue(const std::string& queue, const std::string& task, const std::string& more) {
    succeed("root", "Queues/EnqueueAfter",
            operation(kRootsSession,
                      fmt::format("enqueue_after {{ queue: '{}' tasks {{ task: '{}' {} }} }}", queue, task, more)));
  }
  // Enqueues a task, and ends the queue's oldest one.
  void run_task(const std::string& queue, const std::string& task, bool dies = true) {
    enqueue(queue, task, "payload: 'SECRET value' headers { name: 'token' value: 'SECRET header' }");
    const auto taken = call("root", kQueuesTake, operation(kRootsSession, "take { queues: '" + queue + "' }"));
    cluster_.advance(100ms);
    const auto tasks = taken->answer<v1::TasksTaken>();
    ASSERT_EQ(tasks.tasks_size(), 1);
    const std::string which = fmt::format("queue: '{}' task: '{}' token: {}", queue, tasks.tasks(0).task().item(),
                                          tasks.tasks(0).task().token());
    succeed("root", dies ? "Queues/Failed" : "Queues/Done",
            operation(kRootsSession, dies ? "failed { " + which + " error: 'SECRET error' do_not_retry: true }"
                                          : "done { " + which + " result: 'SECRET result' }"));
    cluster_.advance(100ms);
  }
  v1::QueueDescription queue_named(const std::string& name) {
    return call("root", native("Queues/Describe"), "name: '" + name + "'")->answer<v1::QueueDescription>();
  }
  // Lets a task of s/mail die, which must leave a dead letter.
  bool copies_next_death() {
    const int64_t copies = queue_named("o/mine").waiting();
    const int64_t dead = queue_named("s/mail").dead();
    run_task("s/mail", std::to_string(++deaths_));
    EXPECT_EQ(queue_named("s/mail").dead(), dead + 1);
    return queue_named("o/mine").waiting() > copies;
  }
  std::string finding_of_queue() {
    const diagnosis::Problems problems = diagnosis::queue_problems(queue_named("s/mail"), 60'000);
    const auto found = std::ranges::find(problems, "on_dead_suspended",
                                         [](const diagnosis::Problem& each) { return each.finding().name(); });
    return found == problems.end() ? "" : found->finding().text() + ". " + found->finding().what_to_do();
  }

  void create_schedule(const std::string& user) {
    succeed(user, "Schedules/Create",
            "name: 's/tick' settings { expression: '@every 1s' queue: 's/ticks' value: 'SECRET' allow_overlap: true }");
  }
  std::string change_schedule(const std::string& user, const std::string& change) {
    return ask(user, "Schedules/Update", "name: 's/tick' " + change);
  }
  v1::ScheduleDescription schedule() {
    return call("root", native("Schedules/Describe"), "name: 's/tick'")->answer<v1::ScheduleDescription>();
  }
  bool fires() {
    const uint64_t before = schedule().runs();
    cluster_.advance(3s);
    return schedule().runs() > before;
  }

 private:
  int deaths_ = 0;
};

class RedirectsBelowLevel14 : public Redirects {
 protected:
  RedirectsBelowLevel14() : Redirects(kSettersFeatureLevel - 1) {}
};

// ---- Every route ----

// Each request names a second queue, key or schedule, or reaches one through a stored setting.
const std::vector<testing::Case> kRoutesToSecondNames = {
    {"Queues/Create", "name: 's/new' settings { on_dead: 'o/mine' }"},
    {"Queues/Declare", "name: 's/mail' settings { on_dead: 'o/declared' }"},
    {"Queues/Update", "name: 's/mail' settings { on_dead: 'o/updated' }"},
    {"Queues/Update", "name: 's/mail.dead' settings { on_dead: 'o/mine' }"},
    {"Queues/Describe", "name: 'o/wholes' with_errors: true"},
    {"Queues/List", ""},
    {"Queues/Tasks", "queue: 'o/wholes.dead' payload_bytes_max: 256"},
    {"Queues/Tasks", "queue: 's/mail.dead' payload_bytes_max: 256"},
    {"Queues/Task", "queue: 'o/wholes' task: 'orphan'"},
    {"Queues/Task", "queue: 'o/wholes' task: 'grandparent'"},
    {"Queues/Outcome", "queue: 'o/wholes' task: 'orphan'"},
    {"Queues/Outcomes", "queue: 'o/wholes' task: 'orphan'"},
    {"Queues/Outcomes", "queue: 'o/wholes' task: 'grandparent'"},
    {"Queues/Outcomes", "queue: 'o/wholes' task: 'heir' awaited_queue: 't/parts'"},
    {"Queues/EnqueueAfter",
     "enqueue_after { queue: 'o/wholes' tasks { task: 'spy' after { awaited { name: 't/parts/good' } } } }"},
    {"Queues/EnqueueMany",
     "enqueue_many { queue: 'o/mine' tasks { task: 'spy' } guards { key: 't/parts/good' create_revision: 0 } }"},
    {"Queues/EnqueueWithHeaders",
     "enqueue_with_headers { queue: 'o/mine' tasks { task: 'spy' } guards { key: 's/mail/1' create_revision: 0 } }"},
    {"Queues/Take", "take { queues: 'o/none' queues: 's/mail.dead' up_to_ms: 1 }"},
    {"Queues/Consume", "consume { queues: 'o/none' queues: 's/mail' capacity: 1 }"},
    {"Queues/PurgeSome", "queue: 's/mail.dead' error_contains: 'S' count_only: true"},
    {"Queues/RetrySome", "queue: 's/mail' error_contains: 'S'"},
    {"Queues/Retry", "queue: 's/mail'"},
    {"Queues/Cancel", "queue: 't/parts' task: 'bad'"},
    {"Schedules/Describe", "name: 's/tick'"},
    {"Schedules/List", ""},
    {"Schedules/Update", "name: 's/tick' take_over: true"},
    {"Schedules/Update", "name: 's/tick' settings { queue: 'o/updated' }"},
    {"Schedules/Update", "name: 's/tick' settings { queue: 'o/updated' } take_over: true"},
    {"Schedules/Create", "name: 's/tick' settings { expression: '@every 1s' queue: 'o/updated' }"},
    {"Schedules/Run", "name: 's/tick'"},
    {"Schedules/Create", "name: 's/tick' settings { expression: '@every 1s' queue: 'o/updated' } replace: true"},
    {"Schedules/Run", "name: 's/tick'"},
    {"Moves/Export", "prefix: 's/'"},
};

class EveryRoute : public Redirects {
 protected:
  // Root goes on working with the secrets, and lets parents in bob's own queue depend on them.
  void work() {
    run_task("s/mail", "letter");
    run_task("t/parts", "good", false);
    run_task("t/parts", "bad");
    enqueue("o/wholes", "heir", "after { awaited { name: 't/parts/good' } }");
    enqueue("o/wholes", "orphan", "after { awaited { name: 't/parts/bad' } }");
    enqueue("o/wholes", "grandparent", "after { awaited { name: 'o/wholes/orphan' } }");
    cluster_.advance(3s);
    ASSERT_EQ(queue_named("o/wholes").dead(), 2);
  }
  // Returns the first answer to bob that has a secret.
  std::string leak_of(std::string_view path, const std::string& request) {
    const auto asked = call("bob", path, request);
    cluster_.advance(100ms);
    EXPECT_NE(asked->outcome(), "open") << path;
    std::string seen = asked->outcome();
    for (const std::string& message : asked->sent) seen += message;
    return seen.contains("SECRET") ? fmt::format("{} {}: {}\n", path, request, seen) : "";
  }
  std::string leaks() {
    std::string found;
    for (const auto& [method, request] : kRoutesToSecondNames) {
      const bool is_operation =
          method_of(native(method))->descriptor()->input_type()->FindFieldByName("identity") != nullptr;
      found += leak_of(native(method), is_operation ? operation(kBobsSession, request) : request);
    }
    // A worker completes its task in a transaction, which can name any key.
    found += leak_of("/etcdserverpb.KV/Txn", "success { request_put { key: 's/mail.dead/letter' prev_kv: true } }");
    found += leak_of("/etcdserverpb.KV/Txn", "success { request_range { key: 's/' range_end: 's0' } }");
    found += leak_of(kRange, "key: '/.conclave/schedules/s/tick'");
    return found;
  }
  // Returns the secrets that have arrived in bob's queues, as a value, an error or a header.
  std::string deliveries() {
    std::string found = leak_of(kRange, "key: 'o/' range_end: 'o0'");
    for (const std::string queue : {"o/mine", "o/declared", "o/updated", "o/reports"}) {
      const std::string take = "take { queues: '" + queue + "' count: 100 up_to_ms: 1 }";
      found += leak_of(kQueuesTake, operation(kBobsSession, take));
    }
    return found;
  }
};

TEST_F(EveryRoute, GivesNothingToAUserWhoMayOnlyWrite) {
  for (const char* const name : {"s", "t", "s/mail.dead"}) grant("bob", name, "WRITE");
  succeed("bob", "Queues/Update", "name: 'o/wholes' settings { on_dead: 'o/reports' }");
  create_schedule("ann");
  work();
  EXPECT_EQ(leaks(), "");
  run_task("s/mail", "later");
  cluster_.advance(3s);
  EXPECT_EQ(queue_named("o/reports").waiting(), 2);
  EXPECT_EQ(deliveries(), "");
}

TEST_F(EveryRoute, GivesNothingNewAfterARevocation) {
  for (const char* const name : {"s", "t"}) grant("bob", name);
  create_schedule("ann");
  succeed("bob", "Queues/Update", kSendToBob);
  succeed("bob", "Queues/Update", "name: 'o/wholes' settings { on_dead: 'o/reports' }");
  ASSERT_EQ(change_schedule("bob", "settings { queue: 'o/mine' paused: true }"), "OK");
  for (const char* const name : {"s", "t"}) grant("bob", name, "WRITE");
  ASSERT_EQ(change_schedule("bob", "settings { paused: false }"), "OK");
  work();
  EXPECT_EQ(leaks(), "");
  for (const char* const name : {"s", "t"}) revoke("bob", name);
  EXPECT_EQ(leaks(), "");
  run_task("s/mail", "later");
  EXPECT_EQ(deliveries(), "");
}

TEST_F(EveryRoute, GivesTheSecretsToAReader) {
  for (const char* const name : {"s", "t"}) grant("bob", name);
  create_schedule("ann");
  work();
  const std::string found = leaks();
  for (const char* const route : {"Queues/Task queue: 'o/wholes' task: 'orphan'", "Queues/Outcome ", "Queues/Outcomes ",
                                  "Schedules/Describe", "KV/Txn"})
    EXPECT_TRUE(found.contains(route)) << route;
  EXPECT_NE(deliveries(), "");
}

// ---- on_dead ----

TEST_F(Redirects, AWriterCannotSetOnDeadButMayRepeatItAndChangeTheRest) {
  grant("bob", "s", "WRITE");
  for (const char* const method : {"Queues/Update", "Queues/Declare"})
    EXPECT_EQ(ask("bob", method, kSendToBob), "PERMISSION_DENIED");
  EXPECT_EQ(ask("bob", "Queues/Create", "name: 's/new' settings { on_dead: 'o/mine' }"), "PERMISSION_DENIED");
  succeed("ann", "Queues/Update", kSendToBob);
  for (const char* const method : {"Queues/Create", "Queues/Update", "Queues/Declare"})
    succeed("bob", method, kSendToBob);
  succeed("bob", "Queues/Update", "name: 's/mail' settings { attempts: 3 }");
  EXPECT_EQ(queue_named("s/mail").on_dead_setter(), "ann");
  EXPECT_TRUE(copies_next_death());
}

TEST_F(Redirects, OnDeadIsSuspendedWhileItsSetterLacksEitherPermission) {
  succeed("ann", "Queues/Update", kSendToBob);
  for (const auto& [name, left] : {std::pair("s", "WRITE"), std::pair("o", "READ")}) {
    grant("ann", name, left);
    EXPECT_FALSE(copies_next_death());
    EXPECT_TRUE(finding_of_queue().contains("'ann'"));
    EXPECT_TRUE(finding_of_queue().contains("`conclave queue set --on-dead=o/mine s/mail`"));
    EXPECT_EQ(ask("ann", "Queues/Update", kSendToBob), "PERMISSION_DENIED");
    succeed("ann", "Queues/Declare", kSendToBob);
    grant("ann", name);
    EXPECT_TRUE(copies_next_death());
    EXPECT_EQ(finding_of_queue(), "");
  }
}

TEST_F(Redirects, AParentThatTheLeaderBuriesIsNotCopiedEither) {
  succeed("ann", "Queues/Update", kSendToBob);
  revoke("ann", "s");
  enqueue("s/mail", "orphan", "after { awaited { name: 't/parts/missing' } }");
  cluster_.advance(1s);
  EXPECT_EQ(queue_named("s/mail").dead(), 1);
  EXPECT_EQ(queue_named("o/mine").waiting(), 0);
}

TEST_F(Redirects, AServiceTakesOnDeadOverOnlyFromASetterWhoHasLostIt) {
  grant("bob", "s");
  for (const char* const method : {"Queues/Declare", "Queues/Create"}) {
    succeed("ann", "Queues/Update", kSendToBob);
    succeed("bob", method, kSendToBob);
    EXPECT_EQ(queue_named("s/mail").on_dead_setter(), "ann");
    revoke("ann", "s");
    succeed("bob", method, "name: 's/mail'");
    EXPECT_FALSE(copies_next_death());
    succeed("bob", method, kSendToBob);
    EXPECT_EQ(queue_named("s/mail").on_dead_setter(), "bob");
    EXPECT_TRUE(copies_next_death());
    grant("ann", "s");
  }
}

TEST_F(Redirects, ANewUserWithTheSettersNameNeedsThePermissionsToo) {
  succeed("ann", "Queues/Update", kSendToBob);
  call_expecting_ok("root", kUserDelete, "name: 'ann'");
  EXPECT_FALSE(copies_next_death());
  call_expecting_ok("root", kUserAdd, "name: 'ann' password: 'ann'");
  EXPECT_FALSE(copies_next_death());
  succeed("root", "Queues/Update", kSendToBob);
  EXPECT_TRUE(copies_next_death());
}

TEST_F(Redirects, OnDeadFromATimeWithoutAccessControlGoesOnUntilAReaderAdoptsIt) {
  succeed("ann", "Queues/Update", "name: 's/mail' settings { on_dead: 'o/wholes' }");
  revoke("ann", "s");
  call_expecting_ok("root", "/etcdserverpb.Auth/AuthDisable", "");
  succeed("", "Queues/Update", kSendToBob);
  call_expecting_ok("", "/etcdserverpb.Auth/AuthEnable", "");
  for (const char* const user : {"root", "bob"}) log_in(user);
  EXPECT_EQ(queue_named("s/mail").on_dead_setter(), "");
  EXPECT_TRUE(copies_next_death());
  grant("bob", "s");
  succeed("bob", "Queues/Declare", kSendToBob);
  EXPECT_EQ(queue_named("s/mail").on_dead_setter(), "bob");
}

TEST_F(Redirects, TheSetterEndsWithTheSettingAndWithTheQueue) {
  succeed("ann", "Queues/Update", kSendToBob);
  succeed("root", "Queues/Update", "name: 's/mail' settings { on_dead: '' }");
  EXPECT_EQ(queue_named("s/mail").on_dead_setter(), "");
  succeed("ann", "Queues/Update", kSendToBob);
  succeed("root", "Queues/Delete", "name: 's/mail'");
  succeed("root", "Queues/Create", "name: 's/mail'");
  EXPECT_EQ(queue_named("s/mail").on_dead_setter(), "");
}

TEST_F(Redirects, ANamespaceAroundOneOfTheQueuesSuspendsOnDead) {
  succeed("root", "Queues/Update", kSendToBob);
  call_expecting_ok("root", kCreate, "name: 'senders' prefix: 's/'");
  EXPECT_FALSE(copies_next_death());
  EXPECT_TRUE(finding_of_queue().contains("different namespaces"));
  succeed("root", "Queues/Update", "name: 's/mail' settings { on_dead: 's/failures' }");
  EXPECT_EQ(finding_of_queue(), "");
}

// ---- A child's error ----

TEST_F(Redirects, AChildsErrorIsShownWhileTheCallerMayReadItsQueue) {
  run_task("t/parts", "end of day");
  enqueue("o/wholes", "parent", "after { awaited { name: 't/parts/end of day' } }");
  enqueue("o/mine", "top", "after { awaited { name: 'o/wholes/parent' } }");
  cluster_.advance(1s);
  const auto error = [this] {
    return call("bob", native("Queues/Task"), "queue: 'o/mine' task: 'top'")->answer<v1::TaskDescription>().error();
  };
  const std::string named =
      "the awaited task parent of o/wholes has died: the awaited task end of day of t/parts has died";
  EXPECT_EQ(error(), named);
  grant("bob", "t", "READ");
  EXPECT_EQ(error(), named + ": SECRET error");
  revoke("bob", "t");
  EXPECT_EQ(error(), named);
  const auto counted =
      call("bob", native("Queues/PurgeSome"), "queue: 'o/wholes.dead' error_contains: 'SECRET' count_only: true");
  EXPECT_EQ(counted->answer<v1::QueuePurged>().tasks(), 0);
}

TEST_F(Redirects, AParentStoresTheErrorOfAChildInItsOwnQueue) {
  run_task("t/parts", "child");
  enqueue("t/parts", "parent", "after { awaited { name: 't/parts/child' } }");
  cluster_.advance(1s);
  const auto dead = call("ann", native("Queues/Tasks"), "queue: 't/parts.dead'")->answer<v1::TaskList>();
  ASSERT_EQ(dead.tasks_size(), 2);
  EXPECT_EQ(dead.tasks(1).error(), "the awaited task child of t/parts has died: SECRET error");
}

// ---- Schedules ----

TEST_F(Redirects, AWriterMaySendOnlyAnOwnValueElsewhere) {
  grant("bob", "s", "WRITE");
  create_schedule("ann");
  EXPECT_EQ(change_schedule("bob", "settings { queue: 'o/mine' }"), "PERMISSION_DENIED");
  EXPECT_EQ(change_schedule("bob", "settings { queue: 's/ticks' late_max_ms: 5000 } take_over: true"), "OK");
  EXPECT_EQ(change_schedule("bob", "settings { queue: 'o/mine' }"), "PERMISSION_DENIED");
  EXPECT_EQ(change_schedule("bob", "settings { value: 'his own' }"), "OK");
  EXPECT_EQ(change_schedule("bob", "settings { queue: 'o/mine' }"), "OK");
  EXPECT_TRUE(fires());
}

TEST_F(Redirects, ANewValueGoesToAWritersQueueOnlyIfItsAuthorNamesThat) {
  grant("bob", "s", "WRITE");
  create_schedule("ann");
  EXPECT_EQ(change_schedule("bob", "settings { queue: 'o/mine' value: '' }"), "OK");
  EXPECT_EQ(change_schedule("ann", "settings { value: 'SECRET' }"), "PERMISSION_DENIED");
  EXPECT_TRUE(fires());
  EXPECT_EQ(change_schedule("ann", "settings { value: 'meant for bob' queue: 'o/mine' }"), "OK");
  EXPECT_EQ(schedule().queue_setter(), "ann");
  EXPECT_TRUE(fires());
}

TEST_F(Redirects, AScheduleIsSuspendedOnceItsSetterMayNotReadIt) {
  grant("bob", "s");
  create_schedule("ann");
  EXPECT_EQ(change_schedule("bob", "settings { queue: 'o/mine' }"), "OK");
  EXPECT_TRUE(fires());
  grant("bob", "s", "WRITE");
  EXPECT_FALSE(fires());
  EXPECT_EQ(schedule().last_skip_cause(), v1::SkippedRuns::NO_PERMISSION);
  const v1::Finding finding = diagnosis::schedule_problems(schedule()).at(0).finding();
  EXPECT_TRUE(finding.text().contains("'bob', who chose that queue"));
  EXPECT_TRUE(finding.what_to_do().contains("`conclave schedule set --take-over --queue=o/mine s/tick`"));
  EXPECT_EQ(ask("bob", "Schedules/Run", "name: 's/tick'"), "PERMISSION_DENIED");
  EXPECT_EQ(change_schedule("bob", "take_over: true"), "PERMISSION_DENIED");
  EXPECT_EQ(change_schedule("bob", "settings { queue: 'o/mine' }"), "OK");
  EXPECT_EQ(change_schedule("ann", "settings { value: 'newer SECRET' }"), "OK");
  EXPECT_FALSE(fires());
  EXPECT_EQ(change_schedule("ann", "take_over: true"), "PERMISSION_DENIED");
  EXPECT_EQ(change_schedule("ann", "take_over: true settings { queue: 'o/mine' }"), "OK");
  EXPECT_TRUE(fires());
}

TEST_F(Redirects, ATakeoverDoesNotApproveTheQueueThatAWriterChose) {
  grant("bob", "s", "WRITE");
  create_schedule("ann");
  EXPECT_EQ(change_schedule("bob", "settings { queue: 'o/mine' value: 'his own' }"), "OK");
  EXPECT_EQ(change_schedule("root", "take_over: true"), "OK");
  EXPECT_EQ(change_schedule("root", "settings { value: 'SECRET' }"), "PERMISSION_DENIED");
  EXPECT_TRUE(fires());
}

TEST_F(Redirects, SuspensionsLastWhileAccessControlIsOff) {
  grant("bob", "s");
  create_schedule("ann");
  succeed("bob", "Queues/Update", kSendToBob);
  EXPECT_EQ(change_schedule("bob", "settings { queue: 'o/mine' }"), "OK");
  revoke("bob", "s");
  call_expecting_ok("root", "/etcdserverpb.Auth/AuthDisable", "");
  EXPECT_FALSE(fires());
  EXPECT_EQ(queue_named("s/mail").on_dead_suspension(), v1::QueueDescription::NO_PERMISSION);
  succeed("", "Queues/Update", kSendToBob);
  EXPECT_EQ(change_schedule("", "settings { queue: 'o/mine' }"), "OK");
  EXPECT_EQ(finding_of_queue(), "");
  EXPECT_TRUE(fires());
}

TEST_F(Redirects, AServiceThatDeclaresItsScheduleAgainEndsTheSuspension) {
  create_schedule("ann");
  EXPECT_EQ(change_schedule("root", "settings { value: 'other' }"), "OK");
  EXPECT_EQ(change_schedule("root", "settings { value: 'SECRET' }"), "OK");
  call_expecting_ok("root", kUserDelete, "name: 'ann'");
  EXPECT_TRUE(schedule().is_suspended());
  grant("bob", "s", "WRITE");
  create_schedule("bob");
  EXPECT_TRUE(fires());
}

// ---- Moves and feature levels ----

constexpr const char* kImportOfSetters =
    "fence { key: 'absent' } facts { name: 's/mail' queue { on_dead: 'o/mine' } setter: 'bob' }";

TEST_F(Redirects, TheSettersMoveWithTheirSettings) {
  grant("bob", "s");
  create_schedule("ann");
  succeed("bob", "Queues/Update", kSendToBob);
  EXPECT_EQ(change_schedule("bob", "settings { queue: 'o/mine' }"), "OK");
  revoke("bob", "s");
  v1::ImportFacts import;
  import.mutable_fence()->set_key("absent");
  v1::ExportFacts request;
  request.set_prefix("s/");
  do {
    const auto page = call("root", native("Moves/Export"), request.ShortDebugString())->answer<v1::FactPage>();
    import.mutable_facts()->MergeFrom(page.facts());
    request.set_cursor(page.cursor());
  } while (!request.cursor().empty());
  // The previous release must be able to read the definition.
  const auto moved = std::ranges::find_if(import.facts(), &v1::Fact::has_schedule);
  ASSERT_NE(moved, import.facts().end());
  EXPECT_EQ(moved->schedule().definition().front(), 1);
  succeed("root", "Schedules/Delete", "name: 's/tick'");
  succeed("root", "Queues/Delete", "name: 's/mail'");
  succeed("root", "Moves/Import", import.ShortDebugString());
  EXPECT_TRUE(schedule().is_suspended());
  EXPECT_FALSE(copies_next_death());
}

TEST_F(RedirectsBelowLevel14, AWriterIsRefusedAndNoSetterIsStored) {
  grant("bob", "s", "WRITE");
  create_schedule("ann");
  EXPECT_EQ(ask("bob", "Queues/Update", kSendToBob), "PERMISSION_DENIED");
  EXPECT_EQ(change_schedule("bob", "settings { queue: 'o/mine' }"), "PERMISSION_DENIED");
  grant("bob", "s");
  succeed("bob", "Queues/Update", kSendToBob);
  EXPECT_EQ(change_schedule("bob", "settings { queue: 'o/mine' }"), "OK");
  succeed("root", "Moves/Import", kImportOfSetters);
  revoke("bob", "s");
  EXPECT_EQ(queue_named("s/mail").on_dead_setter() + schedule().queue_setter(), "");
  const keyspace::KeyspaceView view(cluster_.keyspace(server_id_));
  EXPECT_EQ(view.get("/.conclave/schedules/s/tick").value_or(keyspace::KeyValue()).value.substr(0, 1), "\1");
  EXPECT_TRUE(copies_next_death());
  EXPECT_TRUE(fires());
}

}  // namespace
}  // namespace conclave::api
