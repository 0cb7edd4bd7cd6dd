#include "coordination/session/session_renewer.h"

#include <algorithm>
#include <utility>

#include "coordination/common/recipe.h"

namespace conclave::coordination {
namespace {

using enum keyspace::GrpcCode;

// This limit per stream is generous, because one message can renew all of a stream's sessions.
constexpr size_t kMessagesInFlightMax = 64;

}  // namespace

void SessionRenewer::renew(StreamId id, const v1::KeepSessions& request) {
  StreamRegistry::Stream& stream = *registry_.find(id);
  if (stream.keep_alives_in_flight >= kMessagesInFlightMax) {
    registry_.refuse(id, SessionId(), 0, {kResourceExhausted, reason::kOverloaded, "too many keep-alives in flight"});
    return;
  }
  const uint64_t message_id = ++last_message_id_;
  Message& message = messages_[message_id];
  message.stream = id;
  message.answer.set_id(request.id());
  ++stream.keep_alives_in_flight;
  if (request.sessions().empty()) {
    message.unsent_sessions.assign(stream.sessions.begin(), stream.sessions.end());
  } else {
    for (const int64_t asked : request.sessions()) {
      const SessionId session(static_cast<uint64_t>(asked));
      if (stream.sessions.contains(session)) {
        message.unsent_sessions.push_back(session);
      } else {
        message.answer.add_failed(asked);
      }
    }
  }
  std::erase_if(message.unsent_sessions, [&](SessionId session) {
    if (backend_.may_renew(id, session)) return false;
    message.answer.add_failed(lease_of(session).value());
    return true;
  });
  message.unanswered_count = message.unsent_sessions.size();
  if (message.unanswered_count == 0) {
    finish(message_id);
    return;
  }
  unsent_messages_.push_back(message_id);
  work();
}

void SessionRenewer::work() {
  while (has_work()) {
    const uint64_t message_id = unsent_messages_.front();
    std::vector<SessionId>& unsent_sessions = messages_.at(message_id).unsent_sessions;
    const auto count =
        static_cast<ptrdiff_t>(std::min(unsent_sessions.size(), sessions_in_flight_max_ - sessions_in_flight_));
    Batch batch{.message = message_id, .sessions = {unsent_sessions.end() - count, unsent_sessions.end()}};
    unsent_sessions.erase(unsent_sessions.end() - count, unsent_sessions.end());
    // Dequeue before sending, because a synchronous result can destroy the message.
    if (unsent_sessions.empty()) unsent_messages_.pop_front();
    std::vector<LeaseId> leases;
    leases.reserve(batch.sessions.size());
    for (const SessionId session : batch.sessions) leases.push_back(lease_of(session));
    sessions_in_flight_ += batch.sessions.size();
    pending_batches_.emplace(++last_request_id_, std::move(batch));
    backend_.keep_alive(last_request_id_, std::move(leases));
  }
}

template <class RecordResult>
void SessionRenewer::complete_batch(BackendRequestId request_id, RecordResult record_result) {
  const auto asked = pending_batches_.extract(request_id);
  if (asked.empty()) return;
  const Batch& batch = asked.mapped();
  Message& message = messages_.at(batch.message);
  sessions_in_flight_ -= batch.sessions.size();
  message.unanswered_count -= batch.sessions.size();
  for (size_t i = 0; i < batch.sessions.size(); ++i) {
    record_result(message.answer, static_cast<int64_t>(batch.sessions[i].value()), i);
  }
  if (message.unanswered_count == 0) finish(batch.message);
}

void SessionRenewer::on_renewed(BackendRequestId request_id, std::span<const int64_t> ttl_ms) {
  complete_batch(request_id, [ttl_ms](v1::SessionsKept& answer, int64_t session, size_t at) {
    if (ttl_ms[at] == 0) answer.add_gone(session);
  });
}

void SessionRenewer::on_renewal_failed(BackendRequestId request_id) {
  complete_batch(request_id, [](v1::SessionsKept& answer, int64_t session, size_t) { answer.add_failed(session); });
}

void SessionRenewer::finish(uint64_t message_id) {
  const auto found = messages_.extract(message_id);
  v1::SessionResponse out = registry_.response(SessionId(), 0);
  *out.mutable_kept() = std::move(found.mapped().answer);
  StreamRegistry::Stream* const stream = registry_.find(found.mapped().stream);
  if (stream == nullptr) return;
  --stream->keep_alives_in_flight;
  registry_.send(found.mapped().stream, std::move(out));
}

}  // namespace conclave::coordination
