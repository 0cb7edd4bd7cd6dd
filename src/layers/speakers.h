// Speakers: the streams of one server, and for which sessions each speaks: mostly one stream for a session, the single
// calls of its client beside. All that is said to clients goes through here.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "base/types.h"
#include "conclave/v1/session.pb.h"
#include "keyspace/errors.h"
#include "layers/sessions_world.h"

namespace conclave::layers {

// Nothing: whether it was done is not known.
[[nodiscard]] Refusal refusal_of(std::optional<NotDone> reason);
void set_error(v1::SessionResponse& response, const Refusal& refusal);

class Speakers {
 public:
  struct Stream {
    std::set<SessionId> sessions;
    size_t requests_under_way = 0;  // opens, attachments and observations
    size_t keep_alives_under_way = 0;
  };

  Speakers(size_t sessions_per_stream_max, SessionsWorld& world)
      : sessions_per_stream_max_(sessions_per_stream_max), world_(world) {}

  // ---- Streams ----
  [[nodiscard]] StreamId open();
  // The sessions it spoke for.
  [[nodiscard]] std::set<SessionId> close(StreamId stream);
  [[nodiscard]] Stream* find(StreamId stream);
  [[nodiscard]] const std::map<StreamId, Stream>& streams() const { return streams_; }

  // ---- Sessions ----
  [[nodiscard]] bool speaks(StreamId stream, SessionId session) const;
  [[nodiscard]] bool is_spoken_for(SessionId session) const { return sessions_.contains(session); }
  // Zero: nobody speaks for it here.
  [[nodiscard]] uint64_t incarnation_of(SessionId session) const;
  [[nodiscard]] size_t sessions() const { return sessions_.size(); }
  [[nodiscard]] std::vector<SessionId> all_sessions() const;  // in order
  // From now on this stream speaks for the session, too. Streams of an earlier incarnation do not any more: they are
  // told, and returned. Nothing: it must not, which was said.
  [[nodiscard]] std::optional<std::vector<StreamId>> add(StreamId stream, SessionId session, uint64_t incarnation);
  void remove(StreamId stream, SessionId session);
  // The streams that spoke for it.
  std::vector<StreamId> end(SessionId session);

  // ---- What is said ----
  // With the place of the state as it is.
  [[nodiscard]] v1::SessionResponse addressed(v1::SessionResponse&& response, SessionId session,
                                              uint64_t sequence) const;
  [[nodiscard]] v1::SessionResponse response(SessionId session, uint64_t sequence) const {
    return addressed({}, session, sequence);
  }
  void send(StreamId stream, v1::SessionResponse&& response);
  void refuse(StreamId stream, SessionId session, uint64_t sequence, const Refusal& refusal);
  // To all who speak for the session.
  void push(SessionId session, const v1::SessionResponse& response);

 private:
  struct Session {
    uint64_t incarnation = 0;
    std::vector<StreamId> streams;
  };

  const size_t sessions_per_stream_max_;
  SessionsWorld& world_;
  std::map<StreamId, Stream> streams_;
  StreamId last_stream_ = 0;
  std::unordered_map<SessionId, Session> sessions_;  // walked only to be sorted
};

}  // namespace conclave::layers
