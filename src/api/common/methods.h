// Describes the methods that the server implements. methods.cc has one row for each. Any other path gets UNIMPLEMENTED.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string_view>
#include <tuple>

#include "base/bytes.h"
#include "net/server.h"

namespace google::protobuf {
class MethodDescriptor;
}
namespace conclave::access {
class Check;
}

namespace conclave::api {

class ChartSamples;
class Claims;
class Context;
class GroupFeeds;
class SessionsHost;
class Timeline;
struct Method;

// The parts of Service that handlers use.
struct ServiceParts {
  Context& context;
  Claims& claims;
  SessionsHost& sessions;
  GroupFeeds& group_feeds;
  const ChartSamples& chart_samples;
  net::Service& service;
  Timeline& timeline;
};

// Creates the object that serves one call. Returns null if this server does not offer the method.
using Handler = std::unique_ptr<net::CallHandler> (*)(const ServiceParts& parts, net::ServerCall& wire,
                                                      const Method& method);

template <class CallType, auto... kArguments>
std::unique_ptr<net::CallHandler> make_call(const ServiceParts& parts, net::ServerCall& wire, const Method& method) {
  return std::make_unique<CallType>(parts.context, wire, method, kArguments...);
}

// Makes a call that also uses one of the other parts.
template <class CallType, class Part>
std::unique_ptr<net::CallHandler> make_call_with(const ServiceParts& parts, net::ServerCall& wire,
                                                 const Method& method) {
  return std::make_unique<CallType>(
      parts.context, std::get<Part&>(std::tie(parts.claims, parts.sessions, parts.group_feeds)), wire, method);
}

// Adds what a request needs to `check` (gate/needs.h).
using Permission = void (*)(access::Check& check, ByteView message);

// Determines how the quota limits a method's writes.
enum class QuotaClass : uint8_t {
  kData,              // ordinary keys, which must fit into the quota
  kCoordination,      // sessions, locks and elections, which may use the reserve
  kRootCoordination,  // the same for root, whose reserve nobody else can use up
  kDecision,          // what the leader writes for users, such as a schedule's run; its records alone always fit
  kExempt,            // The method writes nothing, or only root's changes to users, members, settings and alarms.
};

enum MethodTrait : uint8_t {
  kReadOnly = 1U << 0U,          // A read-only web console may call it.
  kOnLearners = 1U << 1U,        // As in etcd, a learner serves only calls about itself and serializable reads.
  kAudited = 1U << 2U,           // It changes users, members or settings, or ends another client's session or lock.
  kKeepsNoRequest = 1U << 3U,    // Its requests may be large, so the handler decides whether to copy one.
  kErrorsAreUnknown = 1U << 4U,  // etcd reports each of its errors as UNKNOWN, and clients match the text.
  kGrpcOnly = 1U << 5U,          // It has no JSON route.
  kNeedsLeader = 1U << 6U,       // Like our own calls, it fails at once on a server that has long had no leader.
  kReturnsValues = 1U << 7U,     // It can return stored values again and again, so its answer counts as a read.
};

struct Method {
  std::string_view path;  // for example "/etcdserverpb.KV/Put"
  Handler handler;
  Permission permission;
  QuotaClass quota_class;
  unsigned traits = 0;
  // The JSON route of one of etcd's methods, below /v3/. Our own routes are derived from their paths.
  std::string_view etcd_route{};

  [[nodiscard]] bool has(MethodTrait trait) const { return (traits & trait) != 0; }
  // Returns whether the method belongs to conclave.v1 rather than to etcd's API.
  [[nodiscard]] bool is_native() const { return path.starts_with("/conclave.v1."); }
  // Returns its position in methods().
  [[nodiscard]] size_t index() const;
  // Returns null if the method's service is not linked into this binary.
  [[nodiscard]] const google::protobuf::MethodDescriptor* descriptor() const;
};

[[nodiscard]] std::span<const Method> methods();
// Returns null for an unknown path.
[[nodiscard]] const Method* method_of(std::string_view path);

}  // namespace conclave::api
