#include "api/session_streams.h"

#include <google/protobuf/descriptor.h>

#include "base/assert.h"
#include "base/mark.h"

namespace conclave::api {
namespace {

using What = v1::SessionRequest::WhatCase;

// Responses to Open, Attach and Close are matched by session alone. All others also have a sequence number.
bool has_sequence(What operation) {
  return operation != What::kOpen && operation != What::kAttach && operation != What::kClose;
}
bool attaches(What operation) {
  return operation == What::kOpen || operation == What::kAttach;
}
// Returns whether requests of this kind are tracked until their response.
bool expects_response(What operation) {
  return operation != What::kKeepAlive && operation != What::kDetach && operation != What::kObserve &&
         operation != What::kStopObserving && operation != What::WHAT_NOT_SET;
}

}  // namespace

void SessionStreams::remove(StreamId stream) {
  const auto found = streams_.find(stream);
  ASSERT(found != streams_.end());
  streams_.erase(found);
}

Call* SessionStreams::call_of(StreamId stream) const {
  const auto found = streams_.find(stream);
  return found == streams_.end() ? nullptr : found->second.call;
}

void SessionStreams::deliver() {
  if (std::exchange(delivering_, true)) return;
  while (!outbox_.empty()) {
    auto [stream, response] = std::move(outbox_.front());
    outbox_.pop_front();
    const auto found = streams_.find(stream);
    if (found == streams_.end()) continue;  // the stream was closed after the response was queued
    track_response(found->second, response);
    found->second.listener->on_response(std::move(response));
  }
  delivering_ = false;
}

size_t SessionStreams::unanswered(StreamId stream) const {
  const auto found = streams_.find(stream);
  return found == streams_.end() ? 0 : found->second.waiting.size();
}

size_t SessionStreams::attaching(StreamId stream) const {
  const auto found = streams_.find(stream);
  return found == streams_.end() ? 0 : found->second.attaching;
}

bool SessionStreams::track_request(StreamId id, const v1::SessionRequest& request) {
  Stream& stream = streams_.at(id);
  if (request.has_detach()) abandon_operations(stream, request.session());
  const What operation = request.what_case();
  if (!expects_response(operation)) return true;
  if (stream.waiting.size() >= kSessionOperationsMax) {
    REACHED(session_operations_refused);
    count(operation, kOverloadedReason);
    return false;
  }
  if (attaches(operation)) ++stream.attaching;
  stream.waiting.emplace(std::pair(request.session(), has_sequence(operation) ? request.sequence() : 0), operation);
  return true;
}

// Forgets the pending operations of a session that has left the stream, because they will get no response.
void SessionStreams::abandon_operations(Stream& stream, int64_t session) {
  const auto first = stream.waiting.lower_bound({session, 1});
  const auto last = stream.waiting.upper_bound({session, UINT64_MAX});
  for (auto at = first; at != last; ++at) count(at->second, "UNANSWERED");
  stream.waiting.erase(first, last);
}

// Matches a response with its request. Notifications match no request and are ignored.
void SessionStreams::track_response(Stream& stream, const v1::SessionResponse& response) {
  if (response.has_ended()) abandon_operations(stream, response.session());
  if (response.sequence() == 0 && !response.has_error() && !response.has_opened() && !response.has_attached() &&
      !response.has_closed()) {
    return;
  }
  const auto found = stream.waiting.find({response.session(), response.sequence()});
  if (found == stream.waiting.end()) return;
  if (attaches(found->second)) --stream.attaching;
  count(found->second, response.has_error() ? std::string_view(response.error().reason()) : "OK");
  stream.waiting.erase(found);
}

void SessionStreams::count(What operation, std::string_view outcome) {
  Outcomes& outcomes = outcomes_[v1::SessionRequest::descriptor()->FindFieldByNumber(operation)->name()];
  ++outcomes.try_emplace(std::string(outcome)).first->second;
}

}  // namespace conclave::api
