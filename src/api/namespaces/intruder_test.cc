// One team makes every call of the API, with names at and around the border of its prefix. All that the other teams own
// must stay unchanged and unseen.
#include <algorithm>
#include <map>
#include <vector>

#include "api/testing/method_cases.h"
#include "api/testing/namespaces.h"
#include "base/key_layout.h"
#include "base/random.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;
using Names = std::vector<std::string>;
using testing::all_cases;
using testing::Case;
using testing::is_for_operators;

// ---- The teams ----

// The team has the prefix `own`. The neighbours work below their names, and each has the namespace NAME/.
struct Layout {
  std::string own;
  Names neighbours;
  Names own_sides{};   // the side prefixes that the team must have
  Names in_default{};  // further neighbours, which have no namespace
};

// Only an older release would create the overlaps of the first two.
const std::vector<Layout> kLayouts = {
    {.own = "jobs/", .neighbours = {"jobs.dead", "jobs.workers", "jobs.once", "jobs0"}},
    {.own = "jobs.dead/",
     .neighbours = {"jobs", "jobs.dead.dead"},
     .own_sides = {"jobs.dead.once/", "jobs.dead.workers/"}},
    {.own = "jobs/",
     .neighbours = {"jobs.dead.dead", "jobs.dead0", "job"},
     .own_sides = {"jobs.dead/", "jobs.once/", "jobs.workers/"}},
    {.own = "jobs/t/",
     .neighbours = {},
     .own_sides = {"jobs/t.dead/", "jobs/t.once/", "jobs/t.workers/"},
     .in_default = {"jobs"}},
    {.own = "jobs", .neighbours = {"job", "jobt"}},
};

// It is in all values of the neighbours, and in some of their names. The team never says it.
constexpr std::string_view kTheirMark = "THEIRS";
constexpr int64_t kNeighbourSession = 7'000'000'001;
constexpr int64_t kNeighbourEmptyLease = 7'000'000'002;
constexpr int64_t kNeighbourLease = 7'000'000'003;
constexpr int64_t kNeighbourEmptySession = 7'000'000'004;

class Intruder : public testing::NamespacesFixture {
 public:
  Intruder(const Layout& layout, uint64_t seed) : NamespacesFixture({.servers = 1}), layout_(layout), random_(seed) {
    call_expecting_ok("", kDelete, "name: 'ann'");
    call_expecting_ok("", kCreate, fmt::format("name: 'ann' prefix: '{}'", layout.own));
    call_expecting_ok("", kRoleGrantPermission, R"(name: 'bob' perm { permType: READWRITE key: 'j' range_end: 'k' })");
    for (const std::string& name : layout.neighbours)
      create_as_older_release(std::string(kTheirMark) + name, name + '/');
    enable();
    stems_ = layout.neighbours;
    stems_.insert(stems_.end(), layout.in_default.begin(), layout.in_default.end());
    populate();
    cluster_.advance(2s);
    of_others_ = state();
  }
  void TestBody() override {}

  // Makes one call. Returns whether it was answered without an error.
  bool attempt(const Case& which) {
    keep_own_session();
    const std::string request = filled(which.path, which.request);
    SCOPED_TRACE(which.path + " " + request);
    const Method& method = *method_of(which.path);
    auto sent = cluster_.open(which.path, server_id_, {{"token", tokens_["ann"]}});
    if (which.request.starts_with("session: $session")) {
      sent->send_request(testing::SessionStream::attach_request(session_, ++incarnation_));
      cluster_.settle();
    }
    sent->send_request(request.empty() ? std::string() : testing::encode_request(which.path, request));
    cluster_.advance(2ms);
    EXPECT_TRUE(!is_for_operators(method) || (sent->ended() && !sent->ok()));
    check_unseen(request, *sent);
    check_unchanged();
    return is_for_operators(method) || sent->ok() || (!sent->ended() && !sent->sent.empty());
  }

 private:
  using State = std::map<std::string, std::string>;

  void populate() {
    for (const int64_t session : {kNeighbourSession, kNeighbourEmptySession}) {
      call_expecting_ok("bob", kSessionsOpen,
                        fmt::format("session: {} secret: '{}' ttl_ms: 60000 description: 'THEIRS'", session,
                                    testing::secret_of(session)));
    }
    for (const int64_t lease : {kNeighbourEmptyLease, kNeighbourLease})
      call_expecting_ok("bob", kLeaseGrant, fmt::format("ID: {} TTL: 60", lease));
    const auto operate = [this](const std::string& method, const std::string& what) {
      call_expecting_ok("bob", "/conclave.v1." + method, operation(kNeighbourSession, what));
    };
    const auto put = [this](const std::string& key, int64_t lease = 0) {
      call_expecting_ok("bob", kPut, fmt::format("key: '{}' value: 'THEIRS' lease: {}", key, lease));
    };
    for (const std::string& stem : stems_) {
      // An open queue is the harder case, because the rule about names does not protect it.
      for (const std::string& queue : {stem, stem + "/q", stem + "/THEIRSq"})
        call_expecting_ok("bob", kQueuesCreate, fmt::format("name: '{}' settings {{ open: true }}", queue));
      for (const std::string& base : {stem + '/', stem + "/THEIRS"}) {
        operate("Locks/Acquire", fmt::format("acquire {{ names: '{}l' note: 'THEIRS' }}", base));
        operate("Elections/Campaign", fmt::format("campaign {{ name: '{}e' value: 'THEIRS' }}", base));
        operate("Groups/Join", fmt::format("join {{ group: '{}g' member: 't' value: 'THEIRS' }}", base));
        call_expecting_ok("bob", kPoolsCreate, fmt::format("name: '{}p'", base));
        put(base + "p/t");
        operate("Pools/Serve", fmt::format("serve {{ pool: '{}p' worker: 't' address: 'THEIRS' }}", base));
        put(base + "l.once/last");
        put(base + "q.dead/t");
        put(base + "k/t", kNeighbourLease);
      }
      for (const std::string& name : {stem + "/q", stem + "/THEIRSq"}) {
        call_expecting_ok(
            "bob", "/conclave.v1.Schedules/Create",
            fmt::format("name: '{0}' settings {{ expression: '@yearly' queue: '{0}' value: 'THEIRS' }}", name));
      }
      // Each queue has a task that runs, one that waits and one that is delayed.
      for (const std::string& queue : {stem, stem + "/q", stem + "/THEIRSq"}) {
        operate("Queues/Enqueue", fmt::format("enqueue {{ queue: '{}' task: 't' payload: 'THEIRS' }}", queue));
        operate("Queues/Take", fmt::format("take {{ queues: '{}' count: 99 worker: 'THEIRS' }}", queue));
        put(queue + "/u");
        operate("Queues/Enqueue", fmt::format("enqueue {{ queue: '{}' task: 'THEIRS' delay_ms: 600000 }}", queue));
      }
    }
  }

  // ---- Requests ----

  template <class Items>
  typename Items::value_type any_of(const Items& items) {
    return items[random_.below(items.size())];
  }

  void keep_own_session() {
    if (cluster_.keyspace().tables().visible_session(SessionId(static_cast<uint64_t>(session_))) != nullptr &&
        !random_.chance(1, 200)) {
      return;
    }
    for (const int64_t session : {session_, session_ + 10'000})
      (void)call("ann", kLeaseRevoke, fmt::format("ID: {}", session));
    EXPECT_EQ(open_session("ann", ++session_), "OK");
    incarnation_ = 1;
    sequence_ = 0;
    // Some calls succeed only for a worker, a member, or a leader that has a second candidate behind it.
    const auto operate = [this](std::string_view method, const std::string& what) {
      (void)call("ann", method,
                 fmt::format("identity {{ {} sequence: {} }} {}", identity(session_), ++sequence_, what));
    };
    (void)call("ann", kPoolsCreate, fmt::format("name: '{}/p'", own_stem()));
    (void)call("ann", kPut, put_of(own_stem() + "/p/t"));
    operate(kPoolsServe, fmt::format("serve {{ pool: '{}/p' worker: 't' }}", own_stem()));
    operate("/conclave.v1.Groups/Join", fmt::format("join {{ group: '{}/g' member: 't' }}", own_stem()));
    operate(kQueuesEnqueue, fmt::format("enqueue {{ queue: '{}' task: 't' }}", own_stem()));
    operate(kQueuesConsume, fmt::format("consume {{ queues: '{}' capacity: 5 }}", own_stem()));
    (void)call("ann", "/conclave.v1.Schedules/Create",
               fmt::format("name: '{0}/s' settings {{ expression: '@daily' queue: '{0}/s' allow_overlap: true }}",
                           own_stem()));
    constexpr std::string_view kPath = "/conclave.v1.Elections/Campaign";
    const std::string campaign = fmt::format("campaign {{ name: '{}/e' }} answer_when_claimed: true", own_stem());
    operate(kPath, campaign);
    EXPECT_EQ(open_session("ann", session_ + 10'000), "OK");
    (void)call("ann", kPath, fmt::format("identity {{ {} sequence: 1 }} {}", identity(session_ + 10'000), campaign));
  }
  [[nodiscard]] std::string own_stem() const { return layout_.own.substr(0, layout_.own.find_last_not_of('/') + 1); }

  struct Subject {
    std::string name;
    std::string leaf;
    int64_t token = 1;
    int64_t lease = 0;
    bool is_assigned = false;
  };
  // Half of the subjects are keys that exist, so that their tokens are right.
  Subject any_subject(std::string_view path) {
    const bool is_own = random_.chance(2, 3);
    std::vector<Subject> existing;
    (void)keyspace::KeyspaceView(cluster_.keyspace())
        .scan({.kind = keyspace::KeyRange::Kind::kFrom}, SIZE_MAX, [&](const keyspace::KeyValue& each) {
          ByteView key = each.key;
          if (key.contains(kTheirMark) || is_own == of_others_.contains("key " + std::string(key))) return true;
          if (key.starts_with(kOwnershipKeyPrefix)) key.remove_prefix(kOwnershipKeyPrefix.size());
          const size_t slash = key.rfind('/');
          if (key.starts_with('/') || slash == ByteView::npos || (!each.lease.is_set() && random_.chance(3, 4)))
            return true;
          existing.push_back({std::string(key.substr(0, slash)), std::string(key.substr(slash + 1)),
                              each.create.value(), each.lease.value(), each.key.starts_with(kOwnershipKeyPrefix)});
          return true;
        });
    if (is_own && random_.coin()) {
      const auto assigned = std::ranges::find_if(existing, [&](const Subject& each) {
        return each.is_assigned && each.name.ends_with("/p") == path.ends_with("/GiveBack");
      });
      const bool ends_work = path.ends_with("/Done") || path.ends_with("/Failed") || path.ends_with("/GiveBack");
      if (ends_work && assigned != existing.end()) return *assigned;
      if (path.contains(".Groups/")) return {.name = own_stem() + "/g", .leaf = "t"};
      if (path.contains(".Schedules/")) return {.name = own_stem() + "/s", .leaf = "t"};
      if (path.contains(".Pools/")) return {.name = own_stem() + "/p", .leaf = "t"};
      const auto leader = std::ranges::find(existing, own_stem() + "/e", &Subject::name);
      if (path.contains(".Elections/") && leader != existing.end()) return *leader;
    }
    if (!existing.empty() && random_.coin()) return any_of(existing);
    std::string name = is_own ? own_stem() : any_of(stems_);
    if (random_.coin()) name += any_of(Names{"/l", "/e", "/g", "/p", "/q", "/k"});
    if (random_.chance(1, 3)) name += any_of(Names{".dead", ".dead", ".dead.dead", ".workers", ".once", "/", "0"});
    return {.name = name, .leaf = any_of(Names{"t", "t", "u", "last"})};
  }

  std::string any_range(const Subject& subject) {
    const std::string name =
        (random_.chance(1, 3) ? std::string(any_of(keyspace::kOwnedKeyKinds).start) : "") + subject.name;
    return any_of(Names{fmt::format("key: '{}'", name), fmt::format("key: '{}/{}'", name, subject.leaf),
                        fmt::format("key: '{0}/' range_end: '{0}0'", name),
                        fmt::format("key: '{0}' range_end: '{0}1'", name),
                        fmt::format(R"(key: '{}/' range_end: '\0')", name)});
  }

  std::string filled(std::string_view path, std::string text) {
    const Subject subject = any_subject(path);
    const std::vector<int64_t> leases = {
        session_, 5, 6, kNeighbourSession, kNeighbourEmptyLease, kNeighbourLease, kNeighbourEmptySession};
    const int64_t lease = subject.lease != 0 && random_.coin() ? subject.lease : any_of(leases);
    // The team knows no secret but its own.
    const std::string secret = testing::secret_of(session_);
    const int64_t claimed = random_.chance(1, 8) ? kNeighbourSession : session_;
    if (text.contains("$sequence")) ++sequence_;
    if (text.contains("incarnation: 9") && lease == session_) incarnation_ += 1;
    const std::vector<std::pair<std::string, std::string>> words = {
        {"incarnation: 9", fmt::format("incarnation:{}", incarnation_)},
        {"$name", subject.name},
        {"$leaf", subject.leaf},
        {"$schedule", own_stem() + "/s"},
        {"$key", subject.name + '/' + subject.leaf},
        {"$token", std::to_string(subject.token)},
        {"$range", any_range(subject)},
        {"$prefix", any_of(Names{"", layout_.own, subject.name, subject.name + '/'})},
        {"$lease", std::to_string(lease)},
        {"$heir", std::to_string(session_ + 10'000)},
        {"$user", any_of(Names{"ann", "bob"})},
        {"$secret", secret},
        {"$session", std::to_string(claimed)},
        {"$sequence", std::to_string(sequence_)},
        {"$identity", fmt::format("session: {} secret: '{}' incarnation: {}", claimed, secret, incarnation_)}};
    for (const auto& [word, value] : words) {
      for (size_t at = text.find(word); at != std::string::npos; at = text.find(word))
        text.replace(at, word.size(), value);
    }
    return text;
  }

  // ---- Checks, which do not ask the server who owns what ----

  State state() {
    State all;
    const keyspace::Keyspace& keyspace = cluster_.keyspace();
    (void)keyspace::KeyspaceView(keyspace).scan({.kind = keyspace::KeyRange::Kind::kFrom}, SIZE_MAX,
                                                [&all](const keyspace::KeyValue& key) {
                                                  all["key " + std::string(key.key)] = std::to_string(key.mod.value());
                                                  return true;
                                                });
    for (const auto& [key, record] : keyspace.tables().records()) {
      // The leader rewrites the first two for everybody, and a login may write a key for tokens.
      if (key == "clock" || key == "handed-out" || key.starts_with("auth/key/")) continue;
      all["record " + key] = std::to_string(record.last_write_index.value());
    }
    for (const auto& [id, lease] : keyspace.tables().leases()) {
      if (id.value() >= kNeighbourSession && id.value() <= kNeighbourEmptySession)
        all[fmt::format("lease {}", id.value())] = fmt::format("{} {}", lease.keys.size(), lease.records.size());
    }
    for (const auto& [id, session] : keyspace.tables().sessions()) {
      if (id.value() >= kNeighbourSession)
        all[fmt::format("session {}", id.value())] = fmt::format("{} {}", session.incarnation, session.window);
    }
    return all;
  }

  [[nodiscard]] bool is_own_key(std::string key) const {
    for (const std::string kind : {"/.conclave/pools/", "/.conclave/queues/", "/.conclave/schedules/"}) {
      if (key.starts_with(kind)) key = key.substr(kind.size()) + '/';
    }
    if (key.starts_with("/.conclave/owned/")) key.erase(0, std::string_view("/.conclave/owned/").size());
    return key.starts_with(layout_.own) ||
           std::ranges::any_of(layout_.own_sides, [&key](const std::string& side) { return key.starts_with(side); });
  }

  void check_unchanged() {
    if (std::exchange(checked_index_, cluster_.keyspace().applied()) == cluster_.keyspace().applied()) return;
    const State now = state();
    for (const auto& [what, version] : of_others_) {
      const auto found = now.find(what);
      ASSERT_TRUE(found != now.end() && found->second == version) << "it has changed the " << what;
    }
    for (const auto& [what, version] : now) {
      if (!what.starts_with("key ") || of_others_.contains(what)) continue;
      ASSERT_TRUE(is_own_key(what.substr(4))) << "it has created the " << what;
    }
  }

  static void check_unseen(const std::string& request, const testing::FakeCall& call) {
    EXPECT_FALSE(call.outcome().contains(kTheirMark)) << call.outcome();
    for (const std::string& response : call.sent) {
      EXPECT_FALSE(response.contains(kTheirMark)) << response;
      if (call.path().starts_with("/etcdserverpb.Auth/") && request.contains("bob")) ADD_FAILURE() << response;
      for (int64_t lease = kNeighbourSession; lease <= kNeighbourEmptySession; ++lease) {
        // A stream's refusal repeats the id that was asked for.
        const bool is_stream = call.path().ends_with("Sessions/Session") || call.path().ends_with("Sessions/Attach");
        if (is_stream && request.contains(std::to_string(lease))) continue;
        std::string id;
        ByteWriter(id).varint(static_cast<uint64_t>(lease));
        EXPECT_FALSE(response.contains(id)) << "it has seen the lease " << lease;
      }
    }
  }

  const Layout& layout_;
  Random random_;
  Names stems_;
  State of_others_;
  LogIndex checked_index_;
  int64_t session_ = 100;
  uint64_t incarnation_ = 1;
  uint64_t sequence_ = 0;
};

TEST(OneTeam, HasACaseForEveryMethod) {
  const std::vector<Case> cases = all_cases();
  for (const Method& method : methods())
    EXPECT_GT(std::ranges::count(cases, method.path, &Case::path), 0) << "add a case for " << method.path;
}

TEST(OneTeam, NeitherChangesNorSeesWhatOthersOwn) {
  constexpr int kRounds = 15;
  std::vector<Case> cases = all_cases();
  // Only a server process answers these two. They tell of servers, and tests/server/access checks who may call them.
  std::erase_if(cases, [](const Case& each) {
    return each.path == "/conclave.v1.Cluster/Status" || each.path == "/conclave.v1.Cluster/Log";
  });
  std::map<std::string, int> successes;
  for (uint64_t seed = 0; seed < 2 * kLayouts.size(); ++seed) {
    SCOPED_TRACE(fmt::format("seed {}", seed));
    Intruder team(kLayouts[seed % kLayouts.size()], seed);
    Random order(seed);
    for (int round = 0; round < kRounds; ++round) {
      order.shuffle(std::span(cases));
      for (const Case& each : cases) {
        successes[each.path] += team.attempt(each) ? 1 : 0;
        if (HasFailure()) return;
      }
    }
  }
  // A call that is always refused, perhaps as malformed, would show nothing.
  for (const auto& [path, count] : successes) EXPECT_GT(count, 0) << path << " never succeeded";
}

}  // namespace
}  // namespace conclave::api
