#include "server/formation/generation.h"

#include <algorithm>
#include <utility>

namespace conclave::server {

void Generation::announce_to(NodeId peer) {
  std::string frame(1, kGenerationFrame);
  ByteWriter writer(frame);
  writer.fixed(record_.number);
  writer.fixed(static_cast<uint8_t>(callbacks_.state()));
  callbacks_.send(peer, std::move(frame));
}

// Persists even a number of zero, because the file may still hold the generation of data that has been lost.
void Generation::set_number(uint64_t number) {
  record_.number = number;
  callbacks_.persist(record_);
  for (const NodeId peer : callbacks_.peers()) announce_to(peer);
}

uint64_t Generation::number_of(NodeId peer) const {
  const auto announcement = announcements_.find(peer);
  return announcement == announcements_.end() ? 0 : announcement->second.number;
}

// A founder votes with an empty log. That is safe only in a generation in which its id has never voted, so this process
// must have known the generation before the peer's first election. Any other may come from an old disk.
bool Generation::may_found_with(NodeId peer) const {
  const auto founded = numbers_before_election_.find(peer);
  return founded != numbers_before_election_.end() && founded->second == number_of(peer) && !has_no_data(peer);
}

void Generation::begin(NodeId coordinator, uint64_t random) {
  record_ = {};
  if (coordinator.is_set()) return set_number(number_of(coordinator));
  // If an earlier init was interrupted, reuse the number of the servers that it initialized.
  uint64_t number = 0;
  for (const auto& [peer, announcement] : announcements_) {
    if (may_found_with(peer)) number = std::max(number, announcement.number);
  }
  set_number(number == 0 ? random | 1 : number);
}

void Generation::mark_has_data() {
  if (record_.has_data) return;
  record_.has_data = true;
  callbacks_.persist(record_);
}

void Generation::replace_record(const GenerationRecord& record) {
  record_ = record;
  for (const NodeId peer : callbacks_.peers()) announce_to(peer);
}

bool Generation::has_no_data(NodeId peer) const {
  const auto announcement = announcements_.find(peer);
  return announcement != announcements_.end() && announcement->second.state == BootstrapState::kEmpty;
}

void Generation::poll() {
  const BootstrapState state = callbacks_.state();
  if (state == std::exchange(announced_state_, state)) return;
  resolve_conflict();
  for (const NodeId peer : callbacks_.peers()) announce_to(peer);
}

// Concurrent inits on two servers can draw different generation numbers. A server that has seen an election wins the
// conflict; otherwise the larger number wins. An empty server adopts a number only when it receives data.
void Generation::resolve_conflict() {
  const BootstrapState own = callbacks_.state();
  if (own == BootstrapState::kEmpty) return;
  for (const auto& [peer, announcement] : announcements_) {
    if (announcement.state == BootstrapState::kEmpty || announcement.number == 0 ||
        announcement.number == record_.number)
      continue;
    const bool is_stronger =
        own == BootstrapState::kInitialized && may_found_with(peer) &&
        (announcement.state == BootstrapState::kElectionSeen || announcement.number > record_.number);
    if (record_.number == 0 || is_stronger) set_number(announcement.number);
  }
}

bool Generation::on_frame(NodeId from, ByteView frame) {
  ByteReader reader(frame);
  (void)reader.fixed<uint8_t>();
  const auto number = reader.fixed<uint64_t>();
  const auto state = reader.fixed<uint8_t>();
  if (!reader.finished() || state > static_cast<uint8_t>(BootstrapState::kElectionSeen)) return false;
  const bool was_other = is_other_generation(from);
  announcements_[from] = {.number = number, .state = static_cast<BootstrapState>(state)};
  if (announcements_[from].state == BootstrapState::kInitialized) numbers_before_election_[from] = number;
  resolve_conflict();
  return is_other_generation(from) && !was_other;
}

bool Generation::is_other_generation(NodeId peer) const {
  const uint64_t number = number_of(peer);
  return number != 0 && record_.number != 0 && number != record_.number;
}

}  // namespace conclave::server
