#include "tests/etcd/differential/differences.h"

#include <algorithm>

namespace conclave::differential {

std::array<Difference, static_cast<size_t>(Differs::kCount)>& differences() {
  static constexpr std::array<Difference, static_cast<size_t>(Differs::kCount)> kListed = {{
      {.what = "header.cluster_id, member_id, raft_term", .why = "another cluster; that there are any is compared"},
      {.what = "Lease: an id that the server chose",
       .why = "chosen by chance; known by the same name on both from then on"},
      {.what = "LeaseTimeToLive: a TTL above zero", .why = "time passes between the two answers"},
      {.what = "LeaseRevoke of the shortest lease more than a second after its grant",
       .why = "it may have ended meanwhile: not compared"},
      {.what = "LeaseTimeToLive: order of keys", .why = "etcd's is that of a hash table"},
      {.what = "LeaseLeases: order",
       .why = "both list first what ends first; ours end 2.1 % later, so near ones may change places"},
      {.what = "Range: order of those that are equal in what is sorted by, where more than 12 are sorted",
       .why = "Go's sort keeps the order of so few and of no more; asked again without limit, it must be the order of "
              "a sort"},
      {.what = "Range: whom of the last equals a limit leaves, where more than 12 are sorted",
       .why =
           "as above; asked again without limit, each must be one of these equals. Not of a Txn: what it saw is gone"},
      // The remaining cases are never sent. For this one, the generator gives the delete an explicit end instead.
      {.what = "Txn: a put within a delete of everything from a key on",
       .why = "etcd takes the end \"\\0\" for a key, sees no duplicate, and puts and deletes in one revision"},
      {.what = "JSON: an error's empty \"details\"", .why = "of etcd since 3.6, beside the fields of those before"},
      {.what = "JSON: HTTP's status of a failed precondition",
       .why = "412 from etcd 3.4, 400 from those since and from us"},
      {.what = "JSON: HashKV, not asked", .why = "etcd 3.4 has one path for it and Hash, and answers it as Hash"},
      {.what = "JSON: an error's \"error\" beside \"message\"", .why = "of etcd before 3.6: ours has both"},
      {.what = "JSON: RangeStream, not asked", .why = "etcd serves it over gRPC alone"},
      {.what = "Status: version, sizes, raft's numbers", .why = "another server; that they are told is compared"},
      {.what = "RangeStream: what to sort by without an order, not asked",
       .why = "etcd 3.7 sorts each part by itself and goes on behind the last of it: keys are missing, or come twice"},
      {.what = "Range with keys_only: the lease of a key",
       .why = "etcd 3.7 does not look it up; those before tell it, as ours"},
      {.what = "Txn: for which of several operations it is refused",
       .why = "etcd 3.4 looks at all puts first, and at their keys before their leases; that of 3.6, as ours, at one "
              "after the other"},
      {.what =
           "Watch: a request for progress on a stream with a watcher from the past or the future, or none, not asked",
       .why = "etcd since 3.6 answers if all are up to date at that moment, and else never"},
      {.what = "HashKV of a compacted revision",
       .why = "etcd since 3.6 keeps the hashes of its last ten compactions; ours would walk all keys for each"},
      {.what = "Watch: the revision in the header of events from the past",
       .why = "etcd tells the newest there is, ours that of the last event, from which a client may go on"},
      {.what = "Watch: the id of a watcher that a compaction ended, not asked for",
       .why = "free here, taken on etcd until it is canceled as well"},
      {.what = "Watch: a stream with a watcher from the past that had nothing to say, ended before a compaction",
       .why = "etcd looks after such ones ten times a second: it may be past what is compacted or not"},
      {.what = "Watch: from the compacted revision where that deleted something, asked from the next one",
       .why = "etcd 3.4's compaction takes this deletion away; that of 3.6, as ours, keeps it"},
      {.what = "JSON: further requests of a stream beyond the first 500 bytes, not asked",
       .why = "etcd's HTTP server drops what is unread of a body when the answer begins"},
  }};
  static_assert(std::ranges::none_of(kListed, [](const Difference& each) { return each.why.empty(); }));
  static std::array<Difference, static_cast<size_t>(Differs::kCount)> all = kListed;
  return all;
}

}  // namespace conclave::differential
