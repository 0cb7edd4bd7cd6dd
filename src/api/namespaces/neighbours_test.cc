// The rules by which one team's deletions, reads, unread answers and history leave the others alone.
#include <algorithm>
#include <deque>
#include <vector>

#include "api/testing/namespaces.h"
#include "api/testing/port.h"
#include "conclave/v1/timeline.pb.h"
#include "env/posix/disk.h"
#include "env/testing/temporary_directory.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;
using testing::FakeCall;
using testing::Port;

class Neighbours : public testing::NamespacesFixture {
 protected:
  using Calls = std::vector<std::unique_ptr<FakeCall>>;
  static constexpr std::string_view kTxn = "/etcdserverpb.KV/Txn";

  Neighbours() { enable(); }
  static std::string puts(const std::string& key, size_t bytes) {
    return "success { request_put { " + put_of(key, bytes) + " } } ";
  }
  static std::string deletes(const std::string& key) {
    return "success { request_delete_range { key: '" + key + "' } } ";
  }
  static std::string reads(const std::string& range) { return "success { request_range { " + range + " } } "; }
  static std::string nested(const std::string& txn) { return "success { request_txn { " + txn + " } } "; }
  // Sends ann's transactions at once, and returns how many succeed.
  ptrdiff_t passing(const std::vector<std::string>& transactions) {
    Calls calls;
    for (const std::string& txn : transactions) calls.push_back(send("ann", kTxn, txn));
    cluster_.advance(1s);
    return std::ranges::count_if(calls, &FakeCall::ok);
  }
  void use_up_write_rate() {
    limit_ann("written_bytes_per_second: 100");
    call_expecting_ok("ann", kPut, put_of("a/debt", 100'000));
  }
};

// ---- Writes ----

TEST_F(Neighbours, AKeyPaysForOneThingOnly) {
  const auto check = [this] {
    const auto trade = [](const std::string& key) { return deletes("a/0") + puts(key, 3000); };
    const std::string overwrite = puts("a/0", 3000);
    EXPECT_EQ(passing({overwrite, overwrite, trade("a/1")}), 2);
    EXPECT_EQ(
        passing({trade("a/1"), trade("a/2"), nested(trade("a/3")), overwrite, puts("a/0", 0) + puts("a/4", 2000)}), 1);
    EXPECT_EQ(passing({deletes("a/1") + overwrite}), 1);
  };
  call_expecting_ok("ann", kPut, put_of("a/0", 3000));
  limit_ann("stored_bytes: 1");
  check();
  limit_ann("stored_bytes: 0");
  call_expecting_ok("root", kPut, put_of("ballast", kQuotaBytesMin));
  call_expecting_ok("root", "/conclave.v1.Cluster/ChangeSettings",
                    fmt::format("settings {{ quota_bytes: {} }}", kQuotaBytesMin));
  check();
}

TEST_F(Neighbours, AKeyThatAWaitingWriteCountsOnFreesNothing) {
  limit_ann("stored_bytes: 4000 written_bytes_per_second: 3000");
  call_expecting_ok("ann", kPut, put_of("a/0", 3000));
  const auto overwrite = call("ann", kPut, put_of("a/0", 3000));
  ASSERT_EQ(overwrite->outcome(), "open");
  call_expecting_ok("ann", kDeleteRange, "key: 'a/0'");
  EXPECT_EQ(outcome("ann", kPut, put_of("a/1", 3000)), kNoSpace);
  cluster_.advance(5s);
  call_expecting_ok("ann", kDeleteRange, "key: 'a/0'");
  call_expecting_ok("ann", kPut, put_of("a/1", 3000));
}

TEST_F(Neighbours, AWriteInFlightCountsInEachOfItsNamespaces) {
  limit_ann("stored_bytes: 100000");
  call_expecting_ok("root", kUpdate, "name: 'bob' limits { stored_bytes: 4000 }");
  grant("ann", "b");
  EXPECT_EQ(passing({puts("a/1", 1) + puts("b/1", 3000), puts("a/2", 1) + puts("b/2", 3000)}), 1);
}

TEST_F(Neighbours, OnlyTheWriteRateRefusesAPaddedDeletion) {
  const std::string padded = deletes("a/" + std::string(20'000, 'k'));
  limit_ann("stored_bytes: 1 written_bytes_per_second: 100");
  cluster_.service(server_id_).set_memory_pressure(MemoryPressure::kCritical);
  call_expecting_ok("ann", kTxn, padded);
  EXPECT_EQ(outcome("ann", kTxn, padded), kTooManyRequests);
  call_expecting_ok("ann", kTxn, deletes("a/k"));
}

TEST_F(Neighbours, APutThatKeepsItsValuePaysForIt) {
  const std::string keep = "success { request_put { key: 'a/k' ignore_value: true } }";
  limit_ann("written_bytes_per_second: 10000");
  EXPECT_EQ(passing({puts("a/k", 6000), keep, keep, keep, keep, keep, keep}), 7);
  EXPECT_EQ(passing({puts("a/other", 1)}), 0) << "the value was unknown when they were admitted";
  cluster_.advance(10s);
  call_expecting_ok("root", kPut, put_of("a/k", 100'000));
  EXPECT_EQ(passing({keep, keep, nested(keep)}), 1);
}

TEST_F(Neighbours, ATransactionThatScansManyKeysPaysTheWriteRate) {
  std::string keys;
  std::string compares;
  for (int i = 0; i < 100; ++i) {
    keys += puts(fmt::format("a/k{}", i), 7000);
    compares += "compare { key: 'a/k' range_end: 'a/l' result: GREATER } ";
  }
  call_expecting_ok("ann", kTxn, keys);
  limit_ann("written_bytes_per_second: 10000");
  const std::string range = "key: 'a/k' range_end: 'a/l' ";
  for (const std::string& txn :
       {compares + deletes("a/z"), nested(compares) + puts("a/z", 1), reads(range) + deletes("a/z")}) {
    EXPECT_EQ(passing({txn, txn, txn}), 1);
    call_expecting_ok("ann", kTxn, reads(range + "limit: 1") + deletes("a/z"));
    cluster_.advance(10s);
  }
}

TEST_F(Neighbours, UnderAWriteRateATransactionCannotScanTheSameKeysWithoutEnd) {
  const auto times = [](int count, const std::string& text) {
    std::string all;
    for (int i = 0; i < count; ++i) all += text;
    return all;
  };
  for (int i = 0; i < 10; ++i) {
    std::string keys;
    for (int k = 0; k < 100; ++k) keys += puts(fmt::format("a/k{}.{}", i, k), 1);
    call_expecting_ok("ann", kTxn, keys);
  }
  const std::string range = "key: 'a/k' range_end: 'a/l' ";
  for (const std::string& scan :
       {"compare { " + range + "result: GREATER } ", reads(range + "limit: 1 sort_order: DESCEND sort_target: MOD"),
        reads(range + "limit: 1 min_mod_revision: 1000000")}) {
    const std::string txn = times(20, nested(times(60, scan))) + deletes("a/z");
    limit_ann("written_bytes_per_second: 0");
    call_expecting_ok("ann", kTxn, txn);
    limit_ann("written_bytes_per_second: 100000000");
    EXPECT_TRUE(outcome("ann", kTxn, txn).contains("too many operations")) << scan;
    call_expecting_ok("ann", kTxn, times(60, scan) + deletes("a/z"));
  }
}

// ---- Streams ----

TEST_F(Neighbours, TheKeysOfWatchesCountUntilTheirStreamEnds) {
  cluster_.service(server_id_).set_response_room(0);
  const auto watch = [&](const std::string& user, const std::string& key) {
    return call(user, kWatch, "create_request { key: '" + key + "' }");
  };
  const auto is_refused = [](const auto& each) { return each->sent.back().contains("too many requests"); };
  auto stream = watch("ann", "a/k");
  for (char c = 'a'; c < 'i'; ++c) {
    stream->send_request(
        testing::encode_request(kWatch, "create_request { key: 'a/" + std::string(1'000'000, c) + "' }"));
    cluster_.advance(1ms);
    EXPECT_EQ(is_refused(stream), c > 'e');
  }
  EXPECT_FALSE(is_refused(watch("bob", "b/k")));
  stream.reset();
  EXPECT_FALSE(is_refused(watch("ann", "a/k")));
}

TEST_F(Neighbours, AWatchGetsItsBacklogInSmallPieces) {
  for (int i = 0; i < 10; ++i) call_expecting_ok("ann", kPut, put_of("a/k", 40'000));
  const auto stream = call("ann", kWatch, "create_request { key: 'a/k' start_revision: 1 }");
  EXPECT_EQ(stream->sent.size(), 1U + 5U) << "its creation, and two revisions at a time";
}

TEST_F(Neighbours, LeakedStreamsEndButTheirRenewalsPass) {
  constexpr std::string_view kKeepAlive = "/etcdserverpb.Lease/LeaseKeepAlive";
  cluster_.service(server_id_).set_response_room(0);
  Calls streams;
  while (streams.size() < 2100)
    streams.push_back(cluster_.open(std::string(kKeepAlive), server_id_, {{"token", tokens_["ann"]}}));
  streams.back()->send_request(testing::encode_request(kKeepAlive, "ID: 1"));
  const auto bystander = cluster_.open(std::string(kKeepAlive), server_id_, {{"token", tokens_["bob"]}});
  cluster_.advance(3s);
  EXPECT_EQ(std::ranges::count(streams, "open", &FakeCall::outcome), 2048);
  EXPECT_EQ(streams.back()->sent.size(), 1U);
  EXPECT_EQ(bystander->outcome(), "open");
}

// ---- Reads ----

TEST_F(Neighbours, ATransactionThatOnlyReadsWaitsOnlyForTheReadRate) {
  use_up_write_rate();
  const std::vector<std::string> reading = {"", "compare { key: 'a/debt' }", reads("key: 'a/debt'"),
                                            nested(reads("key: 'a/k'"))};
  const LogIndex applied = cluster_.keyspace(server_id_).applied();
  EXPECT_EQ(passing(reading), 4);
  EXPECT_EQ(cluster_.keyspace(server_id_).applied(), applied);
  EXPECT_EQ(outcome("ann", kTxn, nested("failure { request_put { key: 'a/k' } }")), kTooManyRequests);
  limit_ann("read_bytes_per_second: 10000");
  call_expecting_ok("ann", kTxn, reads("key: 'a/debt'"));
  cluster_.advance(7s);
  EXPECT_EQ(passing(reading), 0);
}

TEST_F(Neighbours, OnlyASerializableTransactionIsAnsweredWithoutALeader) {
  server_id_ = cluster_.follower();
  cluster_.advance(1s);
  cluster_.server(server_id_).is_partitioned = true;
  const std::string local = reads("key: 'a/k' serializable: true");
  EXPECT_EQ(passing({local}), 1);
  EXPECT_EQ(passing({"", "compare { key: 'a/k' }", local + reads("key: 'a/k'"), nested(local)}), 0);
}

TEST_F(Neighbours, AReadingTransactionAnswersAsTheLogWouldAtOneRevision) {
  for (const size_t bytes : {1U, 100U, 20'000U, 200'000U}) {
    for (const char* const key : {"a/1", "a/2", "a/3"}) call_expecting_ok("ann", kPut, put_of(key, bytes));
    const int64_t revision = cluster_.keyspace(server_id_).revision().value();
    const std::string all = "key: 'a/' range_end: 'a0' ";
    const std::string txn = reads(all) + nested("") +
                            nested("compare { key: 'a/1' } failure { request_txn { " +
                                   reads(all + "limit: 2 sort_target: CREATE sort_order: DESCEND") + " } }") +
                            reads(all + fmt::format("revision: {}", revision - 1)) + reads(all + "count_only: true");
    const auto logged = call("ann", kTxn, txn + "failure { request_put { key: 'a/never' } }");
    const auto read = send("ann", kTxn, txn);
    read->is_slow = true;
    cluster_.settle();
    call_expecting_ok("ann", kDeleteRange, all);
    call_expecting_ok("root", "/etcdserverpb.KV/Compact", fmt::format("revision: {}", revision + 1));
    for (int i = 0; i < 100 && !read->ended(); ++i) {
      read->drain();
      cluster_.settle();
    }
    EXPECT_TRUE(read->answer<etcdserverpb::TxnResponse>().SerializeAsString() ==
                logged->answer<etcdserverpb::TxnResponse>().SerializeAsString())
        << bytes;
  }
}

TEST_F(Neighbours, AWritesLargeAnswerAndOldEventsWaitForTheReadRate) {
  call_expecting_ok("ann", kPut, put_of("a/large", 100'000));
  limit_ann("read_bytes_per_second: 10000");
  call_expecting_ok("ann", kRange, "key: 'a/large'");
  const auto old_events = call("ann", kWatch, "create_request { key: 'a/large' start_revision: 1 }");
  const auto new_events = call("ann", kWatch, "create_request { key: 'a/k' }");
  const auto write = call("ann", kTxn, puts("a/k", 1) + reads("key: 'a/large'"));
  call("ann", kTxn, puts("a/other", 1) + reads("key: 'a/large'"))->cancel();
  EXPECT_EQ(new_events->sent.size(), 2U);
  EXPECT_TRUE(old_events->sent.empty() && write->sent.empty());
  cluster_.advance(30s);
  EXPECT_EQ(write->outcome(), "OK");
  EXPECT_EQ(old_events->sent.size(), 2U);
}

TEST_F(Neighbours, LargeRequestsThatWaitDoNotPileUp) {
  cluster_.service(server_id_).set_response_room(1'000'000);
  const std::vector<std::string> padded(10, reads("key: 'a/" + std::string(5000, 'k') + "'"));
  EXPECT_EQ(passing(padded), 3);
  EXPECT_EQ(passing(padded), 3);
}

TEST_F(Neighbours, SmallReadsThatWaitDoNotPileUp) {
  cluster_.service(server_id_).set_response_room(1'000'000);
  for (const bool waits_for_rate : {false, true}) {
    if (waits_for_rate) limit_ann("read_bytes_per_second: 1");
    Calls calls;
    for (int i = 0; i < 200; ++i)
      calls.emplace_back(send("ann", kTxn, reads("key: 'a/k'")))->is_connection_full = !waits_for_rate;
    cluster_.advance(1ms);
    const auto waiting = std::ranges::count(calls, "open", &FakeCall::outcome);
    EXPECT_TRUE(waiting > 50 && waiting < 100) << waiting;
    call_expecting_ok(waits_for_rate ? "bob" : "ann", kRange, waits_for_rate ? "key: 'b/k'" : "key: 'a/k'");
  }
}

// ---- Unread answers ----

class UnreadAnswers : public Neighbours {
 protected:
  static constexpr size_t kLimit = size_t{16} << 20;
  static constexpr std::string_view kAnnsValue = R"(/v3/kv/range {"key":"YS9r"})";
  static constexpr std::string_view kBobsValue = R"(/v3/kv/range {"key":"Yi9r"})";

  UnreadAnswers() {
    port_.answers().set_limit(kLimit);
    for (const char* const key : {"a/k", "b/k"}) call_expecting_ok("root", kPut, put_of(key, 500'000));
  }
  Port::Connection& batch(const std::string& user, std::string_view line, int count, bool is_read) {
    Port::Connection& connection = port_.connect_http1(tokens_[user]);
    connection.reads = is_read;
    connection.keeps_text = true;
    std::string lines;
    while (count-- > 0) lines.append(line).append("\n");
    connection.post("/v1/batch", lines);
    port_.settle();
    return connection;
  }
  static size_t count_in(const Port::Connection& connection, std::string_view word = " 200 {") {
    size_t count = 0;
    for (size_t at = 0; (at = connection.text.find(word, at + 1)) != std::string::npos;) ++count;
    return count;
  }

  Port port_{cluster_, server_id_};
};

TEST_F(UnreadAnswers, AConnectionGetsAShareAndTheRestWhenItReads) {
  Port::Connection& paused = batch("ann", kAnnsValue, 50, false);
  EXPECT_LT(port_.answers().bytes(), kLimit / 4);
  EXPECT_EQ(count_in(batch("ann", kAnnsValue, 3, true)), 3U);
  for (int second = 0; second < 10; ++second) port_.answers().close_stalled();
  paused.reads = true;
  port_.settle();
  EXPECT_EQ(count_in(paused), 50U);
  EXPECT_EQ(port_.answers().bytes(), 0U);
}

TEST_F(UnreadAnswers, HoldUpOnlyTheLargeReadsOfTheirTeamUntilTheyAreClosed) {
  for (int i = 0; i < 16; ++i) batch("ann", kAnnsValue, 10, false);
  EXPECT_LT(port_.answers().bytes(), kLimit / 2 + 700'000);
  EXPECT_EQ(count_in(batch("bob", kBobsValue, 20, true)), 20U);
  const Port::Connection& bobs = batch("bob", kBobsValue, 1, false);
  EXPECT_EQ(count_in(batch("ann", R"(/v3/kv/range {"key":"YS94"})", 1, true)), 1U);
  const Port::Connection& waiting = batch("ann", kAnnsValue, 1, true);
  EXPECT_EQ(count_in(waiting), 0U);
  for (int second = 0; second < 20 && port_.answers().may_be_short(); ++second) {
    port_.answers().close_stalled();
    port_.settle();
  }
  EXPECT_EQ(count_in(waiting), 1U);
  EXPECT_FALSE(bobs.is_closed);
}

TEST_F(UnreadAnswers, OfWritesAreDroppedAndSaySo) {
  Port::Connection& paused = batch(
      "ann", R"(/v3/kv/txn {"success":[{"request_put":{"key":"YS94"}},{"request_range":{"key":"YS9r"}}]})", 50, false);
  EXPECT_LT(port_.answers().bytes(), kLimit);
  EXPECT_EQ(cluster_.keyspace(server_id_).store().live_version("a/x")->version, 50);
  paused.reads = true;
  port_.settle();
  EXPECT_EQ(count_in(paused) + count_in(paused, R"("error":"APPLIED_BUT_ANSWER_TOO_LARGE)"), 50U);
}

TEST_F(UnreadAnswers, ListsThatOutgrowTheirRoomAreAnsweredOneAfterAnother) {
  call_expecting_ok("ann", kLeaseGrant, "ID: 7 TTL: 60");
  for (int i = 0; i < 600; ++i) call_expecting_ok("ann", kPut, fmt::format("key: 'a/{:03000}' lease: 7", i));
  const Port::Connection& lists = batch("ann", R"(/v3/lease/timetolive {"ID":7,"keys":true})", 8, true);
  EXPECT_EQ(count_in(lists, "\"YS8w"), 8U * 600);
}

// ---- History ----

struct TimelineFolder {
  env::TemporaryDirectory directory;
  std::unique_ptr<env::Disk> disk = env::PosixDisk::open_directory(directory.path()).value();
};

class FloodedHistory : private TimelineFolder, public Neighbours {
 protected:
  FloodedHistory() {
    cluster_.server(server_id_).clock.set_wall(1'800'000'000'000);
    cluster_.service(server_id_)
        .timeline()
        .start({.disk = disk.get(),
                .run_in_background = [this](const auto& work,
                                            const auto& done) { jobs_.insert(jobs_.end(), {work, done}); },
                .send = [](NodeId, const std::string&) { return false; },
                .pending_bytes_max = 100'000});
    cluster_.advance(1s);
    started_at_ = cluster_.keyspace(server_id_).applied().value();
    (void)history("");
  }
  void claim(const std::string& user, int count) {
    call_expecting_ok(user, kLeaseGrant, "ID: 7 TTL: 60");
    std::string txn;
    while (count-- > 0)
      txn += fmt::format("success {{ request_put {{ key: '{}/{:01500}/7' lease: 7 }} }} ", user[0], count);
    call_expecting_ok(user, kTxn, txn);
  }
  void end_claims() { call_expecting_ok("root", kLeaseRevoke, "ID: 7"); }
  // Returns the number of records, and the causes of the gaps since the start.
  std::string history(const std::string& query) {
    const auto asked = call("root", "/conclave.v1.Timeline/Query", query);
    for (; !jobs_.empty(); jobs_.pop_front()) jobs_.front()();
    const auto page = asked->answer<v1::TimelinePage>();
    std::string text = std::to_string(page.records_size());
    for (const v1::TimelineGap& gap : page.gaps()) {
      if (gap.through_index() > started_at_) text += " " + gap.why();
    }
    return text;
  }

  std::deque<std::function<void()>> jobs_;
  uint64_t started_at_ = 0;
};

TEST_F(FloodedHistory, IsDroppedOnlyForTheTeamThatFloodsIt) {
  claim("bob", 1);
  end_claims();
  call_expecting_ok("root", kUserGrantRole, "user: 'bob' role: 'root'");
  claim("ann", 90);
  end_claims();
  EXPECT_EQ(history("prefix: 'a/'"), "0 flood");
  EXPECT_EQ(history("prefix: 'b/'"), "1");
  EXPECT_EQ(history("kind: 'user'"), "1");
}

TEST_F(FloodedHistory, KeepsTheEndsOfGrantsThatItHasAsOpen) {
  claim("ann", 90);
  EXPECT_EQ(history("prefix: 'a/'"), "90");
  end_claims();
  EXPECT_EQ(history("prefix: 'a/'"), "90");
}

TEST_F(FloodedHistory, BlamesADiskThatHangs) {
  for (int i = 0; i < 3; ++i) {
    claim("ann", 40);
    end_claims();
    cluster_.advance(6s);
  }
  EXPECT_EQ(history("prefix: 'a/'"), "40 disk");
}

TEST_F(FloodedHistory, AHugeDeletionHidesOnlyItsOwnTasks) {
  for (int i = 0; i < 520; ++i) {
    etcdserverpb::TxnRequest txn;
    for (int j = 0; j < 128; ++j)
      txn.add_success()->mutable_request_put()->set_key("a/q/" + std::to_string(128 * i + j));
    ASSERT_TRUE(cluster_.call(std::string(kTxn), txn, server_id_, {{"token", tokens_["ann"]}})->ok());
  }
  call_expecting_ok("ann", kQueuesCreate, "name: 'a/q' settings { open: true }");
  claim("ann", 1);
  call_expecting_ok("ann", kDeleteRange, "key: 'a/' range_end: 'a0'");
  EXPECT_EQ(history("prefix: 'a/' kind: 'task'"), "0 flood");
  EXPECT_EQ(history("prefix: 'a/' kind: 'lock'"), "1");
  EXPECT_EQ(history("prefix: 'b/'"), "0");
}

}  // namespace
}  // namespace conclave::api
