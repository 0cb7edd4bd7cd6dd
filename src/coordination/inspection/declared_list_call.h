// The base of the calls that list pools and queues, which are declared by keys with one prefix.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "coordination/common/namespace_room.h"
#include "coordination/common/recipe.h"
#include "coordination/inspection/inspection_call.h"

namespace conclave::coordination {

template <class Request, class List>
class DeclaredListCall : public InspectionCall {
 public:
  DeclaredListCall(InspectionHost& host, keyspace::Limit limit)
      : InspectionCall(host), limit_(limit), kind_(declaration_prefix_of(limit)) {}

 protected:
  virtual void add(const std::string& name, List& list) = 0;
  [[nodiscard]] virtual bool is_index_current() { return true; }

 private:
  static constexpr uint32_t kNamesMax = 1000;
  static constexpr uint32_t kNamesPerStep = 128;
  static constexpr uint32_t kWorkUnitsPerName = 4;

  void on_request(ByteView message) final {
    Request request;
    if (!parse_request(message, request)) return;
    if (!check(request.count() <= kNamesMax, "at most 1,000 names fit into one page")) return;
    room_ = request.count() == 0 ? kNamesMax : request.count();
    next_key_ = std::string(kind_) + request.after() + '\0';
    read();
  }
  // Any number of names can be hidden from the caller, so one page may take many steps.
  bool run_step(uint32_t& units) final {
    if (!is_index_current()) spend_budget(units, units);
    const access::Check caller = host().check_caller();
    const std::string end = claim_prefix_end(kind_);
    const auto visit = [&](const keyspace::KeyValue& key) {
      const std::string name(key.key.substr(kind_.size()));
      if (!caller.may_list(name)) return true;
      list_.set_more(room_ == 0);
      if (list_.more()) return false;
      add(name, list_);
      --room_;
      return true;
    };
    while (units > 0 && next_key_) {
      spend_budget(units, kNamesPerStep * kWorkUnitsPerName);
      next_key_ = view().scan(keyspace::KeyRange::of(*next_key_, end), kNamesPerStep, visit);
    }
    if (next_key_) return false;
    list_.set_partial(!caller.may_list_all());
    // Its users share the limit, and may see neither each other's names nor the figures of "default".
    list_.set_default_is_full(!caller.namespace_id().is_set() && room_in_default(view(), limit_) <= 0);
    answer(list_.SerializeAsString());
    return true;
  }

  const keyspace::Limit limit_;
  const std::string_view kind_;
  uint32_t room_ = 0;
  std::optional<std::string> next_key_;
  List list_;
};

}  // namespace conclave::coordination
