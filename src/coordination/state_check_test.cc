// Runs the checks of the primitives' state while sessions work and etcd clients write below the same names. The
// backend aborts at the first disagreement.
#include <gtest/gtest.h>

#include "base/random.h"
#include "coordination/pool/pool_commands.h"
#include "coordination/queue/queue_commands.h"
#include "coordination/testing/etcd_writes.h"
#include "coordination/testing/sessions_fixture.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

// Four sessions that do anything, on a server that is sometimes the leader and loses some of its writes.
class RandomRun {
 public:
  // The low limits make ordinary entries take the paths of large ones.
  explicit RandomRun(uint64_t seed)
      : random_(seed),
        backend_(seed % 2 == 0 ? CoordinatorOptions()
                               : CoordinatorOptions{.lease_keys_per_turn = 2,
                                                    .rechecks_per_turn = 1,
                                                    .events_per_entry_max = 3,
                                                    .pool_events_per_entry_max = 4,
                                                    .pool_keys_per_turn = 2}) {
    backend_.coordinator().set_leading(Term(backend_.term));
    for (int64_t session = 1; session <= 4; ++session) connect(session);
  }

  void take_step() {
    const uint64_t draw = random_.below(100);
    if (draw < 30) {
      EtcdWrite(random_.next()).apply_to(backend_);
    } else if (draw < 60) {
      send_operation();
    } else if (draw < 75) {
      (void)backend_.step();
    } else if (draw < 85) {
      backend_.settle();
    } else if (draw < 89) {
      backend_.advance(
          random_.between(Duration(), random_.chance(1, 20) ? std::chrono::seconds(70) : milliseconds(900)));
    } else if (draw < 93) {
      operate();
    } else {
      inject_fault();
    }
    backend_.check_state();
    backend_.sent.clear();
  }

 private:
  template <class Choice>
  Choice one_of(std::initializer_list<Choice> choices) {
    return choices.begin()[random_.below(choices.size())];
  }
  uint32_t below(uint32_t bound) { return static_cast<uint32_t>(random_.below(bound)); }
  int64_t any_session() { return 1 + below(4); }
  int64_t token_of(const std::string& key) {
    const std::optional<keyspace::KeyValue> found = backend_.view().get(key);
    return found ? found->create.value() : 1;
  }
  // Returns the name of an item or task that the session owns, if it has one.
  std::string owned_by(int64_t session, const std::string& name) {
    const std::string prefix = ownership_key(name, {});
    const std::vector<std::string> keys = backend_.view().lease_keys(LeaseId(session), prefix, 1);
    return !keys.empty() && keys[0].starts_with(prefix) ? keys[0].substr(prefix.size()) : "a";
  }
  void apply(const std::string& command) { backend_.apply({.kind = keyspace::CommandKind::kInternal}, command); }

  void connect(int64_t session) {
    if (backend_.view().session(SessionId(static_cast<uint64_t>(session))) == nullptr) return stream_.open(session);
    stream_.send_request(TestStream::attach_of(session, ++incarnation_));
  }

  void send_operation() {
    const int64_t session = any_session();
    v1::SessionRequest request = TestStream::operation_of(session, ++sequences_[session]);
    const std::string lock = one_of({"l", "l", "l/n", "e"});
    switch (below(8)) {
      case 0:
      case 1:
        request.mutable_acquire()->add_names(lock);
        request.mutable_acquire()->set_at_once(below(4));
        request.mutable_acquire()->set_try_(random_.chance(1, 5));
        request.mutable_acquire()->set_up_to_ms(one_of({0U, 300U}));
        request.mutable_acquire()->set_lock_delay_ms(one_of({0U, 500U}));
        break;
      case 2:
        request.mutable_release()->set_name(lock);
        request.mutable_release()->set_token(token_of(claim_key(lock, LeaseId(session))));
        break;
      case 3:
        if (random_.chance(2, 3)) {
          request.mutable_campaign()->set_name("e");
          request.mutable_campaign()->set_priority(static_cast<int32_t>(below(2)));
        } else {
          request.mutable_resign()->set_name("e");
          request.mutable_resign()->set_token(token_of(claim_key("e", LeaseId(session))));
        }
        break;
      case 4:
      case 5:
        set_pool_operation(request);
        break;
      default:
        set_queue_operation(request);
    }
    stream_.send_request(request);
    if (random_.chance(1, 10)) {
      backend_.settle();
      request.set_again(true);
      stream_.send_request(request);
    }
  }

  void set_pool_operation(v1::SessionRequest& request) {
    const std::string worker = one_of({"w1", "w2", "w3"});
    if (random_.coin()) {
      v1::GiveBack& back = *request.mutable_give_back();
      back.set_pool("p");
      back.set_item(owned_by(request.session(), "p"));
      back.set_token(token_of(ownership_key("p", back.item())));
      back.set_keep_ms(one_of({0U, 0U, 800U}));
    } else if (random_.chance(3, 4)) {
      request.mutable_serve()->set_pool("p");
      request.mutable_serve()->set_worker(worker);
      request.mutable_serve()->set_capacity(below(5));
    } else {
      request.mutable_stop_serving()->set_pool("p");
      request.mutable_stop_serving()->set_worker(worker);
    }
  }

  void set_queue_operation(v1::SessionRequest& request) {
    const std::string task = owned_by(request.session(), "q");
    const int64_t token = token_of(ownership_key("q", task));
    switch (below(6)) {
      case 0:
        request.mutable_consume()->add_queues("q");
        if (random_.coin()) request.mutable_consume()->add_queues("q.dead");
        request.mutable_consume()->set_capacity(below(4));
        break;
      case 1:
        request.mutable_take()->add_queues("q");
        request.mutable_take()->set_up_to_ms(400);
        break;
      case 2:
        request.mutable_done()->set_queue("q");
        request.mutable_done()->set_task(task);
        request.mutable_done()->set_token(token);
        break;
      case 3:
        request.mutable_failed()->set_queue("q");
        request.mutable_failed()->set_task(task);
        request.mutable_failed()->set_token(token);
        break;
      default:
        request.mutable_enqueue()->set_queue("q");
        request.mutable_enqueue()->set_task(one_of({"a", "k:1", "k:2"}));
        request.mutable_enqueue()->set_delay_ms(one_of({0U, 100U, 1500U}));
    }
  }

  // Does what an operator can do.
  void operate() {
    const keyspace::View& view = backend_.view();
    v1::PoolSettings settings;
    settings.set_delay_ms(one_of({0U, 700U}));
    settings.set_rejoin_ms(one_of({0U, 2000U}));
    if (!view.get(pool_key("p"))) return apply(encode_create_pool(view, "p", settings));
    switch (below(12)) {
      case 0:
        return apply(encode_delete_pool(view, "p"));
      case 1:
        return apply(encode_delete_queue(view, "q"));
      case 2:
      case 3:
        return apply(encode_update_pool(view, "p", settings));
      case 4:
      case 5:
        return apply(encode_item_release(view, "p", one_of({"", "a"}), "w2"));
      default:
        CommandBuilder command;
        command.put(queue_key("q"), fmt::format(R"({{"attempts":2,"running_per_key_max":{}}})", below(3)), {});
        add_queue_sequencer_write(command);
        apply(command.build());
    }
  }

  void inject_fault() {
    const int64_t session = any_session();
    switch (below(12)) {
      case 0:
        backend_.restart();
        for (int64_t each = 1; each <= 4; ++each) connect(each);
        break;
      case 1:
        backend_.coordinator().set_leading(random_.chance(1, 3) ? Term() : Term(backend_.term));
        break;
      case 2:
        connect(session);
        break;
      case 3:
      case 4:
      case 5:
        if (const auto delayed = encode_expiry_with_lock_delay(backend_.view(), LeaseId(session))) {
          apply(*delayed);
        } else {
          backend_.expire(session);
        }
        connect(session);
        break;
      case 6:
      case 7:
        backend_.apply_delayed_writes();
        break;
      default:
        if (backend_.writes_waiting() > 0) backend_.delay_write();
    }
  }

  Random random_;
  CheckedBackend backend_;
  TestStream stream_{backend_};
  std::map<int64_t, uint64_t> sequences_;
  uint64_t incarnation_ = 1;
};

TEST(StateCheck, HoldsWhateverEtcdClientsWrite) {
  for (uint64_t seed = 1; seed <= 40; ++seed) {
    RandomRun run(seed);
    for (int step = 0; step < 1000; ++step) run.take_step();
  }
}

TEST(StateCheck, AllReadersAreGrantedWhenFindingThemTakesSeveralTurns) {
  CheckedBackend backend({.lease_keys_per_turn = 2});
  TestStream stream(backend);
  backend.put("l/writer");
  for (int64_t session = 1; session <= 20; ++session) {
    stream.open(session);
    v1::SessionRequest request = TestStream::operation_of(session, 1);
    request.mutable_acquire()->add_names("l");
    request.mutable_acquire()->set_at_once(kUnlimitedHolders);
    stream.send_request(request);
  }
  backend.settle();
  ASSERT_EQ(backend.coordinator().waiters(), 20U);
  backend.erase("l/writer");
  backend.settle();
  EXPECT_EQ(backend.coordinator().waiters(), 0U);
}

class OverwrittenClaimTest : public SessionsTest {
 protected:
  OverwrittenClaimTest() {
    set_up_holder_and_waiter();
    (void)responses();
  }
  void put_without_lease(const std::string& key) {
    std::string body;
    keyspace::append_bytes_field(body, 1, key);
    backend_.apply({.kind = keyspace::CommandKind::kPut}, body);
  }
};

TEST_F(OverwrittenClaimTest, AWaiterWhoseKeyLosesItsLeaseHasLostItsClaim) {
  put_without_lease("orders/2");
  backend_.erase("orders/1");
  EXPECT_EQ(run_until_idle(), "2 lost orders@3 DELETED; 1 lost orders@2 DELETED");
}

TEST_F(OverwrittenClaimTest, AHolderWhoseKeyLosesItsLeaseHasLostTheLock) {
  put_without_lease("orders/1");
  EXPECT_EQ(run_until_idle(), "1 lost orders@2 DELETED; 2 granted orders@3");
}

TEST_F(OverwrittenClaimTest, AClaimThatMovesToAnotherLeaseKeepsItsPlace) {
  backend_.put("orders/1");
  EXPECT_EQ(run_until_idle(), "");
}

TEST_F(OverwrittenClaimTest, AWaiterIsGrantedWhenPutsMakeTheLockShared) {
  backend_.put("orders/2", LeaseId(2), encode_holder_limit(2));
  EXPECT_EQ(run_until_idle(), "");
  backend_.put("orders/1", LeaseId(1), encode_holder_limit(2));
  EXPECT_EQ(run_until_idle(), "2 granted orders@3");
}

}  // namespace
}  // namespace conclave::coordination
