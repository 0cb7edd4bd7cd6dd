// Pools.Prepared (conclave/v1/pool.proto). The leader has counted on the move since it made the offer, so the answer
// itself recalls the item.
#include <optional>
#include <string>
#include <utility>

#include "coordination/pool/pool_call.h"
#include "coordination/pool/pool_calls.h"
#include "coordination/work/item_errors.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/task_attachments.h"

namespace conclave::coordination {
namespace {

class AnswerOfferCall final : public PoolCall<v1::AnswerOffer> {
 public:
  using PoolCall::PoolCall;

 protected:
  bool validate_request() override {
    return check(request().error().size() <= kItemErrorBytesMax, "an error has at most 256 bytes");
  }
  [[nodiscard]] bool needs_pool() const override { return false; }
  bool run_pool_step(uint32_t& /*units*/, const v1::PoolSettings& /*settings*/) override {
    const keyspace::KeyspaceView state = view();
    const std::string key = offer_record_key(pool(), request().item());
    const keyspace::Record* const record = state.system_record(key);
    const std::optional<keyspace::KeyValue> owner = find_owner(state, pool(), request().item());
    OfferRecord offer;
    const bool is_open = record != nullptr && std::cmp_equal(record->last_write_index.value(), request().offer()) &&
                         decode(record->value, offer) && owner && owner->create == offer.token &&
                         owner_value_of(owner->value).next.empty();
    if (!is_open) {
      done();
      return true;
    }
    CommandBuilder command;
    command.if_record_written_at(key, record->last_write_index).if_mod_revision(owner->key, owner->mod);
    if (request().error().empty()) {
      command.put(owner->key, encode_owner(owner_value_of(owner->value).worker, offer.worker), owner->lease);
    } else {
      // The error is shown beside the item's owner, which has nothing to do with it.
      const std::string error = offer.worker + " has failed to prepare it: " + request().error();
      add_item_error(state, pool(), request().item(), cut_text(error, kItemErrorBytesMax), command.erase_record(key));
    }
    write_command(command.build());
    return true;
  }
  void done() override { answer(v1::OfferAnswered().SerializeAsString()); }
};

}  // namespace

constinit const InspectionFactory kAnswerOffer = make_inspection<AnswerOfferCall>;

}  // namespace conclave::coordination
