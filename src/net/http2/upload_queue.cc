#include "net/http2/upload_queue.h"

#include <utility>

namespace conclave::net {
namespace {

// An upload that takes longer counts only against its own connection, so that a stalled client cannot block the others.
constexpr Duration kUploadOverdueAfter = std::chrono::milliseconds(500);
// Limits the admitted uploads of one connection, and thus what its small requests may have to wait behind.
constexpr size_t kSenderBytesMax = size_t{4} << 20;

}  // namespace

UploadQueue::Ticket::Ticket(UploadQueue& queue, Sender& sender, CallHandler& handler, size_t bytes,
                            std::function<void()> on_admitted)
    : queue_(queue), sender_(sender), handler_(handler), bytes_(bytes), on_admitted_(std::move(on_admitted)) {
  position_ = sender_.waiting.insert(sender_.waiting.end(), this);
  if (sender_.waiting.size() == 1) queue_.join_line(sender_);
}

UploadQueue::Ticket::~Ticket() {
  if (state_ == State::kWaiting) {
    sender_.waiting.erase(position_);
    if (sender_.waiting.empty()) queue_.leave_line(sender_);
    return;
  }
  sender_.admitted_bytes -= bytes_;
  if (state_ == State::kOverdue) return;
  queue_.admitted_.erase(position_);
  queue_.admitted_bytes_ -= bytes_;
}

void UploadQueue::admit() {
  if (senders_.empty()) return;
  release_overdue();
  const size_t room = service_.upload_room();
  while (admitted_bytes_ < room) {
    Sender* const sender = next_in_turn();
    if (sender == nullptr) break;
    admit_next_of(*sender);
  }
  // The timer only causes a turn.
  if (timer_ == 0 && !senders_.empty() && !admitted_.empty()) {
    timer_ = loop_.call_at(admitted_.front()->overdue_at_, [this] { timer_ = 0; });
  }
}

void UploadQueue::join_line(Sender& sender) {
  sender.space = sender.waiting.front()->handler_.namespace_of_caller();
  std::list<Sender*>& line = senders_[sender.space];
  sender.position = line.insert(line.end(), &sender);
}

void UploadQueue::leave_line(const Sender& sender) {
  const auto line = senders_.find(sender.space);
  line->second.erase(sender.position);
  if (line->second.empty()) senders_.erase(line);
}

UploadQueue::Sender* UploadQueue::next_in_turn() {
  auto line = senders_.upper_bound(last_space_);
  for (size_t left = senders_.size(); left > 0; --left, ++line) {
    if (line == senders_.end()) line = senders_.begin();
    for (Sender* const sender : line->second) {
      if (sender->admitted_bytes < kSenderBytesMax && sender->waiting.front()->handler_.wants_upload()) return sender;
    }
  }
  return nullptr;
}

void UploadQueue::release_overdue() {
  while (!admitted_.empty() && admitted_.front()->overdue_at_ <= loop_.now()) {
    admitted_.front()->state_ = Ticket::State::kOverdue;
    admitted_bytes_ -= admitted_.front()->bytes_;
    admitted_.pop_front();
  }
}

void UploadQueue::admit_next_of(Sender& sender) {
  Ticket& ticket = *sender.waiting.front();
  admitted_.splice(admitted_.end(), sender.waiting, ticket.position_);
  last_space_ = sender.space;
  leave_line(sender);
  if (!sender.waiting.empty()) join_line(sender);
  ticket.state_ = Ticket::State::kAdmitted;
  ticket.overdue_at_ = loop_.now() + kUploadOverdueAfter;
  sender.admitted_bytes += ticket.bytes_;
  admitted_bytes_ += ticket.bytes_;
  ticket.on_admitted_();
}

}  // namespace conclave::net
