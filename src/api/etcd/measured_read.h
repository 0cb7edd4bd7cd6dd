// The base of Range and of a Txn that only reads. A large response is produced as the client reads it. gRPC puts a
// message's size before its bytes, so the keys are read twice at the same revision: first for the size, and then to be
// sent. The first reading serves for both if the response is small and there is room to keep it.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "api/call/sliced_call.h"
#include "api/call/stream_call.h"

namespace conclave::api {

class MeasuredRead : public SlicedCall, public KeyspaceListener {
 public:
  using SlicedCall::SlicedCall;
  // A read has no effect, so the client can safely retry it.
  void before_state_replaced() final { fail(keyspace::ErrorId::kLeaderChanged); }

 protected:
  // These two append to `out`, and return true when they are done. measure() may end the call instead.
  virtual bool measure(uint32_t& units, std::string& out) = 0;
  virtual bool read_again(uint32_t& units, std::string& out) = 0;
  // For a subclass whose response is more than its header and what measure() has appended.
  [[nodiscard]] virtual size_t body_bytes(size_t measured_bytes) const { return measured_bytes; }
  virtual void frame(std::string& /*response*/, size_t /*header_bytes*/) const {}
  void on_closed() override;

  // The subclass must keep the revisions that it reads pinned until it is closed.
  void start_reading();

 private:
  [[nodiscard]] net::AnswerHold::Need need() const final;
  void on_waiting(bool waits) final;
  bool build(uint32_t& units) final;
  void measure_some(uint32_t& units);
  void send_some(uint32_t& units);
  // Frees the buffer too, which a waiting call must not keep.
  void clear_unsent() { std::string().swap(unsent_); }

  Revision revision_;
  std::string unsent_;
  size_t header_bytes_ = 0;
  size_t discarded_bytes_ = 0;
  std::optional<size_t> body_bytes_;     // set once it is measured
  std::optional<size_t> missing_bytes_;  // set once the message has begun
  bool is_listening_ = false;
  std::unique_ptr<SlowReaderTimeout> slow_reader_timeout_;  // null until the call waits
};

}  // namespace conclave::api
