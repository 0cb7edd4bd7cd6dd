// Strong integer types. They do not convert implicitly, so a term cannot be confused with an index.
#pragma once

#include <compare>
#include <cstddef>
#include <cstdint>
#include <functional>

#include <fmt/format.h>

namespace conclave {

// An identifier. It supports comparison but no arithmetic.
template <class Tag, class Rep = uint64_t>
class StrongId {
 public:
  using rep = Rep;
  constexpr StrongId() = default;
  explicit constexpr StrongId(Rep value) : value_(value) {}
  [[nodiscard]] constexpr Rep value() const { return value_; }
  // Zero is never a valid identifier.
  [[nodiscard]] constexpr bool is_set() const { return value_ != 0; }
  friend constexpr auto operator<=>(const StrongId&, const StrongId&) = default;

 private:
  Rep value_ = 0;
};

// A counter, such as a term or an index. Integers can be added to it, and the difference of two is an integer.
template <class Tag, class Rep = uint64_t>
class Ordinal {
 public:
  using rep = Rep;
  constexpr Ordinal() = default;
  explicit constexpr Ordinal(Rep value) : value_(value) {}
  [[nodiscard]] constexpr Rep value() const { return value_; }
  [[nodiscard]] constexpr Ordinal next() const { return Ordinal(value_ + 1); }
  // Returns the previous value, saturating at zero.
  [[nodiscard]] constexpr Ordinal prev() const { return Ordinal(value_ == 0 ? 0 : value_ - 1); }
  constexpr Ordinal& operator++() {
    ++value_;
    return *this;
  }
  friend constexpr Ordinal operator+(Ordinal a, Rep n) { return Ordinal(a.value_ + n); }
  friend constexpr Ordinal operator-(Ordinal a, Rep n) { return Ordinal(a.value_ - n); }
  friend constexpr Rep operator-(Ordinal a, Ordinal b) { return a.value_ - b.value_; }
  friend constexpr auto operator<=>(const Ordinal&, const Ordinal&) = default;

 private:
  Rep value_ = 0;
};

using Term = Ordinal<struct TermTag>;
using LogIndex = Ordinal<struct LogIndexTag>;            // the first entry has index 1
using WriteSequence = Ordinal<struct WriteSequenceTag>;  // numbers the log writes of one boot
using NodeId = StrongId<struct NodeIdTag>;               // identifies a server; never reused
using GroupId = StrongId<struct GroupIdTag>;             // identifies a Raft group
using ClusterId = StrongId<struct ClusterIdTag>;
using BootNumber = Ordinal<struct BootTag>;          // increases with each start of a server
using Incarnation = Ordinal<struct IncarnationTag>;  // a server's voting identity; zero cannot vote
using ReadId = Ordinal<struct ReadIdTag>;            // a read-index round; unique within a boot

// Revisions and lease ids are signed because they are signed in etcd's API.
using Revision = Ordinal<struct RevisionTag, int64_t>;
using LeaseId = StrongId<struct LeaseIdTag, int64_t>;
using SessionId = StrongId<struct SessionIdTag>;

// Mixes the bits of `x` with the finalizer of splitmix64. The result is the same on every platform.
[[nodiscard]] constexpr uint64_t mix64(uint64_t x) {
  x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9ULL;
  x = (x ^ (x >> 27)) * 0x94d049bb133111ebULL;
  return x ^ (x >> 31);
}

}  // namespace conclave

template <class Tag, class Rep>
struct std::hash<conclave::StrongId<Tag, Rep>> {
  size_t operator()(const conclave::StrongId<Tag, Rep>& id) const noexcept {
    // Use our own hash, so that hash values do not depend on the standard library.
    return static_cast<size_t>(conclave::mix64(static_cast<uint64_t>(id.value())));
  }
};

template <class Tag, class Rep>
struct fmt::formatter<conclave::StrongId<Tag, Rep>> : fmt::formatter<Rep> {
  template <class Context>
  auto format(const conclave::StrongId<Tag, Rep>& id, Context& context) const {
    return fmt::formatter<Rep>::format(id.value(), context);
  }
};

template <class Tag, class Rep>
struct fmt::formatter<conclave::Ordinal<Tag, Rep>> : fmt::formatter<Rep> {
  template <class Context>
  auto format(const conclave::Ordinal<Tag, Rep>& ordinal, Context& context) const {
    return fmt::formatter<Rep>::format(ordinal.value(), context);
  }
};
