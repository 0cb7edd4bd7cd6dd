// Decides when a client may send a large request. A call's first HTTP/2 window holds only a small one, and is widened
// when the service has room (Service::upload_room()). Until then the bytes wait at the client, where they delay nobody.
// Namespaces take turns, and so do the connections of each. For use inside src/net only.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <map>

#include "net/loop/loop.h"
#include "net/server.h"

namespace conclave::net {

class UploadQueue {
 public:
  class Ticket;
  // The uploads of one connection. It must outlive their tickets.
  struct Sender {
    std::list<Ticket*> waiting;
    // These two are valid while `waiting` is not empty.
    uint64_t space = 0;  // the namespace of its first upload
    std::list<Sender*>::iterator position;
    size_t admitted_bytes = 0;
  };

  // One upload's place in the queue, and then its share of the room. Destroy it when the request has arrived.
  class Ticket {
   public:
    // `on_admitted` is called from admit(), and must not destroy a ticket. The handler must outlive the ticket.
    Ticket(UploadQueue& queue, Sender& sender, CallHandler& handler, size_t bytes, std::function<void()> on_admitted);
    Ticket(const Ticket&) = delete;
    Ticket& operator=(const Ticket&) = delete;
    ~Ticket();

   private:
    friend class UploadQueue;
    enum class State : uint8_t { kWaiting, kAdmitted, kOverdue };
    UploadQueue& queue_;
    Sender& sender_;
    CallHandler& handler_;
    const size_t bytes_;
    std::function<void()> on_admitted_;
    State state_ = State::kWaiting;
    std::list<Ticket*>::iterator position_;  // in its sender's list, or once admitted in the queue's
    Instant overdue_at_;
  };

  UploadQueue(Loop& loop, Service& service) : loop_(loop), service_(service) {}
  UploadQueue(const UploadQueue&) = delete;
  UploadQueue& operator=(const UploadQueue&) = delete;
  ~UploadQueue() { loop_.cancel(timer_); }

  // Admits as many uploads as there is room for. Call it at the end of every turn.
  void admit();

 private:
  void release_overdue();
  void join_line(Sender& sender);
  void leave_line(const Sender& sender);
  [[nodiscard]] Sender* next_in_turn();
  void admit_next_of(Sender& sender);

  Loop& loop_;
  Service& service_;
  std::map<uint64_t, std::list<Sender*>> senders_;  // those with waiting uploads by namespace, the next in turn first
  uint64_t last_space_ = 0;
  std::list<Ticket*> admitted_;  // the oldest first, without the overdue ones
  size_t admitted_bytes_ = 0;
  TimerId timer_ = 0;
};

}  // namespace conclave::net
