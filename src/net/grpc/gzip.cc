#include "net/grpc/gzip.h"

#include <zlib.h>

#include <array>
#include <limits>

namespace conclave::net {
namespace {

// This selects zlib's largest window (15) and accepts only the gzip format (16).
constexpr int kWindowBits = 15 + 16;
// Decompressing in small pieces saves memory and stops a decompression bomb early.
constexpr size_t kPieceBytes = size_t{16} << 10;

class Inflater {
 public:
  explicit Inflater(ByteView compressed) {
    stream_.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(compressed.data()));
    stream_.avail_in = static_cast<uInt>(compressed.size());
    is_ready_ = inflateInit2(&stream_, kWindowBits) == Z_OK;
  }
  Inflater(const Inflater&) = delete;
  Inflater& operator=(const Inflater&) = delete;
  ~Inflater() {
    if (is_ready_) inflateEnd(&stream_);
  }

  // Returns zlib's result code, which is Z_OK if more output follows.
  int next(std::array<char, kPieceBytes>& piece, size_t& produced_bytes) {
    if (!is_ready_) return Z_MEM_ERROR;
    stream_.next_out = reinterpret_cast<Bytef*>(piece.data());
    stream_.avail_out = static_cast<uInt>(piece.size());
    const int code = inflate(&stream_, Z_NO_FLUSH);
    produced_bytes = piece.size() - stream_.avail_out;
    return code;
  }
  [[nodiscard]] bool has_trailing_input() const { return stream_.avail_in > 0; }

 private:
  z_stream stream_{};
  bool is_ready_ = false;
};

}  // namespace

GunzipResult gunzip(ByteView compressed, size_t bytes_max, std::string& out) {
  if (compressed.size() > std::numeric_limits<uInt>::max()) return GunzipResult::kTooLarge;
  Inflater inflater(compressed);
  const size_t before = out.size();
  for (;;) {
    std::array<char, kPieceBytes> piece;
    size_t produced_bytes = 0;
    // zlib reports truncated input as an error, so this loop always ends.
    const int code = inflater.next(piece, produced_bytes);
    if (code != Z_OK && code != Z_STREAM_END) return GunzipResult::kMalformed;
    if (produced_bytes > bytes_max - (out.size() - before)) return GunzipResult::kTooLarge;
    out.append(piece.data(), produced_bytes);
    if (code == Z_STREAM_END) return inflater.has_trailing_input() ? GunzipResult::kMalformed : GunzipResult::kDone;
  }
}

}  // namespace conclave::net
