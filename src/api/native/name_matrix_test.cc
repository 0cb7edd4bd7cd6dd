// Tries every first use of a name against every second use and every destructive command (coordination/names).
#include <algorithm>
#include <array>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include "api/testing/sessions.h"
#include "conclave/v1/schedule.pb.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;

// What a key is to whoever has stored it. Its value is the same word, except for a claim.
constexpr std::string_view kData = "data";
constexpr std::string_view kLeasedData = "leased";
constexpr std::string_view kClaim = "claim";
constexpr std::string_view kMember = "member";
constexpr std::string_view kItem = "item";
constexpr std::string_view kTask = "task";
constexpr std::string_view kOpenTask = "open task";

class NameSite {
 public:
  explicit NameSite(uint64_t level) : cluster_({.replica = {.feature_level_max = level}}) {
    cluster_.server().clock.set_wall(1'800'000'000'000);
    cluster_.elect();
    stream_ = std::make_unique<testing::SessionStream>(cluster_);
    for (const int64_t id : {1, 2, 3, 4}) stream_->ask(testing::SessionStream::open_request(id, 500'000));
    cluster_.grant(500, 0x99);
  }

  // These return the refusal, or nothing.
  std::string operate(const std::string& operation) {
    stream_->send_request(
        parse<v1::SessionRequest>(fmt::format("session: {} sequence: {} {}", session, ++sequence_, operation)));
    std::string refusal;
    for (const v1::SessionResponse& each : stream_->take_responses()) {
      if (each.has_error()) refusal = each.error().reason() + ": " + each.error().message();
      for (const v1::OwnedItem& task : each.items().yours()) given_.emplace_back(each.items().pool(), task);
    }
    return refusal;
  }
  template <class Request>
  std::string call(const std::string& method, const std::string& text) {
    const auto ended = cluster_.call(method, parse<Request>(text));
    return ended->ok() ? "" : ended->status.value().message;
  }
  std::string put(const std::string& key, std::string_view value, int64_t lease = 0) {
    return call<etcdserverpb::PutRequest>("/etcdserverpb.KV/Put",
                                          fmt::format("key: '{}' value: '{}' lease: {}", key, value, lease));
  }
  std::string erase(const std::string& key, const std::string& end = "") {
    return call<etcdserverpb::DeleteRangeRequest>("/etcdserverpb.KV/DeleteRange",
                                                  fmt::format("key: '{}' range_end: '{}'", key, end));
  }
  std::string create_queue(const std::string& name, const std::string& settings = "") {
    return call<v1::CreateQueue>("/conclave.v1.Queues/Create",
                                 fmt::format("name: '{}' settings {{ {} }}", name, settings));
  }
  std::string enqueue(const std::string& queue) {
    return operate(fmt::format("enqueue {{ queue: '{}' task: '17' payload: '{}' }}", queue, kTask));
  }
  // Runs a worker until the queue is empty, and notes each task.
  std::string work(const std::string& queue, bool kills_tasks = false) {
    if (std::string refusal = operate(fmt::format("consume {{ queues: '{}' capacity: 9 }}", queue)); !refusal.empty())
      return refusal;
    for (const auto& [from, task] : std::exchange(given_, {})) {
      if (!kills_tasks) tasks_run.emplace_back(from + '/' + task.item(), task.value());
      const std::string which = fmt::format("queue: '{}' task: '{}' token: {}", from, task.item(), task.token());
      operate(fmt::format(fmt::runtime(kills_tasks ? "failed {{ {} do_not_retry: true }}" : "done {{ {} }}"), which));
    }
    return operate(fmt::format("consume {{ queues: '{}' capacity: 0 }}", queue));
  }
  void advance(Duration time) { cluster_.advance(time); }
  std::vector<mvccpb::KeyValue> keys() {
    const etcdserverpb::RangeResponse all = cluster_.get("a", "z");
    return {all.kvs().begin(), all.kvs().end()};
  }

  int64_t session = 1;
  std::vector<std::pair<std::string, std::string>> tasks_run;  // the key and the value

 private:
  template <class Message>
  static Message parse(const std::string& text) {
    Message message;
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &message)) << text;
    return message;
  }

  testing::Cluster cluster_;
  std::unique_ptr<testing::SessionStream> stream_;
  uint64_t sequence_ = 0;
  std::vector<std::pair<std::string, v1::OwnedItem>> given_;
};

using Name = const std::string&;

struct NameUse {
  std::string_view label;
  std::function<std::string(NameSite& site, Name name)> run;
  // The kinds of key that it may replace or remove, because its user has asked for that.
  std::vector<std::string_view> may_take;
};

// Does the second step unless the first is refused.
std::string and_then(const std::string& refusal, const auto& next) {
  return refusal.empty() ? next() : refusal;
}

std::string create_pool_with_item(NameSite& site, Name name) {
  return and_then(site.call<v1::CreatePool>("/conclave.v1.Pools/Create", "name: '" + name + "'"),
                  [&] { return site.put(name + "/17", kItem); });
}

std::string purge(NameSite& site, Name name) {
  return site.call<v1::PurgeQueue>("/conclave.v1.Queues/Purge", "queue: '" + name + "'");
}

// Each of these stores the key NAME/17 or NAME.dead/17 if it can, so that they meet.
std::vector<NameUse> name_uses() {
  const std::vector<std::string_view> unprotected{kData, kLeasedData, kItem, kOpenTask};
  return {
      {"data", [](NameSite& site, Name name) { return site.put(name + "/17", kData); }, unprotected},
      {"data.dead", [](NameSite& site, Name name) { return site.put(name + ".dead/17", kData); }, unprotected},
      {"leased", [](NameSite& site, Name name) { return site.put(name + "/17", kLeasedData, 0x99); }, unprotected},
      {"lock", [](NameSite& site, Name name) { return site.operate("acquire { names: '" + name + "' }"); }, {}},
      {"election", [](NameSite& site, Name name) { return site.operate("campaign { name: '" + name + "' }"); }, {}},
      // A member replaces another of its name, which may be an etcd client's.
      {"group",
       [](NameSite& site, Name name) {
         return site.operate("join { group: '" + name + "' member: '17' value: 'member' }");
       },
       {kMember, kLeasedData}},
      {"pool", create_pool_with_item, unprotected},
      {"queue", [](NameSite& site, Name name) { return site.enqueue(name); }, {kTask, kOpenTask}},
      {"open queue",
       [](NameSite& site, Name name) {
         return and_then(site.create_queue(name, "open: true"), [&] { return site.put(name + "/17", kOpenTask); });
       },
       {kData, kLeasedData, kItem, kTask, kOpenTask}},
      {"dead task",
       [](NameSite& site, Name name) { return and_then(site.enqueue(name), [&] { return site.work(name, true); }); },
       {kTask, kOpenTask}},
      {"schedule",
       [](NameSite& site, Name name) {
         const std::string schedule = fmt::format("name: 's{}' ", site.session);
         const std::string settings = "settings { expression: '@yearly' value: 'task' queue: '" + name + "' }";
         return and_then(site.call<v1::CreateSchedule>("/conclave.v1.Schedules/Create", schedule + settings),
                         [&] { return site.call<v1::RunSchedule>("/conclave.v1.Schedules/Run", schedule); });
       },
       {}},
      {"deleted pool",
       [](NameSite& site, Name name) {
         return and_then(create_pool_with_item(site, name), [&] {
           std::string refusal = site.call<v1::DeletePool>("/conclave.v1.Pools/Delete", "name: '" + name + "'");
           site.advance(100ms);
           return refusal;
         });
       },
       unprotected},
  };
}

std::vector<NameUse> uses_and_commands() {
  const std::vector<std::string_view> tasks{kTask, kOpenTask};
  std::vector<NameUse> all = name_uses();
  all.insert(all.end(), {{"worker", [](NameSite& site, Name name) { return site.work(name); }, tasks},
                         {"del prefix",
                          [](NameSite& site, Name name) { return site.erase(name + "/", name + "0"); },
                          {kData, kLeasedData, kItem, kOpenTask}},
                         {"del dead",
                          [](NameSite& site, Name name) { return site.erase(name + ".dead/", name + ".dead0"); },
                          {kData, kLeasedData, kItem, kOpenTask}},
                         {"del key",
                          [](NameSite& site, Name name) { return site.erase(name + "/17"); },
                          {kData, kLeasedData, kMember, kItem, kTask, kOpenTask}},
                         // `group leave` does this, given an election's name.
                         {"del claim", [](NameSite& site, Name name) { return site.erase(name + "/1"); }, {}},
                         {"put claim", [](NameSite& site, Name name) { return site.put(name + "/1", kData); }, {}},
                         {"purge", purge, tasks},
                         {"purge dead", [](NameSite& site, Name name) { return purge(site, name + ".dead"); }, tasks},
                         {"cancel",
                          [](NameSite& site, Name name) {
                            return site.call<v1::CancelTask>("/conclave.v1.Queues/Cancel",
                                                             "task: '17' queue: '" + name + "'");
                          },
                          tasks},
                         {"retry",
                          [](NameSite& site, Name name) {
                            return site.call<v1::RetryTasks>("/conclave.v1.Queues/Retry", "queue: '" + name + "'");
                          },
                          tasks},
                         {"del queue",
                          [](NameSite& site, Name name) {
                            return site.call<v1::DeleteQueue>("/conclave.v1.Queues/Delete", "name: '" + name + "'");
                          },
                          {}}});
  return all;
}

std::string_view kind_of_key(const mvccpb::KeyValue& key) {
  return key.value().empty() ? kClaim : std::string_view(key.value());
}

// Returns the second's refusal. Afterwards workers take whatever they are given, below each of the names.
std::string check_cell(const NameUse& first, Name first_name, const NameUse& second, Name second_name) {
  SCOPED_TRACE(fmt::format("{} on {}, and then {} on {}", first.label, first_name, second.label, second_name));
  NameSite site(kFeatureLevelMax);
  EXPECT_EQ(first.run(site, first_name), "");
  const std::vector<mvccpb::KeyValue> before = site.keys();
  EXPECT_FALSE(before.empty());
  site.session = 2;
  const std::string refusal = second.run(site, second_name);
  const std::vector<mvccpb::KeyValue> after = site.keys();
  for (const mvccpb::KeyValue& key : before) {
    const auto now = std::ranges::find(after, key.key(), &mvccpb::KeyValue::key);
    const bool is_kept = now != after.end() && now->mod_revision() == key.mod_revision();
    const bool was_asked_for = std::ranges::count(second.may_take, kind_of_key(key)) > 0;
    EXPECT_TRUE(is_kept || was_asked_for) << key.key() << " was lost";
  }
  // Opening a queue says that whatever lies below its name is a task.
  const bool has_consent = first.label == "open queue" || second.label == "open queue";
  site.session = 3;
  for (const std::string& name : {first_name, second_name, first_name + ".dead"}) (void)site.work(name);
  for (const auto& [key, value] : site.tasks_run) EXPECT_TRUE(has_consent || value == kTask) << key << " ran as a task";
  if (first.label == "lock" || first.label == "election") {
    site.session = 4;
    EXPECT_TRUE(site.operate("acquire { try: true names: '" + first_name + "' }").starts_with("WOULD_BLOCK"));
  }
  return refusal;
}

// A dot is a success. The letters stand for NAME_TAKEN, IS_A_POOL, IS_A_QUEUE, NO_QUEUE, NO_TASK and IN_USE.
char letter_of(const std::string& refusal) {
  constexpr std::array kReasons{"NAME_TAKEN", "IS_A_POOL", "IS_A_QUEUE", "NO_QUEUE", "NO_TASK", "IN_USE"};
  const auto* const found = std::ranges::find(kReasons, refusal.substr(0, refusal.find(':')));
  return refusal.empty() ? '.' : std::string_view("TPQnxU?").at(static_cast<size_t>(found - kReasons.begin()));
}

TEST(NameMatrix, WithEqualNamesExactlyTheHarmfulPairsAreRefused) {
  const std::vector<NameUse> firsts = name_uses();
  std::string table = "\n";
  for (const NameUse& second : uses_and_commands()) {
    table += fmt::format("{:<13}", second.label);
    for (const NameUse& first : firsts) {
      const std::string refusal = check_cell(first, "a/b", second, "a/b");
      table += fmt::format(" {}", letter_of(refusal));
      if (refusal.starts_with("NAME_TAKEN")) {
        EXPECT_TRUE(refusal.contains("'a/b/") || refusal.contains("'a/b.dead/")) << "it names no key: " << refusal;
      }
    }
    table += '\n';
  }
  // The columns are the first uses, in the order of the first twelve rows.
  EXPECT_EQ(table, R"(
data          . . . . . T . T . T T .
data.dead     . . . . . . . T . T T .
leased        . . . . . T . T . . . .
lock          . . . . . T . . . . . .
election      . . . . . T . . . . . .
group         T . . T T . T T T . . T
pool          . . . . . T . Q Q Q Q .
queue         T T T . . T P . . . . T
open queue    . . . . . T P . . . . .
dead task     T T T . . T P . . . . T
schedule      T T . . . . P . . . . T
deleted pool  . . . . . T . Q Q Q Q .
worker        T T . . . . P . . . . T
del prefix    . . . T T T . T . . T .
del dead      . . . . . . . . . T . .
del key       . . . . . . . . . . . .
del claim     . . . T T . . . . . . .
put claim     . . . T T . . T . T T .
purge         n n n n n n P . . . . n
purge dead    n n n n n n n . . . . n
cancel        n n n n n n P . . . x n
retry         n n n n n n P . . . . n
del queue     n n n n n n P U . U U n
)");
}

class NestedNameMatrix : public ::testing::TestWithParam<std::pair<const char*, const char*>> {};

TEST_P(NestedNameMatrix, NoPairLosesAKeyOrRunsDataOrFreesALock) {
  const auto [first_name, second_name] = GetParam();
  for (const NameUse& first : name_uses()) {
    for (const NameUse& second : uses_and_commands()) {
      const std::string refusal = check_cell(first, first_name, second, second_name);
      const bool is_harmless = !std::string_view(first_name).contains(".dead") &&
                               !std::string_view(second_name).contains(".dead") && second.label != "del prefix";
      if (is_harmless) {
        EXPECT_TRUE(refusal.empty() || refusal.starts_with("NO_QUEUE")) << first.label << ", " << refusal;
      }
    }
  }
}

INSTANTIATE_TEST_SUITE_P(Names, NestedNameMatrix,
                         ::testing::Values(std::pair("a", "a/b"), std::pair("a/b", "a"), std::pair("a", "a.dead"),
                                           std::pair("a.dead", "a")));

TEST(NameMatrix, AtLevel12TheOldRefusalsHoldAndQueuesStayOpen) {
  NameSite site(12);
  ASSERT_EQ(create_pool_with_item(site, "pool"), "");
  ASSERT_EQ(site.enqueue("queue"), "");
  ASSERT_EQ(site.operate("acquire { names: 'lock' }"), "");
  ASSERT_EQ(site.operate("join { group: 'group' member: '17' }"), "");
  ASSERT_EQ(site.put("data/17", kData), "");
  std::string letters;
  for (const std::string& refusal :
       {site.enqueue("pool"), site.work("pool"), site.create_queue("pool"), purge(site, "pool"),
        create_pool_with_item(site, "queue"), site.enqueue("group"), site.operate("acquire { names: 'group' }"),
        site.operate("join { group: 'lock' member: 'm' }"), site.operate("join { group: 'data' member: '17' }"),
        site.put("queue/18", kTask), site.create_queue("data"), site.erase("lock/1")}) {
    letters += letter_of(refusal);
  }
  EXPECT_EQ(letters, "PPPPQTTTT...");
  EXPECT_TRUE(site.create_queue("new", "open: false").contains("feature level 13"));
}

TEST(NameMatrix, WhoeverFirstSaysWhetherAQueueIsOpenDecides) {
  NameSite site(kFeatureLevelMax);
  ASSERT_EQ(site.create_queue("q", "attempts: 3"), "");
  EXPECT_TRUE(site.put("q/1", kTask).contains("`conclave queue set q --open`"));
  EXPECT_EQ(site.create_queue("q", "open: true"), "");
  EXPECT_EQ(site.put("q/1", kTask), "");
  EXPECT_EQ(site.create_queue("q", "attempts: 3"), "") << "a worker that does not know the setting";
  EXPECT_EQ(site.put("q/2", kTask), "");
  EXPECT_EQ(site.call<v1::UpdateQueue>("/conclave.v1.Queues/Update", "name: 'q' settings { open: false }"), "");
  EXPECT_TRUE(site.create_queue("q", "open: true").starts_with("QUEUE_DIFFERS"));
  EXPECT_TRUE(site.create_queue("q.dead", "open: true").contains("the dead tasks of a closed queue"));
  EXPECT_EQ(letter_of(site.put("q/3", kTask)), 'T');
  EXPECT_EQ(site.work("q"), "");
  EXPECT_EQ(site.tasks_run.size(), 2U);
  EXPECT_EQ(site.call<v1::DeleteQueue>("/conclave.v1.Queues/Delete", "name: 'q'"), "");
  EXPECT_EQ(site.put("q/3", kData), "");
}

TEST(NameMatrix, AProgramGivesItsSettingsToAQueueThatWasOnlyOpened) {
  NameSite site(kFeatureLevelMax);
  ASSERT_EQ(site.create_queue("q", "open: true"), "");
  EXPECT_TRUE(site.create_queue("q", "attempts: 3 open: false").starts_with("QUEUE_DIFFERS"));
  EXPECT_EQ(site.create_queue("q", "attempts: 3"), "");
  EXPECT_EQ(site.put("q/1", kTask), "");
  EXPECT_TRUE(site.create_queue("q", "attempts: 4").starts_with("QUEUE_DIFFERS"));
}

TEST(NameMatrix, AWorkerTakesTheDeadTasksOfANewQueue) {
  NameSite site(kFeatureLevelMax);
  ASSERT_EQ(and_then(site.enqueue("q"), [&] { return site.work("q", true); }), "");
  EXPECT_EQ(site.work("q.dead"), "");
  ASSERT_EQ(site.tasks_run.size(), 1U);
  EXPECT_EQ(site.tasks_run[0].first, "q.dead/17");
}

TEST(NameMatrix, AScheduleWhoseQueueWasDeletedLeavesLaterDataAlone) {
  NameSite site(kFeatureLevelMax);
  ASSERT_EQ(site.call<v1::CreateSchedule>("/conclave.v1.Schedules/Create",
                                          "name: 's' settings { expression: '@every 1s' queue: 'q' }"),
            "");
  ASSERT_EQ(site.call<v1::DeleteQueue>("/conclave.v1.Queues/Delete", "name: 'q'"), "");
  ASSERT_EQ(site.put("q/17", kData), "");
  site.advance(3s);
  EXPECT_TRUE(site.call<v1::RunSchedule>("/conclave.v1.Schedules/Run", "name: 's'").contains("'q/17'"));
  EXPECT_EQ(site.keys().size(), 1U);
  ASSERT_EQ(site.erase("q/17"), "");
  site.advance(3s);
  EXPECT_EQ(site.keys().size(), 1U) << "it has declared the queue again, and put a task";
}

}  // namespace
}  // namespace conclave::api
