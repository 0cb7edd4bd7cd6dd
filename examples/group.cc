// Uses a barrier to start and finish several processes together, and reports those that were lost.
//
//   group ENDPOINTS MEMBER MEMBERS
#include <conclave/client.h>

#include <cstdio>
#include <cstdlib>

using namespace conclave::client;

int main(int argc, char** argv) {
  auto client = Client::open({.endpoints = argc > 1 ? argv[1] : "127.0.0.1:2379"});
  if (!client) return std::fprintf(stderr, "%s\n", client.error().message.c_str()), 1;
  auto session = client->open_session({.ttl = std::chrono::seconds(5), .description = "the example of a barrier"});
  if (!session) return std::fprintf(stderr, "no session: %s\n", session.error().message.c_str()), 1;
  const size_t members = argc > 3 ? static_cast<size_t>(std::atoi(argv[3])) : 1;
  auto barrier = Barrier::enter(*session, "examples/together", argc > 2 ? argv[2] : "one", members);
  if (!barrier) return std::fprintf(stderr, "not begun: %s\n", barrier.error().message.c_str()), 1;
  std::printf("%zu have begun\n", barrier->members().size());
  auto lost = barrier->finish();
  if (!lost) return std::fprintf(stderr, "not ended: %s\n", lost.error().message.c_str()), 1;
  std::printf("all are done, %zu were lost\n", lost->size());
  return 0;
}
