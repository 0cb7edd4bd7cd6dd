#include "client/transport/server_list.h"

#include <algorithm>
#include <numeric>
#include <random>
#include <utility>

#include "client/transport/checked_channel.h"

namespace conclave::client {
namespace {

constexpr Duration kLearnedAskTimeout = std::chrono::seconds(3);
constexpr Duration kLearnedAskIntervalMin = std::chrono::milliseconds(200);
// By then, no call uses a dropped address any more, so its index can go to a new one.
constexpr Duration kSlotRest = std::chrono::minutes(10);

}  // namespace

struct ServerList::Learned {
  net::Endpoint address;
  std::unique_ptr<CheckedChannel> channel;
  Instant dropped_at = kNever;  // when it was first missing from the cluster's list
  bool is_being_asked = false;
  bool is_offered = false;
  bool has_served = false;  // since it was offered
};

ServerList::ServerList(net::Loop& loop, std::vector<net::Endpoint> given)
    : loop_(loop),
      given_(std::move(given)),
      has_failed_(given_.size()),
      order_(given_.size()),
      was_left_(given_.size()) {
  std::iota(order_.begin(), order_.end(), 0);
  for (const net::Endpoint& endpoint : given_) given_channels_.push_back(endpoint.make_channel(loop_));
}

ServerList::~ServerList() = default;

net::Endpoint ServerList::at(size_t index) const {
  if (is_given(index)) return given_[index];
  const std::lock_guard lock(mutex_);
  return learned_[index - given_.size()]->address;
}

net::Channel& ServerList::channel(size_t index) {
  if (is_given(index)) return *given_channels_[index];
  return *learned_[index - given_.size()]->channel;
}

net::Channel& ServerList::upload_channel(size_t index) {
  std::unique_ptr<net::Channel>& found = upload_channels_[index];
  if (!found) found = new_channel(index);
  found->set_cluster(cluster_at(index));
  found->set_metadata(metadata_name_, metadata_value_);
  return *found;
}

std::unique_ptr<net::Channel> ServerList::new_channel(size_t index) const {
  std::unique_ptr<net::Channel> made =
      is_given(index) ? given_[index].make_channel(loop_) : std::make_unique<CheckedChannel>(loop_, at(index));
  made->set_cluster(cluster_at(index));
  return made;
}

void ServerList::set_metadata(const std::string& name, const std::string& value) {
  metadata_name_ = name;
  metadata_value_ = value;
  for (const auto& each : given_channels_) each->set_metadata(name, value);
  for (const auto& slot : learned_) slot->channel->set_metadata(name, value);
}

void ServerList::set_cluster(const std::string& header) {
  header_ = header;
  for (const auto& each : given_channels_) each->set_cluster(header);
  const std::optional<ClusterName> chosen = ClusterName::parse(header);
  if (chosen && !chosen->matches(learned_from_)) learn(*chosen, {});
}

void ServerList::shut_down() {
  given_channels_.clear();
  upload_channels_.clear();
  for (const auto& slot : learned_) slot->channel.reset();
  next_asking_at_ = kNever;
}

void ServerList::learn(const ClusterName& cluster, const std::vector<net::Endpoint>& addresses) {
  if (std::exchange(learned_from_, cluster) != cluster) begin_with_given();
  for (const auto& slot : learned_) {
    slot->dropped_at = std::min(slot->dropped_at, loop_.now());
    slot->channel->set_cluster(cluster.text());
  }
  for (const net::Endpoint& address : addresses) slot_for(address).dropped_at = kNever;
}

ServerList::Learned& ServerList::slot_for(const net::Endpoint& address) {
  const auto known = std::ranges::find_if(learned_, [&](const auto& slot) {
    return slot->address.host == address.host && slot->address.port == address.port;
  });
  if (known != learned_.end()) return **known;
  const std::lock_guard lock(mutex_);
  auto unused = std::ranges::find_if(learned_, [this](const auto& slot) {
    return slot->dropped_at != kNever && slot->dropped_at + kSlotRest < loop_.now() && !slot->channel->is_connected();
  });
  if (unused == learned_.end()) unused = learned_.insert(unused, std::make_unique<Learned>());
  upload_channels_.erase(given_.size() + static_cast<size_t>(unused - learned_.begin()));
  Learned& slot = **unused;
  slot = {.address = address, .channel = std::make_unique<CheckedChannel>(loop_, address)};
  slot.channel->set_cluster(learned_from_.text());
  slot.channel->set_metadata(metadata_name_, metadata_value_);
  return slot;
}

std::vector<size_t> ServerList::learned() const {
  std::vector<size_t> indexes;
  for (size_t i = 0; i < learned_.size(); ++i) {
    if (learned_[i]->dropped_at == kNever) indexes.push_back(given_.size() + i);
  }
  return indexes;
}

bool ServerList::have_all_given_failed() const {
  return std::ranges::all_of(has_failed_, std::identity());
}

void ServerList::begin_with_given() {
  has_failed_.assign(given_.size(), false);
  for (const auto& slot : learned_) slot->is_offered = slot->has_served = false;
}

void ServerList::on_success(size_t index) {
  has_worked_ = true;
  if (is_given(index)) {
    first_given_ = index;
    was_left_[index] = false;
    has_served_in_this_order_ = true;
    return begin_with_given();
  }
  Learned& slot = *learned_[index - given_.size()];
  slot.is_offered = slot.has_served = true;
}

void ServerList::on_failure(size_t index) {
  if (is_given(index)) {
    has_failed_[index] = true;
    if (have_all_given_failed()) ask_learned();
    return;
  }
  Learned& slot = *learned_[index - given_.size()];
  // Of many calls that fail at one server, only the first tells something new.
  if (!std::exchange(slot.is_offered, false)) return;
  if (slot.has_served || round_size() == given_.size()) begin_with_given();
}

void ServerList::ask_learned() {
  if (loop_.now() < next_asking_at_) return;
  next_asking_at_ = loop_.now() + kLearnedAskIntervalMin;
  for (const auto& each : learned_) {
    if (each->dropped_at != kNever || std::exchange(each->is_being_asked, true)) continue;
    each->channel->check(kLearnedAskTimeout, [this, &slot = *each](const net::GrpcStatus& status) {
      slot.is_being_asked = false;
      // During an election no address is better than the given ones, and clients should stay with their load balancer.
      if (status.ok() && slot.channel->has_leader() && have_all_given_failed()) slot.is_offered = true;
    });
  }
}

size_t ServerList::start_at(size_t index) const {
  if (!is_given(index) && learned_[index - given_.size()]->is_offered) return index;
  size_t best = is_given(index) ? index : first_given_;
  if (!have_all_given_failed()) return best;
  for (size_t i = 0; i < learned_.size(); ++i) {
    if (learned_[i]->is_offered && (is_given(best) || learned_[i]->has_served)) best = given_.size() + i;
  }
  return best;
}

size_t ServerList::after(size_t index) {
  if (!is_given(index)) return start_at(first_given_);
  was_left_[index] = true;
  if (std::exchange(has_served_in_this_order_, false)) shuffle_others_than(index);
  const auto next = std::ranges::find(order_, index) + 1;
  return start_at(next == order_.end() ? order_.front() : *next);
}

// In one fixed order, all clients of a server would go to the same one, and a rolling restart would gather them all.
void ServerList::shuffle_others_than(size_t index) {
  std::iter_swap(order_.begin(), std::ranges::find(order_, index));
  std::shuffle(order_.begin() + 1, order_.end(), std::minstd_rand(std::random_device()()));
  std::stable_partition(order_.begin() + 1, order_.end(), [this](size_t each) { return !was_left_[each]; });
}

void ServerList::offer(size_t index) {
  if (!is_given(index)) learned_[index - given_.size()]->is_offered = true;
}

size_t ServerList::round_size() const {
  const auto offered = std::ranges::count_if(learned_, [](const auto& slot) { return slot->is_offered; });
  return given_.size() + static_cast<size_t>(offered);
}

}  // namespace conclave::client
