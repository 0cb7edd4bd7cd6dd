// A queue in which namespaces take turns by the work that they cause, however many items each has.
#pragma once

#include <cstdint>
#include <list>
#include <map>

#include "api/limits.h"
#include "keyspace/namespaces.h"

namespace conclave::api {

template <class Item>
class Turns {
  using Lines = std::map<keyspace::NamespaceId, std::list<Item*>>;

 public:
  struct Place {
    typename Lines::iterator line;
    typename std::list<Item*>::iterator item;
  };

  [[nodiscard]] bool empty() const { return size_ == 0; }
  [[nodiscard]] size_t size() const { return size_; }
  [[nodiscard]] Place push(keyspace::NamespaceId id, Item& item) {
    ++size_;
    const auto line = lines_.try_emplace(id).first;
    return {line, line->second.insert(line->second.end(), &item)};
  }
  void erase(Place place) {
    --size_;
    place.line->second.erase(place.item);
    if (place.line->second.empty()) lines_.erase(place.line);
  }
  // Returns the first item of the namespace whose turn it is, and moves it to the back of its line.
  [[nodiscard]] Item& next() {
    auto line = units_used_ < kFairShareUnits ? lines_.lower_bound(current_) : lines_.upper_bound(current_);
    if (line == lines_.end()) line = lines_.begin();
    if (line->first != current_ || units_used_ >= kFairShareUnits) units_used_ = 0;
    current_ = line->first;
    std::list<Item*>& items = line->second;
    items.splice(items.end(), items, items.begin());
    return *items.back();
  }
  // Charges the namespace of the last next().
  void charge(uint32_t units) { units_used_ += units; }

 private:
  Lines lines_;
  size_t size_ = 0;
  keyspace::NamespaceId current_;
  uint32_t units_used_ = 0;
};

}  // namespace conclave::api
