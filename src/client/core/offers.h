// Offers tracks the items that one session has been asked to prepare. Like OwnedItems, it does no IO, and turns the
// full list after a reconnect into changes.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "conclave/v1/pool.pb.h"

namespace conclave::client {

class Offers {
 public:
  struct Change {
    bool is_withdrawn = false;
    v1::OwnedItem offer;  // its `token` is the offer's number
  };
  // Call take() for the items of the same message first, or an item that has come is reported as withdrawn.
  [[nodiscard]] std::vector<Change> apply_update(const v1::Items& items);
  [[nodiscard]] std::vector<Change> withdraw_all();
  // Ends the offer of an item that has been assigned.
  std::optional<v1::OwnedItem> take(const std::string& item);
  [[nodiscard]] bool is_open(const std::string& item, int64_t number) const;

 private:
  void withdraw(const std::string& item, std::vector<Change>& out);

  std::map<std::string, v1::OwnedItem> offers_;
  std::set<std::string> items_in_full_list_;  // the offers seen so far in a full list that has several parts
};

}  // namespace conclave::client
