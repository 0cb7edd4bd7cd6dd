#include "api/admission/classification.h"
#include "api/testing/cluster.h"
#include "conclave/v1/cluster.pb.h"
#include "coordination/common/command_builder.h"
#include "etcd/election.pb.h"
#include "etcd/lock.pb.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;
using testing::Cluster;

constexpr auto kNoSpaceError = "8 etcdserver: mvcc: database space exceeded";

class AlarmsTest : public ::testing::Test {
 protected:
  AlarmsTest() : cluster_(Cluster::Options{.servers = 3}) { cluster_.elect(); }

  template <class Request>
  std::string outcome(const std::string& path, const Request& request, uint64_t at = 1) {
    return cluster_.call(path, request, at)->outcome();
  }
  std::string put(const std::string& key, size_t bytes, uint64_t at = 1) {
    etcdserverpb::PutRequest request;
    request.set_key(key);
    request.set_value(std::string(bytes, 'v'));
    return outcome("/etcdserverpb.KV/Put", request, at);
  }
  std::string set_quota(uint64_t bytes) {
    v1::ChangeSettingsRequest request;
    request.mutable_settings()->set_quota_bytes(bytes);
    return outcome("/conclave.v1.Cluster/ChangeSettings", request);
  }
  static etcdserverpb::AlarmRequest alarm_request(etcdserverpb::AlarmRequest::AlarmAction action,
                                                  etcdserverpb::AlarmType type = etcdserverpb::NONE,
                                                  uint64_t member = 0) {
    etcdserverpb::AlarmRequest request;
    request.set_action(action);
    request.set_alarm(type);
    request.set_memberid(member);
    return request;
  }
  // Returns the alarms in the form "1:NOSPACE 2:CORRUPT", or the call's error.
  std::string alarms(const etcdserverpb::AlarmRequest& request, uint64_t at = 1) {
    const auto call = cluster_.call("/etcdserverpb.Maintenance/Alarm", request, at);
    if (!call->ok()) return call->outcome();
    std::string text;
    const auto response = call->answer<etcdserverpb::AlarmResponse>();
    for (const etcdserverpb::AlarmMember& alarm : response.alarms()) {
      text += (text.empty() ? "" : " ") + std::to_string(alarm.memberid()) + ":" +
              etcdserverpb::AlarmType_Name(alarm.alarm());
    }
    return text;
  }
  std::string alarms(uint64_t at = 1) { return alarms(alarm_request(etcdserverpb::AlarmRequest::GET), at); }
  net::HttpResponse http(const std::string& target, uint64_t at = 1) {
    net::HttpResponse got{.status = 0};
    cluster_.service(at).on_http({.method = "GET", .target = target},
                                 [&](const net::HttpResponse& response) { got = response; });
    cluster_.settle();
    return got;
  }
  etcdserverpb::StatusResponse status(uint64_t at) {
    return cluster_.call("/etcdserverpb.Maintenance/Status", etcdserverpb::StatusRequest(), at)
        ->answer<etcdserverpb::StatusResponse>();
  }
  // Writes keys until the quota is exceeded.
  void fill(uint64_t at) {
    ASSERT_EQ(set_quota(kQuotaBytesMin), "OK");
    for (int i = 0; i < 100 && full_.empty(); ++i) {
      if (put("fill" + std::to_string(i), 50'000, at) == kNoSpaceError) full_ = "fill" + std::to_string(i);
    }
    ASSERT_FALSE(full_.empty());
    EXPECT_LT(live_bytes(cluster_.keyspace(at)), kQuotaBytesMin);
    EXPECT_GT(live_bytes(cluster_.keyspace(at)), kQuotaBytesMin - 100'000);
  }

  // Leaves no room even for the smallest write.
  void fill_completely() {
    fill(1);
    const uint64_t room = kQuotaBytesMin - live_bytes(cluster_.keyspace(1));
    ASSERT_EQ(put("rest", room - keyspace::Store::live_bytes_of(4, 0)), "OK");
    ASSERT_EQ(live_bytes(cluster_.keyspace(1)), kQuotaBytesMin);
  }
  using Operations = google::protobuf::RepeatedPtrField<etcdserverpb::RequestOp>;
  static void add_put(Operations* operations, const std::string& key, size_t bytes) {
    etcdserverpb::PutRequest& request = *operations->Add()->mutable_request_put();
    request.set_key(key);
    request.set_value(std::string(bytes, 'v'));
  }
  static void add_delete(Operations* operations, const std::string& key, const std::string& range_end = "") {
    etcdserverpb::DeleteRangeRequest& request = *operations->Add()->mutable_request_delete_range();
    request.set_key(key);
    request.set_range_end(range_end);
  }
  std::string run(const etcdserverpb::TxnRequest& txn) { return outcome("/etcdserverpb.KV/Txn", txn); }
  // Returns whether the quota admits an internal command of a session.
  bool admits(const coordination::CommandBuilder& command) {
    Alarms alarms;
    alarms.refresh(cluster_.keyspace(1));
    const std::string body = command.build();
    const CreditsInFlight credits;
    Classification classified(credits);
    classified.classify(cluster_.keyspace(1), keyspace::CommandKind::kInternal, body, QuotaClass::kCoordination, {});
    Charge charge;
    return alarms.refusal_of(cluster_.keyspace(1), classified, charge) == keyspace::ErrorId::kNone;
  }

  Cluster cluster_;
  std::string full_;  // the key that did not fit
};

TEST_F(AlarmsTest, ABurstThatMayNotFitIsToldToTryAgainAndRaisesNoAlarm) {
  ASSERT_EQ(set_quota(kQuotaBytesMin), "OK");
  etcdserverpb::PutRequest request;
  request.set_key("same");
  request.set_value(std::string(600'000, 'v'));
  const std::array calls{cluster_.open("/etcdserverpb.KV/Put"), cluster_.open("/etcdserverpb.KV/Put")};
  for (const auto& call : calls) call->send_request(request);
  cluster_.settle();
  EXPECT_EQ(calls[0]->outcome() + ", " + calls[1]->outcome(), "OK, 8 etcdserver: too many requests");
  EXPECT_EQ(alarms(), "");
  EXPECT_EQ(put("same", 600'000), "OK");
}

TEST_F(AlarmsTest, WhatGoesBeyondTheQuotaIsRefusedAndAnAlarmRaised) {
  fill(2);
  EXPECT_EQ(alarms(), "2:NOSPACE") << "at once, and of the server that refused it";
  EXPECT_EQ(alarms(3), "2:NOSPACE");
  for (uint64_t at = 1; at <= 3; ++at) {
    EXPECT_EQ(put("small", 10, at), "OK") << "it still fits";
    EXPECT_EQ(put("large", 50'000, at), kNoSpaceError);
    EXPECT_EQ(status(at).errors(0), "memberID:2 alarm:NOSPACE ");
    EXPECT_EQ(status(at).dbsizequota(), 1 << 20);
    EXPECT_EQ(http("/health", at).body, R"({"health":"false","reason":"ALARM NOSPACE"})");
    EXPECT_EQ(http("/health?exclude=NOSPACE", at).body, R"({"health":"true","reason":""})");
    EXPECT_EQ(http("/readyz", at).status, 200);
    const std::string metrics = http("/metrics", at).body;
    EXPECT_NE(metrics.find("conclave_alarms{kind=\"NOSPACE\"} 1\n"), std::string::npos);
    EXPECT_NE(metrics.find("etcd_server_quota_backend_bytes 1048576\n"), std::string::npos);
  }
  EXPECT_EQ(alarms(), "2:NOSPACE") << "one alarm is enough";
}

TEST_F(AlarmsTest, AFullQuotaRefusesOnlyWhatAdds) {
  fill_completely();
  etcdserverpb::TxnRequest txn;
  txn.add_success()->mutable_request_put()->set_key("t");
  EXPECT_EQ(outcome("/etcdserverpb.KV/Txn", txn), kNoSpaceError);
  EXPECT_EQ(cluster_.call("/etcdserverpb.KV/Txn", txn)->status->retry_after, Duration::zero())
      << "that passes when somebody makes room, not by waiting";
  etcdserverpb::TxnRequest reads;
  reads.add_success()->mutable_request_range()->set_key("t");
  reads.add_failure()->mutable_request_delete_range()->set_key("t");
  EXPECT_EQ(outcome("/etcdserverpb.KV/Txn", reads), "OK");
  etcdserverpb::LeaseGrantRequest grant;
  grant.set_ttl(60);
  EXPECT_EQ(outcome("/etcdserverpb.Lease/LeaseGrant", grant), kNoSpaceError);
  etcdserverpb::CompactionRequest compact;
  compact.set_revision(2);
  EXPECT_EQ(outcome("/etcdserverpb.KV/Compact", compact), "OK");
}

TEST_F(AlarmsTest, WhatFreesSpacePassesAFullQuota) {
  fill_completely();
  EXPECT_EQ(put("fill0", 50'001), kNoSpaceError);
  EXPECT_EQ(put("fill0", 50'000), "OK");
  etcdserverpb::TxnRequest either_way;
  add_put(either_way.mutable_success(), "fill0", 50'000);
  add_put(either_way.mutable_failure(), "fill0", 50'000);
  EXPECT_EQ(run(either_way), "OK") << "each branch has its own credit";
  etcdserverpb::TxnRequest merge;
  add_delete(merge.mutable_success(), "fill2", "fill4");
  add_put(merge.mutable_success(), "merged", 100'000);
  EXPECT_EQ(run(merge), "OK");
  etcdserverpb::TxnRequest completion;
  add_delete(completion.mutable_success(), "fill0");
  add_put(completion.mutable_success(), "result", 2);
  EXPECT_EQ(run(completion), "OK");
  EXPECT_EQ(put("next", 40'000), "OK") << "deleting is enough, without a compaction";
  EXPECT_NE(alarms(), "");
}

TEST_F(AlarmsTest, ATransactionIsCreditedOnlyWithWhatItIsSureToFree) {
  fill_completely();
  etcdserverpb::TxnRequest other_branch;
  add_delete(other_branch.mutable_success(), "fill0");
  add_put(other_branch.mutable_failure(), "new", 1);
  EXPECT_EQ(run(other_branch), kNoSpaceError);
  etcdserverpb::TxnRequest nested;
  add_delete(nested.add_success()->mutable_request_txn()->mutable_success(), "fill0");
  add_put(nested.mutable_success(), "new", 1);
  EXPECT_EQ(run(nested), kNoSpaceError);
  etcdserverpb::TxnRequest twice;
  add_delete(twice.mutable_success(), "fill9");
  add_delete(twice.mutable_success(), "fill9", "fillz");
  add_put(twice.mutable_success(), "new", 60'000);
  EXPECT_EQ(run(twice), kNoSpaceError);
  cluster_.remove("fill9");
  etcdserverpb::TxnRequest gone;
  add_delete(gone.mutable_success(), "fill9");
  add_put(gone.mutable_success(), "new", 60'000);
  EXPECT_EQ(run(gone), kNoSpaceError);
}

TEST_F(AlarmsTest, InternalCommandsMayMoveDataButNotAddAny) {
  using coordination::CommandBuilder;
  fill_completely();
  const std::string payload(50'000, 'v');
  const std::string error(256, 'e');
  EXPECT_TRUE(admits(CommandBuilder().erase("fill0").put("fill0.dead", payload, {}).put_record("task/", error, {})));
  EXPECT_TRUE(admits(CommandBuilder().erase("owner").put_record("task/", error, {})));
  EXPECT_TRUE(admits(CommandBuilder().put("fill0", "smaller", {})));
  EXPECT_TRUE(admits(CommandBuilder().put("/.conclave/queues/q", "{}", {}))) << "it may use the reserve";
  EXPECT_FALSE(admits(CommandBuilder().put("new", "", {})));
  EXPECT_FALSE(admits(CommandBuilder().erase_record("task/").put("new", "", {})));
  EXPECT_FALSE(admits(CommandBuilder().erase("missing").put("new", "", {})));
  EXPECT_FALSE(admits(CommandBuilder().erase("fill0").put("new", payload + "more", {})));
}

TEST(Growth, TheEstimateIsBoundedAndSeesAPartlyAppliedEntry) {
  keyspace::Keyspace keyspace;
  uint64_t index = 0;
  const auto apply = [&](keyspace::CommandKind kind, const auto& request) {
    return keyspace.apply(LogIndex(++index), Term(1),
                          keyspace::encode_command({.kind = kind}, request.SerializeAsString()));
  };
  constexpr int kKeys = 5000;
  for (int i = 0; i < kKeys; ++i) {
    etcdserverpb::PutRequest put;
    put.set_key(fmt::format("k/{:04}", i));
    ASSERT_TRUE(apply(keyspace::CommandKind::kPut, put));
  }
  const auto key_bytes = static_cast<int64_t>(keyspace::Store::live_bytes_of(6, 0));
  const auto growth_of_replacing = [&](const std::string& key, const std::string& range_end) {
    etcdserverpb::TxnRequest txn;
    etcdserverpb::DeleteRangeRequest& remove = *txn.add_success()->mutable_request_delete_range();
    remove.set_key(key);
    remove.set_range_end(range_end);
    etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
    put.set_key("j/0000");
    put.set_value(std::string(static_cast<size_t>((kKeys - 1) * key_bytes), 'v'));
    const std::string body = txn.SerializeAsString();
    const CreditsInFlight credits;
    Classification command(credits);
    command.classify(keyspace, keyspace::CommandKind::kTxn, body, QuotaClass::kData, {});
    return command.growth().bytes;
  };
  EXPECT_EQ(growth_of_replacing("k/0000", "k/0500"), (kKeys - 500) * key_bytes);
  EXPECT_GE(growth_of_replacing("k/", "k0"), (kKeys - int64_t{keyspace::kWorkUnitsPerSlice}) * key_bytes);

  etcdserverpb::DeleteRangeRequest remove_all;
  remove_all.set_key("k/");
  remove_all.set_range_end("k0");
  ASSERT_FALSE(apply(keyspace::CommandKind::kDeleteRange, remove_all));
  ASSERT_LT(keyspace.store().live_bytes(), static_cast<uint64_t>(kKeys * key_bytes));
  EXPECT_EQ(growth_of_replacing("k/0000", ""), kKeys * key_bytes) << "live_bytes() has credited this key already";
}

TEST_F(AlarmsTest, WhatGivesOrderHasAReserveBeyondTheQuota) {
  fill(2);
  cluster_.advance(1s);
  ASSERT_EQ(alarms(), "2:NOSPACE");
  v3lockpb::LockRequest lock;
  lock.set_name("lock");
  EXPECT_EQ(outcome("/v3lockpb.Lock/Lock", lock), "OK");
  v3electionpb::CampaignRequest campaign;
  campaign.set_name("election");
  EXPECT_EQ(outcome("/v3electionpb.Election/Campaign", campaign), "OK");
}

TEST_F(AlarmsTest, SystemRecordsTakeTheirPart) {
  const uint64_t before = live_bytes(cluster_.keyspace(1));
  ASSERT_EQ(set_quota(uint64_t{1} << 30), "OK");
  const uint64_t with_record = live_bytes(cluster_.keyspace(1));
  EXPECT_GT(with_record, before + kQuotaRecordKey.size());
  ASSERT_EQ(set_quota(uint64_t{1} << 20), "OK");
  EXPECT_EQ(live_bytes(cluster_.keyspace(1)), with_record - 3) << "seven digits instead of ten";
  cluster_.grant(60);
  EXPECT_GT(live_bytes(cluster_.keyspace(1)), with_record);
}

TEST_F(AlarmsTest, TheAlarmIsOverByItselfOnceThereIsRoom) {
  fill(cluster_.follower());
  cluster_.advance(1s);
  ASSERT_NE(alarms(), "");
  cluster_.remove("fill0");
  cluster_.advance(2s);
  EXPECT_NE(alarms(), "") << "not an eighth is free";
  cluster_.remove("fill1");
  cluster_.advance(2s);
  EXPECT_EQ(alarms(), "");
  EXPECT_EQ(put("small", 10), "OK");
  EXPECT_EQ(put("much", 500'000), kNoSpaceError);
  EXPECT_NE(alarms(), "");
  EXPECT_EQ(set_quota(0), "OK") << "none";
  cluster_.advance(1s);
  EXPECT_EQ(alarms(), "");
  EXPECT_EQ(put("much", 500'000), "OK");
  EXPECT_EQ(set_quota(1), "3 a quota is 1 MiB at least, or 0 for none");
}

TEST_F(AlarmsTest, TheAlarmOfALargeQuotaIsOverOnceAnyRequestFits) {
  constexpr uint64_t kQuota = uint64_t{40} << 20;
  ASSERT_EQ(set_quota(kQuota), "OK");
  int keys = 0;
  while (put(std::to_string(keys), 1 << 20) == "OK") ++keys;
  for (int i = 0; i < 3; ++i) cluster_.remove(std::to_string(i));
  cluster_.advance(2s);
  EXPECT_NE(alarms(), "");
  cluster_.remove("3");
  cluster_.advance(2s);
  EXPECT_EQ(alarms(), "");
  EXPECT_GT(live_bytes(cluster_.keyspace(1)), kQuota - kQuota / 8);
}

TEST_F(AlarmsTest, AnAlarmRaisedByAClientStaysUntilItIsTakenBack) {
  using Request = etcdserverpb::AlarmRequest;
  const auto raise = alarm_request(Request::ACTIVATE, etcdserverpb::NOSPACE, 3);
  ASSERT_EQ(put("a", 100), "OK");
  EXPECT_EQ(alarms(raise), "3:NOSPACE");
  EXPECT_EQ(alarms(raise), "3:NOSPACE") << "twice is once";
  EXPECT_EQ(alarms(alarm_request(Request::ACTIVATE, etcdserverpb::NOSPACE, 77)), "5 etcdserver: member not found");
  EXPECT_EQ(alarms(alarm_request(Request::ACTIVATE)), "");
  EXPECT_EQ(put("a", 1), kNoSpaceError) << "although it frees space, as in etcd";
  cluster_.advance(5s);
  EXPECT_EQ(alarms(2), "3:NOSPACE") << "though there is room";
  EXPECT_EQ(alarms(alarm_request(Request::GET, etcdserverpb::CORRUPT)), "");
  EXPECT_EQ(alarms(alarm_request(Request::DEACTIVATE, etcdserverpb::CORRUPT, 3)), "");
  EXPECT_EQ(alarms(alarm_request(Request::DEACTIVATE, etcdserverpb::NOSPACE, 3), 2), "3:NOSPACE");
  EXPECT_EQ(alarms(), "");
  EXPECT_EQ(put("a", 1), "OK");
  auto odd = alarm_request(Request::GET, static_cast<etcdserverpb::AlarmType>(9));
  EXPECT_EQ(alarms(odd), "3 unknown alarm type or action");
}

TEST_F(AlarmsTest, ACorruptClusterTakesReadsAlone) {
  ASSERT_EQ(put("a", 1), "OK");
  const int64_t lease = cluster_.grant(60);
  const auto raise = alarm_request(etcdserverpb::AlarmRequest::ACTIVATE, etcdserverpb::CORRUPT, 1);
  ASSERT_EQ(alarms(raise), "1:CORRUPT");
  constexpr auto kCorrupt = "15 etcdserver: corrupt cluster";
  EXPECT_EQ(put("a", 1, 2), kCorrupt);
  etcdserverpb::DeleteRangeRequest remove;
  remove.set_key("a");
  EXPECT_EQ(outcome("/etcdserverpb.KV/DeleteRange", remove), kCorrupt);
  etcdserverpb::TxnRequest txn;
  txn.add_success()->mutable_request_range()->set_key("a");
  EXPECT_EQ(outcome("/etcdserverpb.KV/Txn", txn), "OK");
  txn.add_failure()->mutable_request_put()->set_key("a");
  EXPECT_EQ(outcome("/etcdserverpb.KV/Txn", txn), kCorrupt);
  etcdserverpb::CompactionRequest compact;
  compact.set_revision(2);
  EXPECT_EQ(outcome("/etcdserverpb.KV/Compact", compact), kCorrupt);
  etcdserverpb::LeaseRevokeRequest revoke;
  revoke.set_id(lease);
  EXPECT_EQ(outcome("/etcdserverpb.Lease/LeaseRevoke", revoke), kCorrupt);
  v3lockpb::LockRequest lock;
  lock.set_name("lock");
  EXPECT_EQ(outcome("/v3lockpb.Lock/Lock", lock), kCorrupt);
  EXPECT_EQ(cluster_.get("a").count(), 1);
  EXPECT_EQ(http("/health").body, R"({"health":"false","reason":"ALARM CORRUPT"})");
  EXPECT_EQ(http("/readyz").status, 503);
  EXPECT_EQ(http("/readyz?exclude=data_corruption").status, 200);
  EXPECT_EQ(http("/livez").status, 200);
  EXPECT_EQ(alarms(alarm_request(etcdserverpb::AlarmRequest::DEACTIVATE, etcdserverpb::CORRUPT, 1)), "1:CORRUPT");
  EXPECT_EQ(put("a", 1, 2), "OK");
}

}  // namespace
}  // namespace conclave::api
