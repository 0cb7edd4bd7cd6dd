#include "node/repair_evidence.h"

#include <algorithm>
#include <variant>

#include "base/boot_number.h"
#include "coordination/common/command_builder.h"
#include "keyspace/commands/command.h"
#include "node/common/frame.h"
#include "raft/codec.h"

namespace conclave::node {
namespace {

constexpr Duration kEmptyCommandInterval = std::chrono::milliseconds(250);

}  // namespace

RepairEvidence::Reaction RepairEvidence::on_frame(Instant now, NodeId from, ByteView frame) {
  if (now < begins_at_) return {};
  Leader& leader = leaders_[from];
  if (!frame.starts_with(static_cast<char>(FrameKind::kConsensus))) {
    // The leader says which number it expects, if a command was lost.
    const Result<Frame> decoded = decode_frame(frame);
    const auto* reply = decoded ? std::get_if<ForwardReply>(&*decoded) : nullptr;
    if (reply != nullptr && reply->term == leader.term && reply->boot == boot_) leader.next_sequence = reply->next;
    return {};
  }
  const Result<raft::OwnedMessage> decoded = raft::OwnedMessage::decode(frame.substr(1));
  if (!decoded) return {};
  const raft::Header& header = decoded->message().header;
  const auto* append = std::get_if<raft::AppendRequest>(&decoded->message().body);
  if (append == nullptr || header.to != self_) return {};
  BootNumber known = header.receiver_boot;
  for (const DurableWatermark& watermark : append->durable_watermarks.view()) {
    if (watermark.node == self_) known = std::max(known, watermark.boot);
  }
  if (outranks(known, boot_)) return {.boot_to_exceed = known};
  if (header.term != leader.term || header.boot != leader.boot)
    leader = {.term = header.term, .boot = header.boot, .commit = append->commit};
  Reaction reaction{.is_proven = append->commit > leader.commit && append->commit > append->prev.index};
  leader.commit = std::max(leader.commit, append->commit);
  if (!reaction.is_proven && now >= leader.next_command_at) {
    leader.next_command_at = now + kEmptyCommandInterval;
    reaction.reply = next_empty_command(leader);
  }
  return reaction;
}

std::string RepairEvidence::next_empty_command(Leader& leader) {
  const keyspace::CommandHeader header{
      .kind = keyspace::CommandKind::kInternal, .origin = self_, .boot = boot_, .request = ++last_request_};
  const SharedBytes command = keyspace::encode_command(header, coordination::CommandBuilder().build());
  return encode(ForwardRequest{
      .term = leader.term, .boot = boot_, .first = leader.next_sequence++, .commands = {command.view()}});
}

}  // namespace conclave::node
