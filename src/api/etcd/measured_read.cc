#include "api/etcd/measured_read.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/assert.h"
#include "base/mark.h"

namespace conclave::api {

using keyspace::ErrorId;

void MeasuredRead::start_reading() {
  // As in etcd, the header has the current revision even for a historical read. It is captured at the start, because
  // clients begin their watch at the next revision.
  revision_ = context().keyspace().revision();
  unsent_ = context().response(revision_);
  header_bytes_ = unsent_.size();
  start_slices(kFairShareUnits);
  if (!is_open()) return;
  REACHED(range_in_slices);
  is_listening_ = true;
  context().keyspace_listeners().add(*this);
}

net::AnswerHold::Need MeasuredRead::need() const {
  if (!body_bytes_) return {};
  const size_t bytes = header_bytes_ + *body_bytes_;
  // A small response waits for nothing but its own client.
  if (bytes <= net::kSmallAnswerBytesMax) return {};
  return {.bytes = wire().bytes_to_collect(bytes), .is_large = true};
}

void MeasuredRead::on_waiting(bool waits) {
  if (!slow_reader_timeout_)
    slow_reader_timeout_ = std::make_unique<SlowReaderTimeout>(context(), [this] { fail(ErrorId::kTimeout); });
  waits ? slow_reader_timeout_->begin() : slow_reader_timeout_->stop();
}

bool MeasuredRead::build(uint32_t& units) {
  // A slow reader keeps compacted history from being freed.
  if (context().gate().memory_pressure() != MemoryPressure::kNone &&
      revision_.value() < context().keyspace().store().compaction_revision()) {
    fail(ErrorId::kCompacted);
  } else if (body_bytes_) {
    send_some(units);
  } else {
    measure_some(units);
  }
  return !is_open();
}

void MeasuredRead::measure_some(uint32_t& units) {
  const bool done = measure(units, unsent_);
  if (!is_open()) return;
  if (discarded_bytes_ == 0) {
    const size_t bytes = unsent_.size();
    if (done && (bytes <= net::kSmallAnswerBytesMax || try_reserve({.bytes = bytes, .is_large = true}))) {
      frame(unsent_, header_bytes_);
      send_message(std::move(unsent_));
      return finish({});
    }
    if (bytes <= net::kTinyAnswerBytesMax) return;
    if (!done && bytes <= kWholeRangeBytesMax && try_reserve({.bytes = kWholeRangeBytesMax, .is_large = true})) return;
    release_room();
  }
  discarded_bytes_ += unsent_.size();
  clear_unsent();
  if (discarded_bytes_ > kRangeResponseBytesMax) {
    return fail(keyspace::GrpcCode::kInvalidArgument,
                fmt::format("the response would be larger than {} MiB: read the range in pages with a limit, or with "
                            "RangeStream",
                            kRangeResponseBytesMax >> 20));
  }
  if (!done) return;
  body_bytes_ = body_bytes(discarded_bytes_ - header_bytes_);
  if (*body_bytes_ > kWholeRangeBytesMax && context().gate().memory_pressure() == MemoryPressure::kCritical)
    fail(ErrorId::kTooManyRequests);
}

void MeasuredRead::send_some(uint32_t& units) {
  if (!missing_bytes_) {
    unsent_ = context().response(revision_);
    missing_bytes_ = unsent_.size() + body_bytes_.value_or(0);
    begin_message(*missing_bytes_);
  }
  bool done = false;
  for (bool goes_on = true; goes_on;) {
    const uint32_t share = std::min(units, kRangePartUnits);
    uint32_t left = share;
    done = read_again(left, unsent_);
    units -= share - left;
    goes_on = !done && units > 0 && wire().queued_bytes() + unsent_.size() < kStreamBytesQueuedMax;
  }
  ASSERT_CMP(unsent_.size(), <=, *missing_bytes_);
  *missing_bytes_ -= unsent_.size();
  // Small parts are freed one by one as the client reads them.
  for (size_t at = 0; at < unsent_.size(); at += kRangePartBytes) send_part(unsent_.substr(at, kRangePartBytes));
  clear_unsent();
  if (done) finish({});
}

void MeasuredRead::on_closed() {
  if (is_listening_) context().keyspace_listeners().remove(*this);
  if (slow_reader_timeout_) slow_reader_timeout_->stop();
  clear_unsent();
  SlicedCall::on_closed();
}

}  // namespace conclave::api
