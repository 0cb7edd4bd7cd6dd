// Fuzzes the snapshot loader. Memory use must be proportional to the input, and a loaded keyspace must be consistent.
#include <cstddef>
#include <cstdint>
#include <cstdlib>

#include "keyspace/keyspace.h"
#include "keyspace/snapshot.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace conclave;
  using namespace conclave::keyspace;
  ByteView bytes(reinterpret_cast<const char*>(data), size);
  Keyspace keyspace;
  SnapshotLoader loader(keyspace);
  // Feed the input in two chunks, split at a position taken from its last byte.
  size_t cut = size == 0 ? 0 : data[size - 1] % size;
  if (!loader.feed(bytes.substr(0, cut)) || !loader.feed(bytes.substr(cut)) || !loader.finish()) return 0;
  if (!keyspace.store().tree().check_invariants()) std::abort();
  while (keyspace.run_background_slice()) {
  }
  return 0;
}
