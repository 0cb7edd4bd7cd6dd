#include "coordination/group/group_calls.h"

#include <map>
#include <string>

#include "base/key_layout.h"
#include "coordination/common/recipe.h"
#include "coordination/inspection/leased_key_scan.h"
#include "coordination/inspection/listing.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"

namespace conclave::coordination {
namespace {

class ListGroupsCall final : public InspectionCall {
 public:
  using InspectionCall::InspectionCall;

 protected:
  void on_request(ByteView message) override {
    if (parse_request(message, request_) && check_page(request_)) read();
  }
  bool run_step(uint32_t& units) override {
    if (!scan_.step(host().keyspace(), units, [this](const keyspace::KeyValue& key) { count(key); })) return false;
    v1::GroupList list;
    list.set_partial(!host().check_caller().may_list_all(request_.prefix()));
    list.set_more(member_counts_.size() > page_size_of(request_));
    if (list.more()) member_counts_.erase(std::prev(member_counts_.end()));
    for (const auto& [name, members] : member_counts_) {
      v1::GroupSummary& group = *list.add_groups();
      group.set_name(name);
      group.set_members(members);
    }
    answer(list.SerializeAsString());
    return true;
  }

 private:
  void count(const keyspace::KeyValue& key) {
    const ByteView name = name_of(key.key);
    if (name <= request_.after() || !name.starts_with(request_.prefix()) || !is_listed_group_member(view(), key))
      return;
    if (!host().check_caller().may_list(name)) return;
    ++member_counts_[std::string(name)];
    // One name beyond the page shows that another page follows.
    if (member_counts_.size() > page_size_of(request_) + 1) member_counts_.erase(std::prev(member_counts_.end()));
  }

  v1::ListGroups request_;
  LeasedKeyScan scan_;
  std::map<std::string, int64_t> member_counts_;
};

}  // namespace

bool is_listed_group_member(const keyspace::View& view, const keyspace::KeyValue& key) {
  const ByteView name = name_of(key.key);
  if (validate_name(name) || name.ends_with('/') || name.ends_with(kWorkersSide)) return false;
  return is_utf8(key.key) && !is_on_original_lease(key) && view.system_record(claim_record_key(key.key)) == nullptr &&
         !view.get(queue_key(name));
}

constinit const InspectionFactory kListGroups = make_inspection<ListGroupsCall>;

}  // namespace conclave::coordination
