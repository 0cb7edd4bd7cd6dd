// A fixed-size latency histogram with at most 1% error. Each power of two has 128 buckets. It is not thread-safe.
#pragma once

#include <array>
#include <cstdint>

#include "base/time.h"

namespace conclave::cli {

class Histogram {
 public:
  // A negative value counts as zero.
  void add(Duration value);
  void merge(const Histogram& other);
  [[nodiscard]] uint64_t count() const { return count_; }
  // Returns the quantile for `fraction` (0 to 1), rounded up to its bucket's bound. It is zero for an empty histogram.
  [[nodiscard]] Duration quantile(double fraction) const;
  // The maximum and the mean are exact.
  [[nodiscard]] Duration max() const { return Duration(static_cast<int64_t>(max_)); }
  [[nodiscard]] Duration mean() const;

 private:
  static constexpr unsigned kSubBucketBits = 7;  // 128 buckets for each power of two
  static constexpr size_t kBucketCount = (64 - kSubBucketBits + 1) << kSubBucketBits;
  [[nodiscard]] static size_t bucket_of(uint64_t value);
  [[nodiscard]] static uint64_t upper_bound_of(size_t bucket);

  std::array<uint64_t, kBucketCount> buckets_{};
  uint64_t count_ = 0;
  uint64_t max_ = 0;
  double sum_ = 0;
};

}  // namespace conclave::cli
