// A reference model of the keyspace, written for obvious correctness: ordered maps, complete histories, linear searches
// and protobuf messages. model_test and the differential fuzzer compare the implementation with it. The two share no
// code.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "etcd/rpc.pb.h"

namespace conclave::keyspace::model {

struct Version {
  int64_t mod = 0;
  int64_t create = 0;
  int64_t version = 0;
  int64_t lease = 0;
  std::string value;
  bool deleted = false;
};

struct Event {
  int64_t revision = 0;
  std::string key;
  Version version;
};

// An error's text, or a response message without header.
struct Response {
  std::string error;
  std::string body;
};

struct Session {
  int64_t lease = 0;
  std::string secret_hash;
  uint64_t incarnation = 0;
  uint64_t highest_sequence = 0;
  std::set<uint64_t> applied;
};

struct Record {
  std::string value;
  int64_t lease = 0;
  uint64_t index = 0;
};

struct Guard {
  enum Kind { kCompare, kRecordVersion, kLease, kLeaseAbsent, kSession } kind = kCompare;
  etcdserverpb::Compare compare;
  std::string record;
  int64_t number = 0;
};

struct Operation {
  enum Kind { kPut, kDelete, kRecordPut, kRecordDelete, kGrant, kRevoke } kind = kPut;
  bool ignore_value = false;
  std::string key;
  std::string range_end;
  std::string value;
  int64_t lease = 0;
  int64_t milliseconds = 0;
};

struct SessionHeader {
  uint64_t session = 0;
  uint64_t incarnation = 0;
  uint64_t sequence = 0;
};

class Model {
 public:
  int64_t revision = 1;
  int64_t compacted = -1;
  std::map<std::string, std::vector<Version>> keys;  // oldest first, never pruned
  std::vector<Event> events;                         // the complete history
  std::map<int64_t, int64_t> leases;                 // maps a lease id to its TTL in milliseconds
  std::map<uint64_t, Session> sessions;
  std::map<std::string, Record> records;

  Response range(const etcdserverpb::RangeRequest& request) const;
  Response put(const etcdserverpb::PutRequest& request);
  Response delete_range(const etcdserverpb::DeleteRangeRequest& request);
  Response txn(const etcdserverpb::TxnRequest& request);
  Response compact(const etcdserverpb::CompactionRequest& request);
  Response grant(int64_t id, int64_t ttl_ms);
  Response revoke(int64_t id);
  // Revokes each lease in its own revision and skips unknown ones.
  Response expire(const std::vector<int64_t>& ids);
  std::vector<std::string> lease_keys(int64_t id) const;
  Response open_session(uint64_t id, int64_t lease, int64_t ttl_ms, const std::string& secret_hash);
  Response internal(const std::vector<Guard>& guards, const std::vector<Operation>& operations, uint64_t index,
                    int* failed_guard);

  // Call these around a command that belongs to a session. The first returns an error that rejects the command, or "".
  // The second records the outcome.
  std::string before_session_command(const SessionHeader& header) const;
  void after_session_command(const SessionHeader& header, bool succeeded);

  // Returns the events in the key range from revision `from` on.
  std::vector<mvccpb::Event> watch(const std::string& key, const std::string& range_end, int64_t from,
                                   bool with_previous, bool no_put, bool no_delete) const;

 private:
  const Version* at(const std::string& key, int64_t revision) const;
  std::vector<std::string> live_keys(const std::string& key, const std::string& range_end, int64_t revision) const;
  void to_key_value(const std::string& key, const Version& version, mvccpb::KeyValue* out) const;
  void write(const std::string& key, Version version);
  void remove(const std::string& key);
  bool holds(const etcdserverpb::Compare& compare) const;
  void end_lease(int64_t id);

  std::string check_state(const etcdserverpb::PutRequest& request) const;
  std::string check_state(const etcdserverpb::RangeRequest& request) const;

  // The branches that a transaction and its nested transactions take, decided before anything is written.
  struct Path {
    bool succeeded = false;
    std::map<int, Path> nested;
  };
  Path choose_branches(const etcdserverpb::TxnRequest& request) const;
  // Returns the first error among the operations of the chosen branches, or "".
  std::string check_path(const etcdserverpb::TxnRequest& request, const Path& path) const;
  void run_path(const etcdserverpb::TxnRequest& request, const Path& path, etcdserverpb::TxnResponse* response);

  void run(const etcdserverpb::RangeRequest& request, int64_t at, etcdserverpb::RangeResponse* response) const;
  void run(const etcdserverpb::PutRequest& request, etcdserverpb::PutResponse* response);
  void run(const etcdserverpb::DeleteRangeRequest& request, etcdserverpb::DeleteRangeResponse* response);

  // Whether the current command has written anything. Its writes have revision `revision + 1`.
  bool command_has_written_ = false;
  [[nodiscard]] int64_t revision_including_own_writes() const { return command_has_written_ ? revision + 1 : revision; }
  void commit() {
    if (command_has_written_) ++revision;
    command_has_written_ = false;
  }
};

}  // namespace conclave::keyspace::model
