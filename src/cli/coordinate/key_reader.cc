#include "cli/coordinate/key_reader.h"

#include <chrono>
#include <utility>

namespace conclave::cli {
namespace {

constexpr std::chrono::milliseconds kRetryDelay{200};

}  // namespace

KeyReader::KeyReader(client::Kv kv, Mailbox& mailbox)
    : kv_(std::move(kv)), mailbox_(mailbox), thread_([this](const std::stop_token& stop) noexcept { run(stop); }) {}

void KeyReader::read(client::Transaction reads, std::move_only_function<void(Keys)> done) {
  const std::lock_guard lock(mutex_);
  requests_.push_back({.reads = std::move(reads), .done = std::move(done)});
  changed_.notify_one();
}

void KeyReader::run(const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  while (changed_.wait(lock, stop, [this] { return !requests_.empty(); }) && !stop.stop_requested()) {
    const client::Transaction reads = requests_.front().reads;
    lock.unlock();
    auto answer = kv_.commit(reads);
    lock.lock();
    if (!answer && answer.error().kind != client::ErrorKind::kRejected) {
      changed_.wait_for(lock, stop, kRetryDelay, [] { return false; });
      continue;
    }
    Keys keys = answer ? Keys(std::move(answer->read)) : std::unexpected(std::move(answer).error());
    mailbox_.post(
        [done = std::move(requests_.front().done), keys = std::move(keys)]() mutable { done(std::move(keys)); });
    requests_.pop_front();
  }
}

}  // namespace conclave::cli
