#include "server/peers/address_frames.h"

#include <utility>

#include "base/limits.h"

namespace conclave::server {
namespace {

// This is the maximum length of a DNS name.
constexpr size_t kHostBytesMax = 253;

}  // namespace

std::string encode_member_addresses(const std::vector<net::PeerAddress>& members) {
  std::string frame(1, kMemberAddressesFrame);
  ByteWriter writer(frame);
  writer.varint(members.size());
  for (const net::PeerAddress& member : members) {
    writer.fixed<uint64_t>(member.id.value());
    writer.fixed<uint16_t>(member.port);
    writer.sized(member.host);
    writer.sized(member.name);
  }
  return frame;
}

Result<std::vector<net::PeerAddress>> decode_member_addresses(ByteView frame) {
  ByteReader reader(frame);
  if (reader.fixed<uint8_t>() != static_cast<uint8_t>(kMemberAddressesFrame)) reader.reject();
  const uint64_t count = reader.varint();
  if (count > kMembersMax) reader.reject();
  std::vector<net::PeerAddress> members;
  for (uint64_t i = 0; i < count && reader.ok(); ++i) {
    net::PeerAddress member;
    member.id = NodeId(reader.fixed<uint64_t>());
    member.port = reader.fixed<uint16_t>();
    member.host = std::string(reader.sized());
    member.name = std::string(reader.sized());
    if (!member.id.is_set() || member.port == 0 || member.host.empty()) reader.reject();
    members.push_back(std::move(member));
  }
  if (!reader.finished()) return fail(ErrorCode::kMalformed, "bad introduction");
  return members;
}

std::string encode_own_address(const net::Address& address) {
  std::string frame(1, kOwnAddressFrame);
  ByteWriter writer(frame);
  writer.fixed<uint16_t>(address.port);
  writer.sized(address.host);
  return frame;
}

Result<net::Address> decode_own_address(ByteView frame) {
  ByteReader reader(frame);
  if (reader.fixed<uint8_t>() != static_cast<uint8_t>(kOwnAddressFrame)) reader.reject();
  net::Address address;
  address.port = reader.fixed<uint16_t>();
  address.host = std::string(reader.sized());
  if (address.port == 0 || address.host.size() > kHostBytesMax || !net::parse_host(address.host)) reader.reject();
  if (!reader.finished()) return fail(ErrorCode::kMalformed, "bad whereabouts");
  return address;
}

}  // namespace conclave::server
