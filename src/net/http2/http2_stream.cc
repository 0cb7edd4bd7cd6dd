// Sends the response of an HTTP/2 stream. nghttp2 pulls the bytes as flow control allows.
#include "net/http2/http2_server.h"

namespace conclave::net {
namespace {

constexpr size_t kDrainThresholdBytes = size_t{64} << 10;

}  // namespace

Http2Stream::~Http2Stream() {
  connection_.answers().drop_unread(out_.size());
  if (is_active_) connection_.on_active_stream_closed();
}

void Http2Stream::on_stream_active() {
  if (!std::exchange(is_active_, true)) connection_.on_stream_active();
}

void Http2Stream::on_output_queued(size_t queued_before) {
  if (connection_.answers().unread_bytes() == 0) connection_.on_output_progress();
  connection_.answers().add_unread(out_.size() - queued_before);
  if (out_.size() > kDrainThresholdBytes) above_drain_threshold_ = true;
}

void Http2Stream::start(std::span<const nghttp2_nv> headers) {
  started_ = true;
  nghttp2_data_provider provider;
  provider.source.ptr = this;
  provider.read_callback = [](nghttp2_session*, int32_t, uint8_t*, size_t length, uint32_t* flags,
                              nghttp2_data_source* source,
                              void*) { return static_cast<Http2Stream*>(source->ptr)->read(length, flags); };
  nghttp2_submit_response(connection_.session(), id_, headers.data(), headers.size(), &provider);
  connection_.request_flush();
}

void Http2Stream::resume() {
  connection_.request_flush();
  if (std::exchange(deferred_, false)) nghttp2_session_resume_data(connection_.session(), id_);
}

void Http2Stream::widen_window() {
  nghttp2_session_set_local_window_size(connection_.session(), NGHTTP2_FLAG_NONE, id_, kRequestBytesMax);
  connection_.request_flush();
}

// HTTP/2 cannot take credit back. With a window of zero, nghttp2 accepts what it has granted and grants no more.
void Http2Stream::freeze_window() {
  nghttp2_session_set_local_window_size(connection_.session(), NGHTTP2_FLAG_NONE, id_, 0);
}

ssize_t Http2Stream::read(size_t length, uint32_t* flags) {
  const size_t count = std::min(length, out_.size());
  if (count == 0 && !finished_) {
    deferred_ = true;
    return NGHTTP2_ERR_DEFERRED;
  }
  *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
  if (finished_ && count == out_.size()) set_end_of_data_flags(*flags);
  return static_cast<ssize_t>(count);
}

void Http2Stream::take(size_t count, std::string& out) {
  out_.take(count, out);
  connection_.answers().drop_unread(count);
  if (above_drain_threshold_ && !finished_ && out_.size() < kDrainThresholdBytes) {
    above_drain_threshold_ = false;
    connection_.queue_drained_event(id_);
  }
}

}  // namespace conclave::net
