#include "layers/shared_line.h"

#include <algorithm>
#include <charconv>

#include <fmt/format.h>

#include "base/assert.h"
#include "base/mark.h"
#include "layers/claim_record.h"
#include "layers/recipe.h"

namespace conclave::layers {
namespace {

uint32_t number_in(ByteView value) {
  if (value.size() < 2 || value.front() != '\0' || value[1] == '0') return 1;
  uint32_t number = 0;
  const char* const end = value.data() + value.size();
  const auto [at, error] = std::from_chars(value.data() + 1, end, number);
  const bool is_one = error == std::errc() && at == end && (number <= kAtOnceMax || number == kAnyNumber);
  return is_one ? number : 1;
}

}  // namespace

std::string encode_at_once(uint32_t at_once) {
  return at_once <= 1 ? std::string() : fmt::format("{}{}", '\0', at_once);
}

uint32_t at_once_of(const keyspace::View& view, const keyspace::KeyValue& claim) {
  const uint32_t number = number_in(claim.value);
  if (number == 1) return 1;
  ClaimRecord record;
  const keyspace::Record* const found = view.record(claim_record_key(claim.key));
  const bool elects = found != nullptr && decode(found->value, record) && record.kind == ClaimKind::kElection;
  return elects ? 1 : number;
}

std::vector<keyspace::KeyValue> holders_of(const keyspace::View& view, ByteView name, size_t count, Revision last) {
  const std::string prefix = claim_prefix(name);
  const std::string end = claim_prefix_end(prefix);
  std::vector<keyspace::KeyValue> holders;
  const std::optional<keyspace::KeyValue> oldest = oldest_child(view, prefix, end);
  if (!oldest || count == 0 || oldest->create > last) return holders;
  holders.push_back(*oldest);
  if (count == 1 || at_once_of(view, *oldest) == 1) return holders;
  for (size_t looked_at = 16;; looked_at *= 4) {
    const std::vector<keyspace::KeyValue> first = view.oldest_of(keyspace::KeyRange::of(prefix, end), looked_at);
    holders.clear();
    uint32_t least = kAnyNumber;
    for (const keyspace::KeyValue& key : first) {
      if (!is_claim(prefix, key)) continue;
      least = std::min(least, at_once_of(view, key));
      if (holders.size() >= least || holders.size() == count || key.create > last) return holders;
      holders.push_back(key);
    }
    if (first.size() < looked_at) return holders;
  }
}

// ---- The queue of one lock ----

void SharedLine::uncount(Numbers& numbers, uint32_t number) {
  const auto found = numbers.find(number);
  if (--found->second == 0) numbers.erase(found);
}

void SharedLine::begin_anew() {
  next_ = line_.begin();
  holders_ = 0;
  held_numbers_.clear();
}

void SharedLine::put(const Claim& claim, uint32_t at_once) {
  const auto known = created_.find(claim.key);
  if (known != created_.end()) {
    const auto at = line_.find({known->second, claim.key});
    if (known->second == claim.create && at->second == at_once) return;
    erase(claim.key);
  }
  const auto [at, is_new] = line_.emplace(claim, at_once);
  ASSERT(is_new);
  created_[claim.key] = claim.create;
  count(numbers_, at_once);
  if (std::next(at) != line_.end()) {
    // A change before the tail can affect the holders. That happens during loading, or if a claim's value is
    // overwritten.
    begin_anew();
  } else if (next_ == line_.end()) {
    next_ = at;
  }
}

void SharedLine::erase(const std::string& key) {
  const auto known = created_.find(key);
  if (known == created_.end()) return;
  const auto at = line_.find({known->second, key});
  if (holds(at->first)) {
    --holders_;
    uncount(held_numbers_, at->second);
  } else if (at == next_) {
    ++next_;
  }
  uncount(numbers_, at->second);
  line_.erase(at);
  created_.erase(known);
}

bool SharedLine::settle(size_t count) {
  for (; next_ != line_.end(); ++next_) {
    const uint32_t least =
        held_numbers_.empty() ? next_->second : std::min(next_->second, held_numbers_.begin()->first);
    if (holders_ >= least) return true;
    if (count-- == 0) return false;
    ++holders_;
    SharedLine::count(held_numbers_, next_->second);
    new_holders_.push_back(next_->first.key);
  }
  return true;
}

bool SharedLine::holds(const Claim& claim) const {
  return line_.contains(claim) && (next_ == line_.end() || claim < next_->first);
}

std::vector<SharedLine::Claim> SharedLine::ahead(const Claim& claim, uint32_t at_once) const {
  // The claim is blocked as long as the number of earlier claims reaches the lowest holder limit among them and itself.
  uint32_t least = at_once;
  Line::const_iterator strictest = line_.end();
  for (Line::const_iterator at = line_.begin(); at != line_.end() && at->first < claim; ++at) {
    if (at->second < least) {
      least = at->second;
      strictest = at;
    }
    if (at == Line::const_iterator(next_)) break;
  }
  std::vector<Claim> out;
  if (strictest != line_.end()) out.push_back(strictest->first);
  for (Line::const_iterator at = line_.begin(); out.size() < least; ++at) {
    ASSERT(at != line_.end() && at->first < claim);  // a waiting claim has enough claims before it
    if (at != strictest) out.push_back(at->first);
  }
  return out;
}

void SharedLine::visit(const std::function<bool(const Claim& claim, bool holds)>& visit) const {
  bool is_holder = true;
  for (Line::const_iterator at = line_.begin(); at != line_.end(); ++at) {
    if (at == Line::const_iterator(next_)) is_holder = false;
    if (!visit(at->first, is_holder)) return;
  }
}

// ---- The cache of queues ----

SharedLines::Name& SharedLines::of(ByteView name) {
  const auto found = names_.find(name);
  if (found != names_.end()) return found->second;
  Name& state = names_[std::string(name)];
  state.from = claim_prefix(name);
  unsettled_.emplace(name);
  return state;
}

void SharedLines::step(const keyspace::View& view, const std::string& name, Name& state) {
  if (!state.from.empty()) {
    const std::string prefix = claim_prefix(name);
    const std::optional<std::string> next =
        view.scan(keyspace::KeyRange::of(state.from, claim_prefix_end(prefix)), claims_per_turn_,
                  [&](const keyspace::KeyValue& key) {
                    if (is_claim(prefix, key)) {
                      state.line.put({.create = key.create, .key = std::string(key.key)}, at_once_of(view, key));
                    }
                    return true;
                  });
    state.from = next.value_or("");
    if (next) {
      REACHED(shared_line_read_in_pieces);
      return;
    }
  }
  state.is_settled = state.line.settle(claims_per_turn_);
}

const SharedLine* SharedLines::find(const keyspace::View& view, ByteView name) {
  Name& state = of(name);
  if (!state.is_settled) step(view, std::string(name), state);
  return state.is_settled ? &state.line : nullptr;
}

const SharedLine& SharedLines::know(const keyspace::View& view, ByteView name) {
  Name& state = of(name);
  while (!state.is_settled) step(view, std::string(name), state);
  return state.line;
}

bool SharedLines::holds(const keyspace::View& view, ByteView name, const SharedLine::Claim& claim) {
  (void)of(name);
  // The claim may come from an entry whose events have not been processed yet.
  note(view, claim.key);
  const SharedLine* const line = find(view, name);
  return line != nullptr && line->holds(claim);
}

void SharedLines::note(const keyspace::View& view, ByteView key) {
  if (names_.empty()) return;
  const ByteView name = name_of(key);
  const auto found = names_.find(name);
  if (found == names_.end()) return;
  Name& state = found->second;
  const std::optional<keyspace::KeyValue> claim = view.get(key);
  if (claim && is_claim(claim_prefix(name), *claim)) {
    state.line.put({.create = claim->create, .key = std::string(key)}, at_once_of(view, *claim));
  } else {
    state.line.erase(std::string(key));
  }
  state.is_settled = false;
  unsettled_.emplace(name);
}

std::vector<std::string> SharedLines::take_new_holders(const keyspace::View& view) {
  std::vector<std::string> holders;
  for (auto at = unsettled_.begin(); at != unsettled_.end();) {
    Name& state = names_.at(*at);
    if (!state.is_settled) step(view, *at, state);
    std::vector<std::string> more = state.line.take_new_holders();
    holders.insert(holders.end(), std::make_move_iterator(more.begin()), std::make_move_iterator(more.end()));
    if (!state.is_settled) {
      ++at;
      continue;
    }
    if (state.line.claims() == 0) names_.erase(*at);
    at = unsettled_.erase(at);
  }
  return holders;
}

void SharedLines::clear() {
  names_.clear();
  unsettled_.clear();
}

}  // namespace conclave::layers
