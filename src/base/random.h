// A seeded generator that gives the same numbers on every compiler, library and optimisation level. The standard
// library's distributions differ between libraries and are not used; nothing here uses floating point.
#pragma once

#include <cstdint>
#include <span>
#include <utility>

#include "base/assert.h"
#include "base/time.h"

namespace conclave {

// xoshiro256** seeded by splitmix64 (Blackman and Vigna). It is not thread-safe. Use env::Random for secrets.
class Random {
 public:
  explicit Random(uint64_t seed);

  uint64_t next();
  // Returns a uniform value in [0, bound). `bound` must be positive.
  uint64_t below(uint64_t bound);
  // Returns a uniform value in [low, high].
  uint64_t between(uint64_t low, uint64_t high) {
    ASSERT_CMP(low, <=, high);
    return high - low == UINT64_MAX ? next() : low + below(high - low + 1);
  }
  Duration between(Duration low, Duration high) {
    ASSERT(low <= high);
    return low + Duration(static_cast<int64_t>(below(static_cast<uint64_t>((high - low).count()) + 1)));
  }
  // Returns true with probability numerator / denominator.
  bool chance(uint64_t numerator, uint64_t denominator) { return below(denominator) < numerator; }
  bool coin() { return (next() >> 63) != 0; }
  // Returns a roughly exponentially distributed duration, capped at 16 times the mean.
  Duration exponential(Duration mean);
  // Returns an index with probability proportional to its weight. The weights must not all be zero.
  size_t weighted(std::span<const uint32_t> weights);

  template <class T>
  void shuffle(std::span<T> items) {
    for (size_t i = items.size(); i > 1; --i) std::swap(items[i - 1], items[below(i)]);
  }
  // Returns a new generator whose output does not depend on later use of this generator.
  Random fork() { return Random(next()); }

 private:
  uint64_t state_[4];
};

}  // namespace conclave
