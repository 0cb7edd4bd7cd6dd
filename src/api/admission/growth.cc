#include "api/admission/growth.h"

#include <algorithm>
#include <set>
#include <utility>
#include <vector>

#include "base/key_layout.h"
#include "coordination/common/claim_record.h"
#include "keyspace/commands/internal_command.h"
#include "keyspace/common/limits.h"
#include "keyspace/common/requests.h"

namespace conclave::api {
namespace {

using keyspace::KeyRange;
using keyspace::KeyTree;
using keyspace::Store;

// Skipping a deleted key reads only the tree's leaf, so it costs a fraction of examining a live one.
constexpr uint32_t kDeletedKeysPerUnit = 64;

int64_t key_bytes(ByteView key, ByteView value) {
  return static_cast<int64_t>(Store::live_bytes_of(key.size(), value.size()));
}

int64_t record_bytes(ByteView key, ByteView value) {
  return static_cast<int64_t>(key.size() + value.size() + keyspace::kRecordOverheadBytes);
}

// Selects the keys and records that count, and collects the credits of one branch.
class Share {
 public:
  explicit Share(const GrowthScope& scope) : scope_(scope) {}

  [[nodiscard]] bool has_key(ByteView key) const {
    return scope_.only == nullptr || scope_.keyspace.namespaces().of_key(key) == scope_.only;
  }
  [[nodiscard]] bool has_record(ByteView key) const {
    return scope_.only == nullptr || scope_.keyspace.namespaces().of_record(key) == scope_.only;
  }
  // Returns the growth if a key or record goes from `stored` to `wanted` bytes.
  [[nodiscard]] int64_t change(bool is_record, ByteView key, int64_t stored, int64_t wanted) {
    Credit credit;
    if (stored > 0) {
      CreditName name{.is_record = is_record, .key = std::string(key)};
      credit = scope_.in_flight.available(name, stored, wanted);
      offers_.push_back({.name = std::move(name), .credit = credit, .stored = stored});
    }
    uncovered_bytes_ += wanted - credit.in_place;
    return wanted - credit.in_place - credit.elsewhere;
  }
  // No key gives more to others than the branch adds, so a value that only shrinks takes nothing from other writes.
  void take_credits() {
    for (auto& [name, credit, stored] : offers_) {
      const int64_t elsewhere = std::min(credit.elsewhere, uncovered_bytes_);
      if (credit.in_place == 0 && elsewhere == 0) continue;
      Credit& taken = scope_.taken[std::move(name)];
      taken.elsewhere = std::max(taken.elsewhere, elsewhere);
      taken.in_place = std::min(std::max(taken.in_place, credit.in_place), stored - taken.elsewhere);
    }
  }

 private:
  struct Offer {
    CreditName name;
    Credit credit;
    int64_t stored = 0;
  };

  const GrowthScope& scope_;
  std::vector<Offer> offers_;
  int64_t uncovered_bytes_ = 0;
};

// Adds up one branch of a transaction. Each existing key is credited once, however often the branch removes it.
class BranchGrowth {
 public:
  BranchGrowth(Share& share, const Store& store) : share_(share), store_(store) {}

  [[nodiscard]] int64_t of_put(const keyspace::PutRequest& put) {
    if (put.ignore_value || !share_.has_key(put.key)) return 0;
    const keyspace::Version* const old = spend(2 * kDeletedKeysPerUnit) ? store_.live_version(put.key) : nullptr;
    const int64_t stored = old != nullptr && credited_.insert(old->key).second ? key_bytes(put.key, old->value()) : 0;
    return share_.change(false, put.key, stored, key_bytes(put.key, put.value));
  }

  [[nodiscard]] int64_t of_operations(const keyspace::ParsedTxn& program, keyspace::IndexRange operations) {
    int64_t bytes = 0;
    for (uint32_t i = operations.begin; i < operations.end; ++i) {
      const auto [kind, at] = program.operations[i];
      if (kind == keyspace::OperationKind::kPut) {
        bytes += of_put(program.puts[at]);
      } else if (kind == keyspace::OperationKind::kDelete) {
        bytes -= freed_by(KeyRange::of(program.deletes[at].key, program.deletes[at].range_end));
      } else if (kind == keyspace::OperationKind::kTxn) {
        // The two branches share their credits, which can only overestimate the second.
        const int64_t on_success = of_operations(program, program.txns[at].success);
        bytes += std::max(on_success, of_operations(program, program.txns[at].failure));
      }
    }
    return bytes;
  }

 private:
  [[nodiscard]] bool spend(uint32_t cost) {
    if (budget_ < cost) return false;
    budget_ -= cost;
    return true;
  }

  [[nodiscard]] int64_t freed_by(const KeyRange& range) {
    if (!spend(kDeletedKeysPerUnit)) return 0;
    int64_t bytes = 0;
    for (KeyTree::Position at = store_.tree().lower_bound(range.begin); !at.is_end(); KeyTree::advance(at)) {
      if (KeyTree::create_revision_at(at) != 0) {
        const keyspace::Key* const key = KeyTree::key_at(at);
        if (!range.contains(key->bytes()) || !spend(kDeletedKeysPerUnit)) break;
        if (share_.has_key(key->bytes()) && credited_.insert(key).second)
          bytes -= share_.change(false, key->bytes(), key_bytes(key->bytes(), key->head->value()), 0);
      }
      if (range.is_point() || !spend(1)) break;
    }
    return bytes;
  }

  Share& share_;
  const Store& store_;
  std::set<const keyspace::Key*> credited_;
  uint32_t budget_ = keyspace::kWorkUnitsPerSlice * kDeletedKeysPerUnit;
};

// Leaves out the name, so that moving a task to a queue with a longer name adds nothing.
int64_t user_data_bytes(ByteView key, ByteView value, bool has_lease) {
  return has_lease || key.starts_with(kReservedKeyPrefix) ? 0 : key_bytes({}, value);
}

}  // namespace

Growth estimate_growth(const GrowthScope& scope, const keyspace::PutRequest& put) {
  Share share(scope);
  const int64_t bytes = BranchGrowth(share, scope.keyspace.store()).of_put(put);
  share.take_credits();
  return {.bytes = bytes};
}

Growth estimate_growth(const GrowthScope& scope, const keyspace::ParsedTxn& program) {
  if (program.puts.empty()) return {};
  Growth worst{.bytes = INT64_MIN};
  for (const keyspace::IndexRange branch : {program.txns.front().success, program.txns.front().failure}) {
    Share share(scope);
    worst.bytes = std::max(worst.bytes, BranchGrowth(share, scope.keyspace.store()).of_operations(program, branch));
    share.take_credits();
  }
  return worst;
}

// Our own services build these commands, which name each key and record once.
Growth estimate_growth(const GrowthScope& scope, const keyspace::InternalCommand& command) {
  using enum keyspace::InternalOperation::Kind;
  const keyspace::Keyspace& keyspace = scope.keyspace;
  Share share(scope);
  Growth growth;
  int64_t user_data = 0;
  for (const keyspace::InternalOperation& operation : command.operations) {
    const auto& [kind, ignore_value, key, range_end, value, lease, milliseconds] = operation;
    const bool puts_record = kind == kRecordPut || kind == kRecordPutWithRevision;
    if (puts_record || kind == kRecordDelete) {
      if (!share.has_record(key)) continue;
      growth.bytes +=
          share.change(true, key, stored_bytes_of(keyspace, true, key), puts_record ? record_bytes(key, value) : 0);
    } else if ((kind == kPut && !ignore_value) || (kind == kDelete && range_end.empty())) {
      if (!share.has_key(key)) continue;
      const keyspace::Version* const old = keyspace.store().live_version(key);
      growth.bytes += share.change(false, key, old == nullptr ? 0 : key_bytes(key, old->value()),
                                   kind == kPut ? key_bytes(key, value) : 0);
      if (kind == kPut) user_data += user_data_bytes(key, value, lease.is_set());
      if (old != nullptr) user_data -= user_data_bytes(key, old->value(), old->lease() != 0);
    }
  }
  share.take_credits();
  growth.adds_user_data = user_data > 0;
  return growth;
}

}  // namespace conclave::api
