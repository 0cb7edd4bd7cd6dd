// The sizes of a log's files. A log keeps the size with which it was created.
#pragma once

#include <cstdint>

namespace conclave::wal {

// The default segment size is large enough that switching segments, which takes several syncs, is rare. It is small
// enough that a spare segment can be created in about 100 ms.
inline constexpr uint64_t kSegmentBytesDefault = uint64_t{64} << 20;
// The smallest size that a server offers. It holds an entry of kEntryBytesMax with the headers of its sectors.
inline constexpr uint64_t kSegmentBytesSmall = uint64_t{9} << 20;
// The minimum size that holds a segment's first batch and one more. Simulations use small segments to switch often.
inline constexpr uint64_t kSegmentBytesMin = uint64_t{16} << 10;

}  // namespace conclave::wal
