// Executes a read-only transaction on the local state, without going through the log. All its compares and ranges see
// the same revision, however many steps it takes.
//
// Each part of a response begins with its size. So the ranges are first measured, which yields their bare results. A
// caller that has kept those frames them. One that had no room for them reads the response again, piece by piece.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "keyspace/common/requests.h"
#include "keyspace/store/range_read.h"
#include "keyspace/store/store.h"

namespace conclave::keyspace {

// Starts a read at `request.revision`, which the caller has pinned, and which may have been compacted since.
void begin_pinned_read(RangeRead& read, Store& store, const RangeRequest& request);

class TxnRead {
 public:
  // Returns whether no branch of a validated transaction writes. It avoids a full parse, because most do.
  [[nodiscard]] static bool only_reads(ByteView txn);

  // The transaction must satisfy only_reads(). `program` and the bytes it points to must outlive the read.
  TxnRead(Store& store, const ParsedTxn& program);
  TxnRead(const TxnRead&) = delete;
  TxnRead& operator=(const TxnRead&) = delete;
  ~TxnRead() { store_.unpin(pinned_revision_); }

  // Appends the results of the ranges. Returns true when done; then check error().
  [[nodiscard]] bool measure(uint32_t& units, std::string& results);
  // Returns kCompacted or kFutureRevision if a range in a chosen branch could not be read.
  [[nodiscard]] ErrorId error() const { return error_; }

  // ---- After measure(). These are about the fields of a TxnResponse, except its header. ----
  [[nodiscard]] size_t response_bytes() const { return parts_.front().bytes; }
  void frame(ByteView results, std::string& out) const;
  // Returns true when done.
  [[nodiscard]] bool read_again(uint32_t& units, std::string& out);

 private:
  // The response of one range or transaction.
  struct Part {
    Operation operation;
    uint32_t parent = 0;
    bool has_succeeded = true;
    size_t result_bytes = 0;
    size_t bytes = 0;  // of its message
  };

  // These return false if `units` ran out.
  [[nodiscard]] bool choose_branches(uint32_t& units);
  [[nodiscard]] bool compare(const Compare& compare, uint32_t& units, bool& holds);
  [[nodiscard]] bool read_part(const Part& part, uint32_t& units, std::string& out);

  [[nodiscard]] ErrorId error_of(const RangeRequest& range) const;
  void add_up_sizes();
  void append_own_fields(const Part& part, std::string& out) const;
  void append_start(const Part& part, std::string& out) const;

  Store& store_;
  const ParsedTxn& parsed_txn_;
  const int64_t revision_;
  const int64_t compaction_revision_;
  int64_t pinned_revision_;  // the oldest that any range reads
  ErrorId error_ = ErrorId::kNone;
  std::vector<Part> parts_;  // in the order of the response

  // Progress through the compares.
  std::vector<Part> unvisited_;  // the next one is last
  uint32_t compare_index_ = 0;
  bool compare_found_key_ = false;
  std::string resume_key_;

  // Progress through the parts.
  size_t part_index_ = 0;
  bool is_in_range_ = false;
  RangeRead range_;
};

}  // namespace conclave::keyspace
