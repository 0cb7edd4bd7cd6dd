// One budget for all answers of a port, from when they are being built until their client has read them.
//
// A connection counts what it has queued in its AnswerShare, and a call counts what it is building in an AnswerHold.
// Each share belongs to a namespace. A namespace may have as much as is still free, and a connection a quarter of what
// its namespace may still take. So however many do not read, they leave room for the others. Whoever is within a limit
// may add an answer of any size, so none is too large to ever get its turn. Calls that find no room wait, the oldest
// first. Connections that keep their namespace short of room without reading are closed.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <utility>

namespace conclave::net {

// An answer of up to this size waits only for its own connection.
inline constexpr size_t kSmallAnswerBytesMax = size_t{64} << 10;
// An answer of up to this size costs about as much as a refusal would.
inline constexpr size_t kTinyAnswerBytesMax = size_t{4} << 10;

class AnswerHold;
class AnswerShare;

// It must outlive its shares.
class AnswerBudget {
 public:
  static constexpr size_t kBytesMax = size_t{1} << 30;

  // `bytes` is what the server has memory for.
  void set_limit(size_t bytes);
  [[nodiscard]] size_t unread_bytes() const { return all_.unread; }
  [[nodiscard]] size_t bytes() const { return all_.bytes(); }
  // Resumes waiting calls that have room now. Returns true if there were any, and must then be called again soon.
  bool wake();
  // While this is true, call close_stalled() once a second.
  [[nodiscard]] bool may_be_short() const;
  void close_stalled();
  // Zero is the namespace of all connections that have joined no other.
  [[nodiscard]] uint64_t namespace_with_most_connections() const;

 private:
  friend class AnswerHold;
  friend class AnswerShare;

  struct Usage {
    uint64_t id = 0;  // Namespaces have lower ones than connections, so the calls that waited for both go first.
    size_t unread = 0;
    size_t reserved = 0;
    size_t connections = 0;  // of a namespace
    [[nodiscard]] size_t bytes() const { return unread + reserved; }
  };
  // The line in which a call waits, and when it began to.
  using Place = std::pair<uint64_t, uint64_t>;

  [[nodiscard]] Usage& usage_of(uint64_t namespace_id);
  [[nodiscard]] size_t namespace_bytes_max() const;

  size_t limit_ = kBytesMax;
  Usage all_;
  std::map<uint64_t, Usage> namespaces_;
  std::map<uint64_t, AnswerShare*> shares_;
  std::map<Place, AnswerHold*> waiting_;
  uint64_t last_number_ = 0;
};

// One connection's part of the budget. Its holds must be released before it is destroyed.
class AnswerShare {
 public:
  // `close` must cancel the connection's calls, and destroy the share only after it has returned.
  AnswerShare(AnswerBudget& budget, std::function<void()> close);
  AnswerShare(const AnswerShare&) = delete;
  AnswerShare& operator=(const AnswerShare&) = delete;
  ~AnswerShare();

  void add_unread(size_t bytes);
  void drop_unread(size_t bytes);
  [[nodiscard]] size_t unread_bytes() const { return usage_.unread; }
  // The connection serves this namespace from now on, unless it still has large answers of another.
  void join(uint64_t namespace_id);
  [[nodiscard]] uint64_t namespace_id() const { return namespace_id_; }
  // Returns false while so much is unread that new calls had better not begin.
  [[nodiscard]] bool takes_calls() const;
  // Returns whether to keep an answer that could not wait for room, such as that of a write. It has wider limits.
  [[nodiscard]] bool takes_finished(size_t bytes) const;

 private:
  friend class AnswerBudget;
  friend class AnswerHold;

  [[nodiscard]] size_t bytes_max() const;

  AnswerBudget& budget_;
  std::function<void()> close_;
  AnswerBudget::Usage usage_;
  uint64_t namespace_id_ = 0;
  AnswerBudget::Usage* namespace_;
  size_t taken_bytes_ = 0;  // since the client last counted as reading
  uint32_t stalled_seconds_ = 0;
};

// The room that one call has or waits for.
class AnswerHold {
 public:
  struct Need {
    // What to reserve. Zero is for a call that sends at once, and so need not wait for what others are building.
    size_t bytes = 0;
    bool is_large = false;  // the namespace must have room too
  };

  // Without a share there is always room. `on_room` ends a wait.
  AnswerHold(AnswerShare* share, std::function<void()> on_room) : share_(share), on_room_(std::move(on_room)) {}
  AnswerHold(const AnswerHold&) = delete;
  AnswerHold& operator=(const AnswerHold&) = delete;
  ~AnswerHold() { release(); }

  // Returns whether the call has the room. If not, it has given up what it had, so no two calls wait for each other.
  [[nodiscard]] bool try_take(Need need);
  // The same, but it waits if it returns false. Call it again after `on_room`.
  [[nodiscard]] bool take_or_wait(Need need);
  // Counts bytes that exist already, in place of the reservation.
  void keep(size_t bytes);
  void release();

 private:
  friend class AnswerBudget;

  // Returns the line in which the call would have to wait, or zero.
  [[nodiscard]] uint64_t line_for(Need need) const;
  // Zero ends the wait.
  void wait_in(uint64_t line);

  AnswerShare* share_;
  std::function<void()> on_room_;
  size_t reserved_ = 0;
  Need need_;
  AnswerBudget::Place place_;
};

}  // namespace conclave::net
