#include "client/callbacks/callback_thread.h"

#include <cstdio>
#include <exception>
#include <utility>

namespace conclave::client {
namespace {

// Nobody could catch the exception, and the library has no log. Ending the process would end all its work too.
void call_and_survive(CallbackThread::Callback callback) {
  try {
    callback();
  } catch (const std::exception& error) {
    (void)std::fprintf(stderr, "conclave: a callback threw an exception: %s\n", error.what());
  } catch (...) {
    (void)std::fputs("conclave: a callback threw an exception\n", stderr);
  }
}

}  // namespace

CallbackThread::CallbackThread() : thread_([queue = queue_] { run(*queue); }), id_(thread_.get_id()) {}

CallbackThread::~CallbackThread() {
  finish();
  if (thread_.joinable()) thread_.detach();
}

void CallbackThread::run(Queue& queue) {
  std::unique_lock lock(queue.mutex);
  while (true) {
    queue.changed.wait(lock, [&] { return queue.is_finished || !queue.callbacks.empty(); });
    if (queue.callbacks.empty()) return;
    Callback callback = std::move(queue.callbacks.front());
    queue.callbacks.pop_front();
    queue.is_running = true;
    lock.unlock();
    call_and_survive(std::move(callback));
    lock.lock();
    queue.is_running = false;
    queue.changed.notify_all();
  }
}

void CallbackThread::post(Callback callback) {
  const std::scoped_lock lock(queue_->mutex);
  if (queue_->is_finished) return;
  queue_->callbacks.push_back(std::move(callback));
  queue_->changed.notify_all();
}

size_t CallbackThread::waiting() const {
  const std::scoped_lock lock(queue_->mutex);
  return queue_->callbacks.size() + (queue_->is_running ? 1 : 0);
}

void CallbackThread::wait_until_idle() const {
  std::unique_lock lock(queue_->mutex);
  queue_->changed.wait(lock, [this] { return queue_->callbacks.empty() && !queue_->is_running; });
}

void CallbackThread::finish() {
  const std::scoped_lock lock(queue_->mutex);
  queue_->is_finished = true;
  queue_->changed.notify_all();
}

void CallbackThread::join() {
  finish();
  if (thread_.joinable()) thread_.join();
}

}  // namespace conclave::client
