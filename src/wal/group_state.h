// A group's log metadata, such as its vote and last position. The first batch of a segment (the base) stores all of it,
// and other batch heads store a summary (the directory). The writer and recovery update it with the same code.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/entry.h"
#include "base/types.h"
#include "wal/batch.h"

namespace conclave::wal {

// One row of the term table: the entries from `first` up to the next row have this term.
struct TermStart {
  LogIndex first;
  Term term;
  friend bool operator==(const TermStart&, const TermStart&) = default;
};

// A batch head stores up to this many of the newest term rows (about four bytes each, rarely more than two). If more
// terms begin within lost batches, recovery treats uncommitted entries before the oldest stored row as lost (replay.h).
inline constexpr size_t kDirectoryTermStartsMax = 16;
// The number of term rows in the first batch of a segment.
inline constexpr size_t kBaseTermStartsMax = 64;

// An operation as recorded in a batch head, without entry payloads.
struct Change {
  ChangeKind kind = ChangeKind::kEntries;
  GroupId group;
  LogIndex index;  // for kEntries, the index of the first entry
  Term term;
  uint64_t count = 0;  // the number of entries
  NodeId candidate;
  Incarnation incarnation;
  bool has_promised_not_to_vote = false;
  ByteView bytes;  // an encoded membership, encoded watermarks, or a configuration entry's payload
};

struct GroupState {
  GroupId group;
  Vote vote;
  Position snapshot_last;     // the position of the newest snapshot
  LogIndex released_through;  // entries up to this index are no longer retained
  Position last;              // the last log position, including holes
  LogIndex commit;
  std::vector<TermStart> terms;  // sorted; the first row may start before `released_through`
  bool terms_truncated = false;  // true if older rows were omitted
  StateCertainty certainty = StateCertainty::kCertain;
  Incarnation
      uncertain_incarnation;  // whose state became uncertain; a vote by a later incarnation clears the uncertainty
  // The next two fields hold encoded bytes, or are empty if unknown. Only the first batch of a segment repeats them.
  std::string membership;  // as of the newest snapshot
  std::string durable_watermarks;

  // Applies one change. kFill and kConfiguration have no effect.
  void apply(const Change& change);
  // Returns the term of the entry at `index`, or zero if it is unknown.
  [[nodiscard]] Term term_at(LogIndex index) const;
  // Returns true if a snapshot at this position is a prefix of this log, because its index is committed or has the same
  // term here. That can be false for a snapshot that was received but not installed before a crash. For example,
  // uncommitted entries of term 2 up to index 100 do not follow a snapshot at term 5, index 90.
  [[nodiscard]] bool includes_position(const Position& snapshot) const;
  // Marks the state as uncertain.
  void mark_uncertain(StateCertainty why);
  // Drops the rows that cover only released entries.
  void forget_old_terms();

 private:
  void truncate(LogIndex from);
  void extend(LogIndex first, uint64_t count, Term term);
};

}  // namespace conclave::wal
