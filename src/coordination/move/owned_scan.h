// Visits, in slices, the keys and system records that a namespace owns. Entries may be applied between slices.
#pragma once

#include <algorithm>
#include <cstddef>
#include <initializer_list>
#include <iterator>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "coordination/common/command_builder.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// The kind of the users' own keys, which is what comes before their names.
inline constexpr std::string_view kUsersKind;

// Returns the namespace's ranges of these kinds, in the order of the kinds.
[[nodiscard]] inline std::vector<keyspace::OwnedRange> ranges_of(const keyspace::Namespace& space,
                                                                 std::initializer_list<std::string_view> kinds) {
  const std::vector<keyspace::OwnedRange> all = keyspace::ranges_of(space);
  std::vector<keyspace::OwnedRange> chosen;
  for (const std::string_view kind : kinds) {
    std::ranges::copy_if(all, std::back_inserter(chosen), [kind](const auto& range) { return range.kind == kind; });
  }
  return chosen;
}

// For the calls that name a prefix: a namespace that would own just that.
[[nodiscard]] inline keyspace::Namespace owner_of_prefix(ByteView prefix) {
  keyspace::Namespace space;
  space.prefix = prefix;
  return space;
}

class OwnedScan {
 public:
  static constexpr size_t kEntriesPerStep = 128;
  struct Entry {
    std::string_view kind;
    bool is_record = false;
    ByteView key;
    ByteView value;
    LeaseId lease;
    Revision create;  // zero for a record
    Revision mod;
    bool is_moved_claim = false;

    // Returns the key without its kind, and without the task, item or session behind a zero byte.
    [[nodiscard]] ByteView name() const {
      return key.substr(0, is_record ? key.find('\0') : ByteView::npos).substr(kind.size());
    }
  };

  // `cursor` is empty, or what cursor() has returned for the same ranges.
  explicit OwnedScan(std::vector<keyspace::OwnedRange> ranges, ByteView cursor = {})
      : ranges_(std::move(ranges)),
        range_(cursor.empty() ? 0 : static_cast<unsigned char>(cursor.front())),
        next_key_(cursor.substr(std::min<size_t>(cursor.size(), 1))) {}

  [[nodiscard]] bool is_done() const { return range_ >= ranges_.size(); }
  // It is empty once the scan is done.
  [[nodiscard]] std::string cursor() const { return is_done() ? "" : static_cast<char>(range_) + next_key_; }

  // Visits at most kEntriesPerStep entries, and returns how many. If `visit` returns false, the next step begins with
  // that entry again.
  template <class Visit>
  size_t step(const keyspace::View& view, Visit visit) {
    const keyspace::OwnedRange& range = ranges_.at(range_);
    const std::string from = std::max(range.begin, next_key_);
    std::optional<std::string> next;
    size_t count = 0;
    const auto offer = [&](const Entry& entry) {
      if (entry.key >= range.end) return false;
      if (count < kEntriesPerStep && visit(entry)) {
        ++count;
      } else {
        next = entry.key;
      }
      return !next;
    };
    if (range.has_records) {
      view.scan_records(range.kind, from, kEntriesPerStep + 1, [&](ByteView key, const keyspace::Record& record) {
        return offer({.kind = range.kind, .is_record = true, .key = key, .value = record.value, .lease = record.lease});
      });
    } else if (from < range.end) {
      const std::optional<std::string> rest =
          view.scan(keyspace::KeyRange::of(from, range.end), kEntriesPerStep, [&](const keyspace::KeyValue& key) {
            return offer({.kind = range.kind,
                          .key = key.key,
                          .value = key.value,
                          .lease = key.lease,
                          .create = key.create,
                          .mod = key.mod,
                          .is_moved_claim = key.is_moved_claim});
          });
      if (!next) next = rest;
    }
    if (!next) ++range_;
    next_key_ = std::move(next).value_or("");
    return count;
  }

  // Takes steps until the scan is done, `units` are used up, or `visit` has returned false. Returns is_done().
  template <class Visit>
  bool run(const keyspace::View& view, uint32_t& units, Visit visit) {
    bool goes_on = true;
    while (units > 0 && goes_on && !is_done()) {
      const size_t count = step(view, [&](const Entry& entry) { return goes_on = visit(entry); });
      units -= std::min(units, static_cast<uint32_t>(kUnitsPerEntry * (count + 1)));
    }
    return is_done();
  }

 private:
  static constexpr size_t kUnitsPerEntry = 4;

  std::vector<keyspace::OwnedRange> ranges_;
  size_t range_;
  std::string next_key_;
};

// Adds the erasure of the scan's next entries, as many as `units` allow. Returns whether it found any.
[[nodiscard]] inline bool add_erasures(const keyspace::View& view, OwnedScan& scan, uint32_t& units,
                                       CommandBuilder& command) {
  // A key may be longer than this, but one more still fits into an entry.
  constexpr size_t kKeyBytesMax = size_t{1} << 20;
  size_t count = 0;
  size_t key_bytes = 0;
  scan.run(view, units, [&](const OwnedScan::Entry& entry) {
    if (count == keyspace::kInternalRecordOperationsMax || key_bytes > kKeyBytesMax) return false;
    key_bytes += entry.key.size();
    entry.is_record ? command.erase_record(entry.key) : command.erase(entry.key);
    ++count;
    return true;
  });
  return count > 0;
}

}  // namespace conclave::coordination
