#include "client/session/side_calls.h"

#include <algorithm>
#include <vector>

#include "client/core/limits.h"
#include "conclave/v1/methods.h"
#include "net/slow_link.h"

namespace conclave::client {
namespace {

std::string unary_enqueue(v1::SessionIdentity identity, const v1::SessionRequest& request) {
  identity.set_sequence(request.sequence());
  v1::EnqueueManyRequest many;
  *many.mutable_identity() = std::move(identity);
  *many.mutable_enqueue_many() = request.enqueue_many();
  return many.SerializeAsString();
}

}  // namespace

bool SideCalls::is_large_enqueue(const v1::SessionRequest& request) {
  return request.has_enqueue_many() && request.ByteSizeLong() > limits::kSmallBytesMax;
}

void SideCalls::enqueue(const v1::SessionIdentity& identity, const v1::SessionRequest& request, Enqueued done) {
  cancel_enqueue(request.session());
  if (!upload_channel_) upload_channel_ = new_channel_();
  const std::string message = unary_enqueue(identity, request);
  size_t bytes = message.size();
  for (const auto& [session, other] : uploads_) bytes += other.bytes;
  Upload& upload = uploads_[request.session()] = {.request = request,
                                                  .done = std::move(done),
                                                  .uploaded_by = loop_.now() + net::time_on_slow_link(bytes),
                                                  .bytes = message.size()};
  // Unlike call(), this can be cancelled.
  upload.call = upload_channel_->open(rpc::queues::kEnqueueMany.path,
                                      {.on_message = [&upload](ByteView answer) { upload.answer = answer; },
                                       .on_finished =
                                           [this, &upload](const net::GrpcStatus& status) {
                                             upload.status = status;
                                             has_results_ = true;
                                           }});
  upload.call->send(message);
  upload.call->half_close();
}

void SideCalls::cancel_enqueue(int64_t session) {
  // The connection may be dead, or still be full of that request.
  if (uploads_.erase(session) != 0 && uploads_.empty()) upload_channel_.reset();
}

Instant SideCalls::uploaded_by() const {
  // They share the link, so each may take as long as all.
  Instant latest = uploads_.empty() ? kNever : Instant{};
  for (const auto& [session, upload] : uploads_) latest = std::max(latest, upload.uploaded_by);
  return latest;
}

void SideCalls::renew(const v1::SessionIdentity& identity, Duration timeout, std::function<void()> renewed) {
  if (!renewal_channel_) renewal_channel_ = new_channel_();
  v1::KeepSession request;
  *request.mutable_identity() = identity;
  renewal_channel_->call(rpc::sessions::kKeepAlive.path, request.SerializeAsString(), timeout,
                         [renewed = std::move(renewed)](const net::GrpcStatus& status, ByteView message) {
                           v1::SessionResponse answer;
                           if (status.ok() && answer.ParseFromString(std::string(message)) && answer.has_kept() &&
                               answer.kept().gone().empty() && answer.kept().failed().empty())
                             renewed();
                         });
}

// A call cannot be destroyed within its own callback, and `done` may start and cancel others.
void SideCalls::tick() {
  if (!std::exchange(has_results_, false)) return;
  std::vector<Upload> ended;
  for (auto at = uploads_.begin(); at != uploads_.end();) {
    const auto upload = at++;
    if (upload->second.status) ended.push_back(std::move(uploads_.extract(upload).mapped()));
  }
  for (const Upload& upload : ended) upload.done(upload.request, *upload.status, upload.answer);
}

}  // namespace conclave::client
