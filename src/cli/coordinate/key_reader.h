// KeyReader reads keys on a thread of its own, because a worker's main thread must stay free to end commands on time.
#pragma once

#include <condition_variable>
#include <deque>
#include <expected>
#include <functional>
#include <mutex>
#include <optional>
#include <stop_token>
#include <thread>
#include <vector>

#include "cli/framework/mailbox.h"
#include "conclave/kv.h"

namespace conclave::cli {

class KeyReader {
 public:
  // It has an entry for each of Transaction::reads, which is empty if the key does not exist.
  using Keys = std::expected<std::vector<std::optional<client::KeyValue>>, client::Error>;

  KeyReader(client::Kv kv, Mailbox& mailbox);

  // Retries while the cluster is unavailable, and then posts `done` to the mailbox.
  void read(client::Transaction reads, std::move_only_function<void(Keys)> done);

 private:
  struct Request {
    client::Transaction reads;
    std::move_only_function<void(Keys)> done;
  };
  void run(const std::stop_token& stop);

  client::Kv kv_;
  Mailbox& mailbox_;
  std::mutex mutex_;
  std::condition_variable_any changed_;
  std::deque<Request> requests_;  // guarded by the mutex
  std::jthread thread_;
};

}  // namespace conclave::cli
