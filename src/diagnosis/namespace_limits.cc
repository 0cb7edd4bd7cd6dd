#include "diagnosis/namespace_limits.h"

#include <algorithm>

#include "text/quantities.h"
#include "text/rates.h"
#include "text/sizes.h"

namespace conclave::diagnosis {
namespace {

using Space = v1::NamespaceDescription;
using enum NamespaceLimit::Unit;

constexpr NamespaceLimit kLimits[] = {
    {"quota", "stored_bytes", kBytes, false, "the bytes that it may store, such as 256MiB",
     [](const Space& space) { return space.usage().stored_bytes(); }},
    {"write-rate", "written_bytes_per_second", kBytesPerSecond, true,
     "the bytes that it may write through each server, such as 2MiB/s; a write counts 512 bytes more",
     [](const Space& space) { return static_cast<uint64_t>(space.load().written_bytes_per_second()); }},
    {"read-rate", "read_bytes_per_second", kBytesPerSecond, true,
     "the bytes that it may read from each server; reads beyond it wait, and a key counts at least 1 KiB",
     [](const Space& space) { return static_cast<uint64_t>(space.load().read_bytes_per_second()); }},
    {"sessions", "sessions", kCount, false, "the most sessions",
     [](const Space& space) { return space.usage().sessions(); }},
    {"leases", "leases", kCount, false, "the most leases, apart from those of sessions",
     [](const Space& space) { return space.usage().leases(); }},
    {"watches", "watches", kCount, true, "the most watches on each server",
     [](const Space& space) { return space.load().watches(); }},
    {"waiters", "waiters", kCount, true, "the most waiters for locks and elections on each server",
     [](const Space& space) { return space.load().waiters(); }},
    {"pools", "pools", kCount, false, "the most pools, up to the default of 1000",
     [](const Space& space) { return space.usage().pools(); }},
    {"queues", "queues", kCount, false, "the most queues, up to the default of 1000",
     [](const Space& space) { return space.usage().queues(); }},
    {"schedules", "schedules", kCount, false, "the most schedules (default 10000)",
     [](const Space& space) { return space.usage().schedules(); }},
};

const google::protobuf::FieldDescriptor* descriptor_of(const NamespaceLimit& limit) {
  return v1::NamespaceLimits::descriptor()->FindFieldByName(limit.field);
}

}  // namespace

uint64_t NamespaceLimit::of(const v1::NamespaceLimits& limits) const {
  return v1::NamespaceLimits::GetReflection()->GetUInt64(limits, descriptor_of(*this));
}

void NamespaceLimit::set(v1::NamespaceLimits& limits, uint64_t value) const {
  v1::NamespaceLimits::GetReflection()->SetUInt64(&limits, descriptor_of(*this), value);
}

Result<uint64_t> NamespaceLimit::parse(std::string_view typed) const {
  if (means_no_limit(typed)) return 0;
  if (unit == kBytes) return parse_size(typed);
  if (unit == kBytesPerSecond) {
    ASSIGN_OR_RETURN(const double rate, parse_rate(typed, RateOf::kBytes));
    return static_cast<uint64_t>(rate);
  }
  if (const Result<uint64_t> count = parse_count(typed)) return *count;
  return fail(ErrorCode::kInvalidArgument, "'{}' is not a whole number, or none", typed);
}

std::string NamespaceLimit::describe(uint64_t amount) const {
  return unit == kCount ? std::to_string(amount) : describe_size(amount) + (unit == kBytes ? "" : "/s");
}

std::span<const NamespaceLimit> namespace_limits() {
  return kLimits;
}

const NamespaceLimit* limit_with_field(std::string_view field) {
  const auto* const found = std::ranges::find(kLimits, field, &NamespaceLimit::field);
  return found == std::end(kLimits) ? nullptr : found;
}

}  // namespace conclave::diagnosis
