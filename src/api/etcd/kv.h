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

// Reads a few keys of a range at a pinned revision, in slices if the search is long, and encodes the RangeResponse.
class RangeReadJob final : public Job, public KeyspaceListener {
 public:
  class Owner {
   public:
    virtual ~Owner() = default;
    // Receives the complete RangeResponse and the revision at which it was read.
    virtual void on_range(const std::string& range, Revision revision) = 0;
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
  Context& context_;
  Owner& owner_;
  std::optional<keyspace::RangeRead> read_;
  std::string response_;
  Revision revision_;
};

}  // namespace conclave::api
