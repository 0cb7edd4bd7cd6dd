// Byte views, shared immutable buffers and little-endian encoding. Decoding never reads past the end of the input and
// never allocates more than the size of the input.
#pragma once

#include <atomic>
#include <bit>
#include <concepts>
#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

namespace conclave {

// A view of bytes. It is a string_view because keys, values and protobuf fields are strings.
using ByteView = std::string_view;

// Returns true for valid UTF-8. Overlong encodings, surrogates and code points above U+10FFFF are invalid.
[[nodiscard]] bool is_utf8(ByteView bytes);
// Parses 1 to 16 lowercase hex digits. Returns nullopt for any other text.
[[nodiscard]] std::optional<uint64_t> parse_hex(ByteView text);

// An immutable, reference-counted buffer that takes one allocation and is one pointer wide. Copies may be made and
// destroyed on any thread. The in-memory log, the disk batch and outgoing messages share an entry's payload this way.
class SharedBytes {
 public:
  SharedBytes() = default;
  // Copies `bytes` into a new buffer. Empty input does not allocate.
  static SharedBytes copy_of(ByteView bytes) { return concat(bytes, {}); }
  // Copies `first` followed by `second` into a new buffer.
  static SharedBytes concat(ByteView first, ByteView second);

  SharedBytes(const SharedBytes& other) : buffer_(other.buffer_) { retain(); }
  SharedBytes(SharedBytes&& other) noexcept : buffer_(std::exchange(other.buffer_, nullptr)) {}
  SharedBytes& operator=(const SharedBytes& other) {
    SharedBytes copy(other);
    std::swap(buffer_, copy.buffer_);
    return *this;
  }
  SharedBytes& operator=(SharedBytes&& other) noexcept {
    if (this != &other) {
      release();
      buffer_ = std::exchange(other.buffer_, nullptr);
    }
    return *this;
  }
  ~SharedBytes() { release(); }

  [[nodiscard]] ByteView view() const { return buffer_ == nullptr ? ByteView() : ByteView(data(), buffer_->size); }
  [[nodiscard]] size_t size() const { return buffer_ == nullptr ? 0 : buffer_->size; }
  [[nodiscard]] bool empty() const { return size() == 0; }
  friend bool operator==(const SharedBytes& a, const SharedBytes& b) { return a.view() == b.view(); }

 private:
  struct Buffer {
    std::atomic<uint32_t> ref_count;
    uint32_t size;
    // The `size` bytes of data follow this struct in memory.
  };
  [[nodiscard]] const char* data() const { return reinterpret_cast<const char*>(buffer_ + 1); }
  void retain() const {
    if (buffer_ != nullptr) buffer_->ref_count.fetch_add(1, std::memory_order_relaxed);
  }
  void release() {
    if (buffer_ != nullptr && buffer_->ref_count.fetch_sub(1, std::memory_order_acq_rel) == 1) free_buffer(buffer_);
    buffer_ = nullptr;
  }
  static void free_buffer(Buffer* buffer);

  Buffer* buffer_ = nullptr;
};

static_assert(std::endian::native == std::endian::little, "the formats are little-endian and written as they lie");

template <std::unsigned_integral T>
void store_le(char* at, T value) {
  std::memcpy(at, &value, sizeof(value));
}
template <std::unsigned_integral T>
[[nodiscard]] T load_le(const char* at) {
  T value;
  std::memcpy(&value, at, sizeof(value));
  return value;
}

// Appends little-endian fields to a string it does not own.
class ByteWriter {
 public:
  explicit ByteWriter(std::string& out) : out_(out) {}
  template <std::unsigned_integral T>
  void fixed(T value) {
    char raw[sizeof(T)];
    store_le(raw, value);
    out_.append(raw, sizeof(T));
  }
  // Writes a LEB128 integer of 1 to 10 bytes.
  void varint(uint64_t value);
  // Writes the length as a varint, followed by the bytes.
  void sized(ByteView bytes) {
    varint(bytes.size());
    out_.append(bytes);
  }
  void raw(ByteView bytes) { out_.append(bytes); }
  [[nodiscard]] size_t size() const { return out_.size(); }

 private:
  std::string& out_;
};

// Reads the encoding of ByteWriter and is safe on arbitrary input. After the first error, every read returns zero or
// empty and ok() is false, so a decoder can read all its fields and check once at the end.
class ByteReader {
 public:
  explicit ByteReader(ByteView bytes) : rest_(bytes) {}
  template <std::unsigned_integral T>
  T fixed() {
    if (rest_.size() < sizeof(T)) return set_error<T>();
    T value = load_le<T>(rest_.data());  // NOLINT(bugprone-suspicious-stringview-data-usage): the size is checked above
    rest_.remove_prefix(sizeof(T));
    return value;
  }
  // Rejects overflow and non-minimal encodings, so each value has exactly one encoding.
  uint64_t varint();
  ByteView sized() { return raw(varint()); }
  ByteView raw(uint64_t size) {
    if (!ok_ || size > rest_.size()) return set_error<ByteView>();
    ByteView bytes = rest_.substr(0, size);
    rest_.remove_prefix(size);
    return bytes;
  }
  [[nodiscard]] bool ok() const { return ok_; }
  // Returns true if all input was consumed without error.
  [[nodiscard]] bool finished() const { return ok_ && rest_.empty(); }
  [[nodiscard]] ByteView rest() const { return rest_; }
  // Marks the input as malformed. Decoders call this when a field has an invalid value.
  void reject() { (void)set_error<uint64_t>(); }

 private:
  template <class T>
  T set_error() {
    ok_ = false;
    rest_ = {};
    return T{};
  }
  ByteView rest_;
  bool ok_ = true;
};

}  // namespace conclave
