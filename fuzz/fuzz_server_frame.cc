// Fuzzes the frames that servers exchange for bootstrap, health and address discovery. The input is a series of
// length-prefixed frames. Each is passed to the handlers and decoders, and decoded values must survive a round trip.
#include <cstdint>

#include "base/assert.h"
#include "base/cluster_name.h"
#include "server/formation/bootstrap.h"
#include "server/formation/generation.h"
#include "server/formation/presence.h"
#include "server/formation/restore_agreement.h"
#include "server/monitoring/status_exchange.h"
#include "server/peers/address_frames.h"

namespace {

using namespace conclave;          // NOLINT(google-build-using-namespace)
using namespace conclave::server;  // NOLINT(google-build-using-namespace)

void read_introduction(ByteView frame) {
  const auto members = decode_member_addresses(frame);
  if (!members) return;
  const auto again = decode_member_addresses(encode_member_addresses(*members));
  ASSERT(again.has_value());
  ASSERT_CMP(again->size(), ==, members->size());
  for (size_t i = 0; i < members->size(); ++i) {
    ASSERT((*again)[i].id == (*members)[i].id && (*again)[i].host == (*members)[i].host &&
           (*again)[i].port == (*members)[i].port && (*again)[i].name == (*members)[i].name);
  }
}

void read_whereabouts(ByteView frame) {
  const auto address = decode_own_address(frame);
  if (!address) return;
  const auto again = decode_own_address(encode_own_address(*address));
  ASSERT(again.has_value() && *again == *address);
}

void read_presence(NodeId from, ByteView frame, Instant now, RestoreAgreement& agreement) {
  const auto presence = decode_presence(frame);
  if (!presence) return;
  ASSERT(decode_presence(encode_presence(*presence)) == presence);
  agreement.on_presence(from, *presence);
  agreement.tick(now, 1000, 5);
  // Whatever its peers say, what this server sends in turn can be read.
  ASSERT(decode_presence(encode_presence({.prepared = agreement.own()})).has_value());
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  ByteView bytes(reinterpret_cast<const char*>(data), size);
  if (const auto name = ClusterName::parse(bytes)) ASSERT(ClusterName::parse(name->text()) == name);
  RestoreAgreement agreement(
      {.self = NodeId(1), .voters = {NodeId(1), NodeId(2), NodeId(3)}, .revision = 9, .nonce = 0}, 1000);
  size_t sent = 0;
  BootstrapState state = BootstrapState::kEmpty;
  Bootstrap* self = nullptr;
  Bootstrap bootstrap(NodeId(1), {{NodeId(2), "n2"}, {NodeId(3), "n3"}}, 7,
                      {.send = [&](NodeId, const std::string& frame) { sent += frame.empty() ? 0 : 1; },
                       .state = [&] { return state; },
                       .begin =
                           [&](NodeId) {
                             state = BootstrapState::kInitialized;
                             self->on_initialized();
                           }});
  self = &bootstrap;
  Instant now{std::chrono::seconds(1)};
  StatusExchange conditions({.send = [&](NodeId, const std::string&) { ++sent; },
                             .own = [] { return v1::ServerCondition(); },
                             .view = [] { return v1::StatusResponse(); }});
  Generation generation({}, {.send = [&](NodeId, const std::string&) { ++sent; },
                             .peers = [] { return std::vector<NodeId>{NodeId(2), NodeId(3)}; },
                             .state = [&] { return state; },
                             .persist = [](const GenerationRecord&) {}});
  conditions.request_leader_view(now, NodeId(2), [](const std::optional<v1::StatusResponse>&) {});
  if (size % 2 == 1) bootstrap.init(now, kNever, [](const Bootstrap::Outcome&) {});
  while (bytes.size() > 1) {
    const auto from = static_cast<uint64_t>(bytes[0] & 3);
    const ByteView frame = bytes.substr(2, static_cast<uint8_t>(bytes[1]));
    bytes.remove_prefix(2 + frame.size());
    if (frame.empty()) continue;
    if (frame[0] == kMemberAddressesFrame) {
      read_introduction(frame);
    } else if (frame[0] == kOwnAddressFrame) {
      read_whereabouts(frame);
    } else if (frame[0] == kGenerationFrame) {
      (void)generation.on_frame(NodeId(from), frame);
      generation.poll();
    } else if (frame[0] == kPresenceFrame) {
      read_presence(NodeId(from), frame, now, agreement);
    } else if (frame[0] == kConditionFrame) {
      conditions.on_frame(now, NodeId(from), frame);
    } else {
      bootstrap.on_frame(NodeId(from), frame);
    }
    now += std::chrono::milliseconds(300);
    bootstrap.tick(now);
  }
  ASSERT_CMP(sent, <=, 64 + 4 * size);
  return 0;
}
