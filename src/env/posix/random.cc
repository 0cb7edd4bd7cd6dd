#include "env/posix/random.h"

#include <sys/random.h>

#include "base/assert.h"

namespace conclave::env {

uint64_t PosixRandom::next() {
  uint64_t value = 0;
  // getrandom(2) never returns a short read for requests of up to 256 bytes.
  const ssize_t got = getrandom(&value, sizeof(value), 0);
  ASSERT_CMP(got, ==, static_cast<ssize_t>(sizeof(value)));
  return value;
}

}  // namespace conclave::env
