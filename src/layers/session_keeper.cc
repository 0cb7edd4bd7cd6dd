#include "layers/session_keeper.h"

#include <algorithm>
#include <utility>

#include "layers/recipe.h"

namespace conclave::layers {
namespace {

using enum keyspace::GrpcCode;

// This limit per stream is generous, because one message can renew all of a stream's sessions.
constexpr size_t kMessagesUnderWayMax = 64;

}  // namespace

void SessionKeeper::keep(StreamId id, const v1::KeepSessions& request) {
  Speakers::Stream& stream = *speakers_.find(id);
  if (stream.keep_alives_under_way >= kMessagesUnderWayMax) {
    speakers_.refuse(id, SessionId(), 0, {kResourceExhausted, "OVERLOADED", "too many keep-alives in flight"});
    return;
  }
  const uint64_t number = ++last_message_;
  Message& message = messages_[number];
  message.stream = id;
  message.answer.set_id(request.id());
  ++stream.keep_alives_under_way;
  if (request.sessions().empty()) {
    message.to_ask.assign(stream.sessions.begin(), stream.sessions.end());
  } else {
    for (const int64_t asked : request.sessions()) {
      const SessionId session(static_cast<uint64_t>(asked));
      if (stream.sessions.contains(session)) {
        message.to_ask.push_back(session);
      } else {
        message.answer.add_failed(asked);
      }
    }
  }
  std::erase_if(message.to_ask, [&](SessionId session) {
    if (world_.may_renew(id, session)) return false;
    message.answer.add_failed(lease_of(session).value());
    return true;
  });
  message.waiting = message.to_ask.size();
  if (message.waiting == 0) {
    finish(number);
    return;
  }
  to_ask_.push_back(number);
  work();
}

void SessionKeeper::work() {
  while (has_work()) {
    const uint64_t number = to_ask_.front();
    std::vector<SessionId>& to_ask = messages_.at(number).to_ask;
    const auto count = static_cast<ptrdiff_t>(std::min(to_ask.size(), under_way_max_ - under_way_));
    Batch batch{.message = number, .sessions = {to_ask.end() - count, to_ask.end()}};
    to_ask.erase(to_ask.end() - count, to_ask.end());
    // Dequeue before sending, because a synchronous result can destroy the message.
    if (to_ask.empty()) to_ask_.pop_front();
    std::vector<LeaseId> leases;
    leases.reserve(batch.sessions.size());
    for (const SessionId session : batch.sessions) leases.push_back(lease_of(session));
    under_way_ += batch.sessions.size();
    asked_.emplace(++last_ticket_, std::move(batch));
    world_.keep_alive(last_ticket_, std::move(leases));
  }
}

template <class Note>
void SessionKeeper::take_answer(Ticket ticket, Note note) {
  const auto asked = asked_.extract(ticket);
  if (asked.empty()) return;
  const Batch& batch = asked.mapped();
  Message& message = messages_.at(batch.message);
  under_way_ -= batch.sessions.size();
  message.waiting -= batch.sessions.size();
  for (size_t i = 0; i < batch.sessions.size(); ++i) {
    note(message.answer, static_cast<int64_t>(batch.sessions[i].value()), i);
  }
  if (message.waiting == 0) finish(batch.message);
}

void SessionKeeper::on_kept(Ticket ticket, std::span<const int64_t> ttl_ms) {
  take_answer(ticket, [ttl_ms](v1::SessionsKept& answer, int64_t session, size_t at) {
    if (ttl_ms[at] == 0) answer.add_gone(session);
  });
}

void SessionKeeper::on_not_kept(Ticket ticket) {
  take_answer(ticket, [](v1::SessionsKept& answer, int64_t session, size_t) { answer.add_failed(session); });
}

void SessionKeeper::finish(uint64_t number) {
  const auto found = messages_.extract(number);
  v1::SessionResponse out = speakers_.response(SessionId(), 0);
  *out.mutable_kept() = std::move(found.mapped().answer);
  Speakers::Stream* const stream = speakers_.find(found.mapped().stream);
  if (stream == nullptr) return;
  --stream->keep_alives_under_way;
  speakers_.send(found.mapped().stream, std::move(out));
}

}  // namespace conclave::layers
