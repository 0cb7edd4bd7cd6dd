// Fuzzes the session layer and its record decoders. It sends arbitrary requests on two streams, applies entries early,
// late or never, drops streams and state, and writes keys as an etcd client. The primitives' state is checked after
// each step. A step of the input is an action byte, followed for a request by a length-prefixed message.
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <string>

#include "coordination/claims/session_end.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/timer_record.h"
#include "coordination/pool/pool_commands.h"
#include "coordination/queue/on_dead.h"
#include "coordination/queue/queue_settings.h"
#include "coordination/testing/etcd_writes.h"
#include "coordination/testing/fake_backend.h"
#include "coordination/work/after_record.h"
#include "coordination/work/balance_records.h"
#include "coordination/work/declaration.h"
#include "coordination/work/failure_streak.h"
#include "coordination/work/part_results.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "coordination/work/task_attachments.h"
#include "keyspace/commands/purpose.h"
#include "node/leases/lease_checkpoints.h"

namespace {

using namespace conclave;
using namespace conclave::coordination;

void require(bool condition) {
  if (!condition) std::abort();
}

template <class Record>
void check_record(ByteView bytes) {
  Record record;
  if (!decode(bytes, record)) return;
  Record again;
  require(decode(encode(record), again) && again == record);
}

void check_records(ByteView bytes) {
  check_record<ClaimRecord>(bytes);
  check_record<CandidateRecord>(bytes);
  check_record<ReleaseRequestRecord>(bytes);
  check_record<WorkerRecord>(bytes);
  check_record<ConsumerRecord>(bytes);
  check_record<TaskRecord>(bytes);
  check_record<PartResults>(bytes);
  check_record<LossRecord>(bytes);
  check_record<OfferRecord>(bytes);
  check_record<ReleaseRecord>(bytes);
  check_record<WeightRecord>(bytes);
  check_record<BalanceRecord>(bytes);
  check_record<Declaration>(bytes);
  check_record<OnDeadRecord>(bytes);
  check_record<FailureStreak>(bytes);
  if (const auto timer = decode_timer(bytes)) require(decode_timer(encode(*timer)) == timer);
  if (const auto reading = decode_clock(bytes)) require(decode_clock(encode_clock(*reading)) == reading);
  if (const auto mark = decode_unique_mark(bytes)) require(decode_unique_mark(encode_unique_mark(*mark)) == mark);
  if (Headers headers, again; decode_headers(bytes, headers))
    require(decode_headers(encode_headers(headers), again) && again.size() == headers.size());
  if (const auto result = decode_end_record(bytes)) require(result->value.size() < bytes.size());
  if (const auto record = decode_after_record(bytes))
    require(decode_after_record(encode_without_revision(record->after) + '\0').has_value());
  if (const auto item = parse_loss_timer_key(bytes)) require(loss_timer_key(item->pool, item->item) == bytes);
  require(validate_settings(decode_queue_settings(bytes)).empty());
  if (const auto created = decode_delay_record(bytes))
    require(decode_delay_record(encode_delay_record(*created)) == created);
  if (const auto task = parse_task_record_key(bytes, kTaskRecordPrefix))
    require(task_record_key(task->queue, task->task) == bytes);
  if (const auto worker = parse_worker_record_key(bytes))
    require(worker_record_key(worker->pool, worker->worker) == bytes);
  const OwnerValue owner = owner_value_of(bytes);
  if (!owner.next.empty()) require(encode_owner(owner.worker, owner.next) == bytes);
  std::string name;
  SessionId session;
  if (decode_candidate_key(bytes, name, session)) {
    std::string again;
    SessionId other;
    require(decode_candidate_key(candidate_record_key(name, session), again, other) && again == name &&
            other == session);
  }
  (void)validate_name(bytes);
  for (const keyspace::CommandKind kind : {keyspace::CommandKind::kInternal, keyspace::CommandKind::kTxn})
    (void)keyspace::PurposeReader().read({.kind = kind}, bytes);
  (void)node::decode_lease_checkpoint(bytes);
  (void)node::lease_of_checkpoint_key(bytes);
}

constexpr size_t kStepsMax = 200;

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const ByteView bytes(reinterpret_cast<const char*>(data), size);
  check_records(bytes);
  CheckedBackend backend;
  backend.coordinator().set_leading(Term(1));
  backend.apply({.kind = keyspace::CommandKind::kInternal}, encode_create_pool(backend.view(), "p", {}));
  StreamId streams[] = {backend.open_stream(), backend.open_stream()};
  ByteReader reader(bytes);
  for (size_t step = 0; step < kStepsMax && reader.ok() && !reader.rest().empty(); ++step) {
    const uint8_t what = reader.fixed<uint8_t>();
    StreamId& stream = streams[what >> 7];
    switch (what & 15) {
      case 0:
        backend.settle();
        break;
      case 1:
        if (backend.writes_waiting() > 0) backend.lose_write();
        break;
      case 2:
        if (backend.writes_waiting() > 0) backend.delay_write();
        break;
      case 3:
        backend.apply_delayed_writes();
        break;
      case 4:
        backend.coordinator().close_stream(stream);
        stream = backend.open_stream();
        break;
      case 5:
        backend.expire(what >> 4 & 7);
        break;
      case 6:
        backend.now += std::chrono::milliseconds(100 * (what >> 4));
        backend.coordinator().tick(backend.now);
        break;
      case 7:
        backend.coordinator().before_state_replaced(backend.now);
        break;
      case 8:
        if ((what & 0x40) == 0) {
          (void)backend.step();
        } else {
          EtcdWrite(reader.varint()).apply_to(backend);
        }
        break;
      case 9:
        backend.coordinator().withdraw(backend.now, stream, SessionId(what >> 4 & 7), reader.varint());
        break;
      case 10: {
        const auto body = encode_expiry_with_lock_delay(backend.view(), LeaseId(what >> 4 & 7));
        if (body) {
          backend.apply({.kind = keyspace::CommandKind::kInternal, .term = Term(1), .lease = LeaseId(what >> 4 & 7)},
                        *body);
        }
        break;
      }
      default: {
        const ByteView message = reader.sized();
        v1::SessionRequest request;
        if (!reader.ok() || !request.ParseFromArray(message.data(), static_cast<int>(message.size()))) break;
        backend.coordinator().request(backend.now, stream, request);
        backend.sent.clear();
      }
    }
    backend.check_state();
    backend.sent.clear();
  }
  backend.settle();
  return 0;
}
