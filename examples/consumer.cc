// Puts some tasks into a queue, and processes them with two threads that share one consumer.
//
//   consumer ENDPOINTS TASKS
#include <conclave/client.h>

#include <atomic>
#include <cstdio>
#include <cstdlib>
#include <thread>

using namespace conclave::client;

int main(int argc, char** argv) {
  auto client = Client::open({.endpoints = argc > 1 ? argv[1] : "127.0.0.1:2379"});
  if (!client) return std::fprintf(stderr, "%s\n", client.error().message.c_str()), 1;
  const std::string queue = "examples/emails";
  std::atomic<int> left = argc > 2 ? std::atoi(argv[2]) : 3;
  for (int i = left; i > 0; --i) {
    if (auto put = client->put_task(queue, std::to_string(i), "to ann"); !put) {
      return std::fprintf(stderr, "not put: %s\n", put.error().message.c_str()), 1;
    }
  }
  auto consumer = client->consume({queue}, {.capacity = 2});
  if (!consumer) return std::fprintf(stderr, "not taking tasks: %s\n", consumer.error().message.c_str()), 1;
  const auto work = [&] {
    while (auto task = consumer->take()) {
      std::printf("task %s: %s\n", task->name.c_str(), task->value.c_str());
      if (auto done = consumer->done(*task); !done) std::printf("others do it: %s\n", done.error().message.c_str());
      // stop() makes take() return in both threads.
      if (--left == 0) (void)consumer->stop(std::chrono::seconds(10));
    }
  };
  std::thread other(work);
  work();
  other.join();
  return 0;
}
