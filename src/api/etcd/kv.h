// etcdserverpb.KV: ranges, puts, deletes, transactions, compactions. Writes go from the client's bytes into the log and
// from the log's reply to the client without being decoded by protobuf.
#pragma once

#include <memory>

#include "api/call/call.h"

namespace conclave::api {

extern const Handler kRangeHandler;
extern const Handler kRangeStreamHandler;
extern const Handler kPutHandler;
extern const Handler kDeleteRangeHandler;
extern const Handler kTxnHandler;
extern const Handler kCompactHandler;

// Reads a range at a pinned revision, in slices if it is large, and encodes the RangeResponse.
class RangeReadJob final : public Job, public KeyspaceListener {
 public:
  class Owner {
   public:
    virtual ~Owner() = default;
    // Receives the complete RangeResponse, split into pieces, and the revision at which it was read.
    virtual void on_range(std::vector<std::string> pieces, Revision revision) = 0;
    virtual void on_range_refused(keyspace::ErrorId error) = 0;
  };
  RangeReadJob(Context& context, Owner& owner) : context_(context), owner_(owner) {}
  ~RangeReadJob() override { stop(); }

  // Starts reading the current state. The request's bytes must stay valid until the owner is called, which may happen
  // before this function returns.
  void start(const keyspace::RangeRequest& request);
  void stop();
  bool run(uint32_t& units) override;
  void before_state_replaced() override;

 private:
  void flush_piece();

  Context& context_;
  Owner& owner_;
  std::optional<keyspace::RangeRead> read_;
  std::vector<std::string> pieces_;
  std::string piece_;  // the piece that is being filled
  Revision revision_;
  Term term_;
  size_t header_bytes_ = 0;
  size_t bytes_ = 0;            // the total size of pieces_
  size_t accounted_bytes_ = 0;  // this read's share of Context::range_response_bytes()
};

}  // namespace conclave::api
