// Generates requests from a seed and from earlier responses. It uses few keys so that requests interact, revisions near
// the newest, live, revoked and unknown leases, and some invalid requests.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include <google/protobuf/message.h>

#include "base/random.h"
#include "etcd/rpc.pb.h"

namespace conclave::differential {

// Lease ids from this value on are placeholders for ids that the server chooses.
inline constexpr int64_t kChosenLease = 1'000'000;
inline constexpr size_t kWatchStreams = 3;

struct Ask {
  enum class Shape : uint8_t {
    kUnary,
    kStream,  // several requests with one response each
    kWatch,   // requests on a long-lived watch stream
  };
  Shape shape = Shape::kUnary;
  std::string path;  // the gRPC method's path
  std::vector<std::unique_ptr<google::protobuf::Message>> requests;
  const google::protobuf::Message* response = nullptr;
  int64_t chosen_lease = 0;        // the placeholder for the lease id in the response
  bool is_of_short_lease = false;  // the request uses a lease that expires soon
  // These apply only to watches.
  size_t stream = 0;
  bool begins_stream = false;
  // These select variants of the JSON encoding.
  bool in_camel_case = false;
  bool enums_as_numbers = false;
  bool with_defaults = false;
};

class Generator {
 public:
  // `is_new` adds requests that need etcd 3.6 or later.
  Generator(uint64_t seed, bool is_new) : random_(seed), is_new_(is_new) {}
  void see_revision(int64_t revision) { revision_ = std::max(revision_, revision); }
  void see_compaction(int64_t revision) { compacted_ = revision; }

  [[nodiscard]] Ask next();

 private:
  bool one_in(uint64_t n) { return random_.below(n) == 0; }
  template <class Request, class Response>
  Ask ask(const std::string& path, const Request& request);
  Ask draw();
  Ask watch();
  Ask odd();
  Ask newer();
  void large();
  void short_lease();
  void chosen_lease();

  std::string key();
  std::string range_end();
  int64_t lease();
  int64_t near_revision();
  etcdserverpb::PutRequest put();
  etcdserverpb::RangeRequest range();
  etcdserverpb::RangeRequest range_within();
  etcdserverpb::DeleteRangeRequest remove();
  etcdserverpb::Compare compare();
  void add_operations(google::protobuf::RepeatedPtrField<etcdserverpb::RequestOp>* operations, int depth);
  etcdserverpb::TxnRequest txn(int depth);
  etcdserverpb::TxnRequest large_txn();
  etcdserverpb::WatchRequest create();

  Random random_;
  bool is_new_;
  std::deque<Ask> next_;  // queued follow-up requests
  int64_t revision_ = 1;
  int64_t compacted_ = 0;
  int64_t leases_chosen_ = 0;
  uint64_t asked_ = 0;
};

}  // namespace conclave::differential
