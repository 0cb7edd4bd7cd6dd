// A pool worker that processes its items, and hands them over before it exits.
//
//   worker ENDPOINTS NAME SECONDS
#include <conclave/client.h>

#include <cstdio>
#include <cstdlib>
#include <thread>

using namespace conclave::client;

int main(int argc, char** argv) {
  auto client = Client::open({.endpoints = argc > 1 ? argv[1] : "127.0.0.1:2379"});
  if (!client) return std::fprintf(stderr, "%s\n", client.error().message.c_str()), 1;
  const std::string pool = "examples/shards";
  if (auto made = client->create_pool(pool, {.shards = 4}); !made) {
    return std::fprintf(stderr, "no pool: %s\n", made.error().message.c_str()), 1;
  }
  auto worker = client->serve(pool, {.name = argc > 2 ? argv[2] : "one",
                                     .assigned =
                                         [](const WorkItem& item) {
                                           std::printf("%s is mine, with token %lld\n", item.name.c_str(),
                                                       static_cast<long long>(item.token));
                                         },
                                     .wanted =
                                         [](const WorkItem& item) {
                                           std::printf("%s goes to another\n", item.name.c_str());
                                           return true;  // Work on the item has stopped.
                                         }});
  if (!worker) return std::fprintf(stderr, "not serving: %s\n", worker.error().message.c_str()), 1;
  std::this_thread::sleep_for(std::chrono::seconds(argc > 3 ? std::atoi(argv[3]) : 1));
  const size_t had = worker->items();
  // Draining lets other workers take over without waiting for the session to end.
  if (!worker->drain(std::chrono::seconds(10))) return std::fprintf(stderr, "not drained in time\n"), 1;
  std::printf("handed over %zu items\n", had);
  return 0;
}
