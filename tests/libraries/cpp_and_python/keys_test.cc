// Tests prefixes and watches of keys against a real server. The conformance suite adds failovers.
#include <gtest/gtest.h>

#include <future>

#include <fmt/format.h>

#include "client/session/unary.h"
#include "client/testing/recorder.h"
#include "conclave/client.h"
#include "etcd/rpc.pb.h"
#include "tests/libraries/cpp_and_python/real_server.h"

namespace conclave::client {
namespace {

using namespace std::chrono_literals;

class KeysOnAServerTest : public testing::Test {
 protected:
  // Puts the keys PREFIX00000, PREFIX00001 and so on, and returns their names.
  std::vector<std::string> put_many(const std::string& prefix, size_t count, const std::string& value = "") {
    std::vector<std::string> names;
    Transaction transaction;
    while (names.size() < count) {
      names.push_back(fmt::format("{}{:05}", prefix, names.size()));
      transaction.puts.push_back({.key = names.back(), .value = value});
      if (transaction.puts.size() < 128 && value.empty() && names.size() < count) continue;
      EXPECT_TRUE(kv.commit(std::exchange(transaction, {})));
    }
    return names;
  }
  void compact(int64_t revision) {
    const auto io = Io::start(net::parse_endpoints(server.endpoint()).value(), 30s);
    etcdserverpb::CompactionRequest request;
    request.set_revision(revision);
    EXPECT_TRUE(call_unary(*io, rpc::etcd::kv::kCompact, request, UnaryCaller::RetryPolicy::kNonIdempotent));
    io->close();
  }

  RealServer server;
  Client client = Client::open({.endpoints = server.endpoint(), .request_timeout = 30s}).value();
  Kv kv = client.kv();
};

TEST_F(KeysOnAServerTest, APrefixIsReadInOrderWhateverItsBytes) {
  std::vector<std::string> names = put_many("p\xff", 300);
  for (const std::string& name : put_many("p\xff\xff", 3, std::string(1 << 20, 'v'))) names.push_back(name);
  const int64_t revision = kv.put("q", "").value();
  const KeyListing listing = kv.get_prefix("p\xff").value();
  EXPECT_TRUE(std::ranges::equal(listing.keys, names, {}, &KeyValue::key));
  EXPECT_EQ(listing.revision, revision);
  EXPECT_EQ(kv.get_prefix("").value().keys.size(), names.size() + 1);
}

TEST_F(KeysOnAServerTest, APrefixIsErasedOnlyWhileItsGuardIsHeld) {
  Session session = client.open_session({.ttl = 60s}).value();
  const Hold hold = session.lock("cleaner").value();
  put_many("a/", 3);
  put_many("b/", 2);
  EXPECT_EQ(kv.erase_prefix(hold, "").error().reason, "INVALID_REQUEST");
  EXPECT_EQ(kv.erase_prefix(hold, "a/"), 3);
  ASSERT_TRUE(client.force_release("cleaner", hold.token(), {.now = true}));
  EXPECT_EQ(kv.erase_prefix(hold, "b/").error().kind, ErrorKind::kLost);
  EXPECT_EQ(kv.erase_prefix("b/"), 2);
}

TEST_F(KeysOnAServerTest, APrefixThatContainsAnyNameOfItsGuardIsNotErased) {
  Session session = client.open_session({.ttl = 60s}).value();
  const Hold hold = session.lock_all({"cleaner", "routes"}).value();
  put_many("routes/old/", 2);
  for (const char* prefix : {"cleaner/", "r", "routes", "routes/"}) {
    const auto erased = kv.erase_prefix(hold, prefix);
    ASSERT_FALSE(erased) << prefix;
    EXPECT_EQ(erased.error().reason, "INVALID_REQUEST");
  }
  EXPECT_EQ(kv.erase_prefix(hold, "routes/old/"), 2);
}

TEST_F(KeysOnAServerTest, ASlowReaderMissesAndRepeatsNothing) {
  Recorder<std::string> seen;
  std::promise<void> may_go_on;
  const KeyWatch watch = kv.watch_prefix("k/", [&, gate = may_go_on.get_future().share()](const KeyChange& change) {
                             gate.wait();
                             seen.add(change.key);
                           }).value();
  // The watch pauses several times for so many.
  const std::vector<std::string> names = put_many("k/", 3 * kWaitingCallbacksMax);
  may_go_on.set_value();
  ASSERT_TRUE(seen.wait([&](const auto& keys) { return keys.size() >= names.size(); }));
  EXPECT_TRUE(seen.all() == names);
}

TEST_F(KeysOnAServerTest, AWatchWithoutItsHistoryFails) {
  Recorder<std::string> told;
  const auto on_change = [&](const KeyChange& change) { told.add(change.value); };
  const int64_t first = kv.put("k", "1").value();
  ASSERT_TRUE(kv.put("k", "2"));
  const int64_t last = kv.put("k", "3").value();
  EXPECT_EQ(kv.watch("k", on_change, {.after = last + 1000}).error().reason, "COMPACTED");
  EXPECT_EQ(kv.watch("", on_change).error().reason, "INVALID_REQUEST");
  compact(last);
  const auto watch =
      kv.watch("k", on_change, {.after = first, .on_error = [&](const Error& error) { told.add(error.reason); }});
  if (!watch) told.add(watch.error().reason);
  ASSERT_TRUE(told.wait_for("COMPACTED"));
  EXPECT_EQ(told.all().size(), 1U);
}

// The deletion is at the revision that is compacted.
TEST_F(KeysOnAServerTest, AWatchNeverSkipsADeletionAtTheEdgeOfTheHistory) {
  Recorder<std::string> told;
  const int64_t put = kv.put("k", "1").value();
  compact(kv.commit({.erasures = {"k"}}).value().revision);
  ASSERT_TRUE(kv.put("k", "2"));
  const auto watch =
      kv.watch("k", [&](const KeyChange& change) { told.add(change.deleted ? "deleted" : change.value); },
               {.after = put, .on_error = [&](const Error& error) { told.add(error.reason); }});
  if (!watch) told.add(watch.error().reason);
  ASSERT_TRUE(told.wait([](const auto& all) { return !all.empty(); }));
  EXPECT_NE(told.all().front(), "2");
}

}  // namespace
}  // namespace conclave::client
