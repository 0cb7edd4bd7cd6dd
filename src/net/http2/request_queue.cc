#include "net/http2/request_queue.h"

#include "net/http2/http2_server.h"

namespace conclave::net {

void RequestQueue::push(int32_t stream) {
  waiting_streams_.push_back(stream);
  if (waiting_streams_.size() == 1) schedule();
}

void RequestQueue::schedule() {
  if (!alive_) alive_ = std::make_shared<RequestQueue*>(this);
  connection_.loop().post([at = std::weak_ptr(alive_)] {
    if (const std::shared_ptr<RequestQueue*> self = at.lock()) (*self)->serve_next();
  });
}

void RequestQueue::serve_next() {
  Http2Stream* stream = nullptr;
  while (stream == nullptr && !waiting_streams_.empty()) {
    stream = connection_.find(waiting_streams_.front());  // null if the client has reset the stream
    waiting_streams_.pop_front();
  }
  if (!waiting_streams_.empty()) schedule();
  if (stream != nullptr) stream->serve();
}

}  // namespace conclave::net
