// OwnedItems tracks the items or tasks that one session owns in a pool or queue. It does no IO. After a reconnect the
// server sends a full list, which this class turns into changes.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "conclave/v1/pool.pb.h"

namespace conclave::client {

struct PoolItem {
  std::string name;
  int64_t token = 0;
  std::string value;
  bool is_large = false;                         // The server omitted the value because of its size.
  uint32_t attempts = 0;                         // the number of earlier failed attempts of a task
  int64_t revision = 0;                          // the mod revision of the value
  std::map<std::string, std::string> headers{};  // of a task
};

class OwnedItems {
 public:
  struct Change {
    enum class Kind : uint8_t {
      kAssigned,
      kRecalled,  // The item is recalled: the worker should stop and give it back.
      kLost,
    };
    Kind kind = Kind::kAssigned;
    PoolItem item;
  };
  [[nodiscard]] std::vector<Change> apply_update(const v1::Items& items);
  // Returns the items whose keys were written since they were last reported. Call it after apply_update().
  [[nodiscard]] std::vector<PoolItem> apply_new_values(const v1::Items& items);
  // Recalls the items that are not recalled yet, because the worker has left the pool.
  [[nodiscard]] std::vector<Change> recall_all();
  // Drops all items, because the session has ended or has left the pool.
  [[nodiscard]] std::vector<Change> lose_all();
  // Drops all items although the session may still own them, and begins their return.
  [[nodiscard]] std::vector<Change> abandon_all();

  // Returns the item's token, or zero if it is not owned.
  [[nodiscard]] int64_t token_of(const std::string& item) const;
  [[nodiscard]] const std::map<std::string, PoolItem>& owned() const { return owned_items_; }
  [[nodiscard]] bool is_recalled(const std::string& item) const { return recalled_items_.contains(item); }
  // Marks the item as given back. Until end_return(), stale assignments with this token are ignored.
  void begin_return(const std::string& item, int64_t token);
  [[nodiscard]] bool has_pending_returns() const { return !pending_returns_.empty(); }
  [[nodiscard]] bool is_returning(const std::string& item, int64_t token) const {
    return pending_returns_.contains({item, token});
  }
  void end_return(const std::string& item, int64_t token) { pending_returns_.erase({item, token}); }

 private:
  void add(const v1::OwnedItem& assignment, std::vector<Change>& out);
  void lose(const std::string& item, std::vector<Change>& out);

  std::map<std::string, PoolItem> owned_items_;
  std::set<std::string> recalled_items_;  // the owned items that are being recalled
  std::set<std::pair<std::string, int64_t>> pending_returns_;
  std::set<std::string> items_in_full_list_;  // the items seen so far in a full list that has several parts
};

}  // namespace conclave::client
