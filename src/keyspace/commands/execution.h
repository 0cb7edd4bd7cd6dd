// Applies one command in stages: evaluate compares and guards, check for errors, run the operations, publish, and clean
// up. Each stage works in bounded slices. Nothing is visible before publication, and nothing can fail after the checks.
// One Execution is reused for all commands, so small commands rarely allocate.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/types.h"
#include "keyspace/commands/command.h"
#include "keyspace/commands/condition_evaluator.h"
#include "keyspace/commands/internal_command.h"
#include "keyspace/commands/name_owner.h"
#include "keyspace/common/limits.h"
#include "keyspace/common/requests.h"
#include "keyspace/store/range_read.h"
#include "keyspace/store/store.h"
#include "keyspace/tables/namespace_count.h"
#include "keyspace/tables/tables.h"
#include "keyspace/watch/watch_hub.h"

namespace conclave::keyspace {

// The result of applying one command.
struct Reply {
  LogIndex index;
  CommandHeader header;            // the command's header; empty if it could not be decoded
  ErrorId error = ErrorId::kNone;  // any error except kAppliedButResponseTooLarge means that nothing was changed
  Revision revision;               // the keyspace's revision after the command
  // The serialized etcd response without its header, which the API prepends. It is empty if no local client is waiting
  // (see ResponseOptions). With kAuthOldRevision it holds the request instead, to be authorized and proposed again.
  // With a conflict of names (name_owner.h) it holds the key, whose first `owner_size` bytes name its owner.
  std::string body;
  uint32_t owner_size = 0;
  uint32_t failed_guard = 0;  // with kGuardFailed, the index of the guard that failed
};

// The last command's changes to keys, records and leases, used to maintain timers and caches.
struct Effects {
  Revision revision_before;
  std::vector<const Version*> events;  // in order; they stay valid until the next command or background slice
  std::vector<RecordChange> records;
  std::vector<LeaseId> leases_started;
  std::vector<LeaseId> leases_ended;
};

// Selects which responses are built. It does not affect the state, so it may differ between replicas.
struct ResponseOptions {
  // If set, responses are built only for commands proposed by this server in this boot.
  NodeId origin;
  BootNumber boot;
  // A response that grows beyond this size is dropped, and the reply is kAppliedButResponseTooLarge.
  size_t bytes_max = kResponseBytesMax;
  // If set, it returns a further limit for the response to CommandHeader::request. It is asked only about large ones.
  std::function<size_t(uint64_t request)> bytes_max_of;
};

class Execution {
 public:
  Execution(Store& store, Tables& tables, WatchHub& hub)
      : store_(store),
        tables_(tables),
        watch_hub_(hub),
        condition_evaluator_(store, tables),
        name_search_(store, tables) {}

  void set_response_options(const ResponseOptions& options) { response_options_ = options; }
  // Starts a command. The previous command must be done.
  void begin(LogIndex index, Term term, const SharedBytes& command);
  // Continues the command, subtracting the work done from `units`. Returns true when it is done.
  [[nodiscard]] bool run(uint32_t& units);
  [[nodiscard]] bool is_done() const { return stage_ == Stage::kDone; }
  [[nodiscard]] Reply& reply() { return reply_; }
  [[nodiscard]] const Effects& effects() const { return effects_; }

 private:
  enum class Stage : uint8_t {
    kEvaluateConditions,
    kCheck,
    kExecute,
    kCleanKeys,
    kCleanLeases,
    kCountNamespaces,
    kDone
  };
  enum class BodyKind : uint8_t { kSingle, kTxn, kInternal, kExpire };
  // The stack frame of a possibly nested transaction that is being executed.
  struct TxnFrame {
    uint32_t txn = 0;
    uint32_t next = 0;  // the index of the next operation
    uint32_t end = 0;
    size_t response_offset = 0;  // offsets of the enclosing messages in the reply, for close_message()
    size_t body_offset = 0;
  };

  [[nodiscard]] ErrorId prepare(Term term);
  [[nodiscard]] ErrorId prepare_session(const Session*& session) const;
  [[nodiscard]] ErrorId prepare_body();
  [[nodiscard]] ErrorId check_lease_permissions() const;
  void finish(ErrorId error);
  void publish();

  [[nodiscard]] bool evaluate_conditions(uint32_t& units);

  [[nodiscard]] bool check(uint32_t& units, ErrorId& error);
  [[nodiscard]] bool check_operation(const Operation& operation, uint32_t& units, ErrorId& error);
  [[nodiscard]] ErrorId check_put(const PutRequest& put);
  [[nodiscard]] ErrorId adopt_key_as_claim();
  [[nodiscard]] ErrorId check_range(const RangeRequest& range) const;
  [[nodiscard]] ErrorId check_internal(const InternalOperation& operation);
  [[nodiscard]] bool lease_exists(LeaseId id) const;

  [[nodiscard]] bool execute(uint32_t& units);
  [[nodiscard]] bool execute_txn(uint32_t& units);
  [[nodiscard]] bool execute_internal(uint32_t& units);
  // These return false if `units` ran out. Call them again to continue.
  [[nodiscard]] bool run_operation(const Operation& operation, uint32_t& units);
  [[nodiscard]] bool delete_range(const KeyRange& range, bool prev_kv, uint32_t& units, ByteView note = {});
  [[nodiscard]] bool revoke(LeaseId id, uint32_t& units);
  void put(const PutRequest& put);
  void attach_to_lease(const Version* version);
  void record_moved_claim(ByteView key);
  void open_txn_frame(uint32_t txn);
  void close_txn_frame();
  void append_nested_response_header();
  void enforce_response_limit();

  [[nodiscard]] bool clean_keys(uint32_t& units);
  [[nodiscard]] bool clean_leases(uint32_t& units);

  Store& store_;
  Tables& tables_;
  WatchHub& watch_hub_;
  ConditionEvaluator condition_evaluator_;
  NameConflictSearch name_search_;
  ResponseOptions response_options_;
  Reply reply_;
  Effects effects_;

  Stage stage_ = Stage::kDone;
  BodyKind body_kind_ = BodyKind::kSingle;
  SharedBytes command_bytes_;  // keeps alive the bytes that the parsed command points to
  Command command_;
  std::string owner_record_key_;  // for a lease grant, whose operations point to it
  ParsedTxn parsed_txn_;
  InternalCommand internal_command_;
  int64_t write_revision_ = 0;  // the revision of the next events written
  bool builds_response_ = true;
  bool response_too_large_ = false;

  // Progress through the checks and operations.
  std::vector<TxnFrame> txn_frames_;
  size_t operation_index_ = 0;
  bool operation_started_ = false;
  size_t response_offset_ = 0;
  size_t body_offset_ = 0;
  int64_t deleted_count_ = 0;
  RangeRead range_read_;
  KeyTree::Path single_put_path_;  // The check of a put outside a transaction finds the key for its write.
  std::optional<NameConflict> name_conflict_;
  std::map<LeaseId, bool> pending_lease_exists_;  // whether each lease exists after the operations checked so far
  std::vector<size_t> record_operation_indexes_;

  // The key at which an interrupted scan continues.
  bool has_resume_key_ = false;
  std::string resume_key_;

  // Progress through the cleanup stages.
  uint64_t first_event_ordinal_ = 0;
  size_t next_lease_to_clean_ = 0;
  NamespaceCount namespace_count_;
};

}  // namespace conclave::keyspace
