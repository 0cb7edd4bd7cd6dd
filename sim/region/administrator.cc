#include "sim/region/administrator.h"

#include <utility>

#include "access/records.h"
#include "base/key_layout.h"
#include "conclave/v1/auth.pb.h"
#include "conclave/v1/cluster.pb.h"
#include "conclave/v1/namespaces.pb.h"
#include "conclave/v1/schedule.pb.h"
#include "coordination/common/state_check.h"
#include "coordination/schedule/schedule_records.h"
#include "etcd/rpc.pb.h"
#include "node/membership/upkeep_record.h"

namespace conclave::sim {
namespace {

constexpr uint64_t kStepsPerAdministration = 20;

template <class Record>
Record stored_record(const keyspace::Keyspace& state, const std::string_view key) {
  Record record;
  const keyspace::Record* const found = state.system_record(key);
  return found != nullptr && decode(found->value, record) ? record : Record();
}

bool is_access_controlled(const keyspace::Keyspace& state) {
  return stored_record<access::State>(state, access::kStateRecordKey).enabled;
}

const keyspace::Version* schedule_in(const keyspace::Keyspace& state, const std::string& space) {
  return state.store().live_version(std::string(kScheduleKeyPrefix) + space + "/tick");
}

}  // namespace

RegionAdministrator::RegionAdministrator(std::string space, uint64_t seed, std::map<std::string, uint64_t>& counts)
    : space_(std::move(space)), random_(seed ^ 0x61646d), counts_(counts) {}

std::shared_ptr<RegionCall> RegionAdministrator::call(Region& region, const std::string& path,
                                                      const google::protobuf::MessageLite& request) {
  return region.call(random_.below(Region::kVoters), path, request.SerializeAsString(), true);
}

std::string RegionAdministrator::step(Instant now, Region& region, bool has_faults) {
  if (!random_.chance(1, kStepsPerAdministration)) return {};
  if (std::optional<std::string> wrong = region.find_disagreement(random_.below(Region::kStandby + 1))) return *wrong;
  if (has_faults) {
    set_up_namespace(region);
    if (has_access_control_) set_up_access_control(region);
    if (has_spare_) keep_spare_busy(now, region);
    if (has_permits_) reboot_with_permit(region);
  }
  // Nobody takes these tasks, and each is named after its instant.
  const keyspace::KeyspaceView view(region.newest_keyspace());
  coordination::StateCheck check(view);
  check.begin("the schedule");
  check.for_each_key(space_ + "/runs/", [&](ByteView task, const keyspace::KeyValue& key) {
    check.expect(key.version == 1, "it has put {} twice", task);
  });
  return check.first_disagreement().value_or("");
}

// Each of these looks at the state and asks for the next thing that is missing, so no fault can leave it half done.
void RegionAdministrator::set_up_access_control(Region& region) {
  const keyspace::Keyspace& state = region.newest_keyspace();
  if (is_access_controlled(state)) return;
  const std::string name = RegionCall::kUser;
  const auto role = stored_record<access::Role>(state, std::string(access::kRoleRecordPrefix) + name);
  const auto user = stored_record<access::User>(state, std::string(access::kUserRecordPrefix) + name);
  if (role.id == 0) {
    etcdserverpb::AuthRoleAddRequest request;
    request.set_name(name);
    call(region, "/etcdserverpb.Auth/RoleAdd", request);
  } else if (role.permissions.empty()) {
    etcdserverpb::AuthRoleGrantPermissionRequest request;
    request.set_name(name);
    request.mutable_perm()->set_permtype(authpb::Permission::READWRITE);
    request.mutable_perm()->set_key(std::string(1, '\0'));
    request.mutable_perm()->set_range_end(std::string(1, '\0'));
    call(region, "/etcdserverpb.Auth/RoleGrantPermission", request);
  } else if (user.id == 0) {
    etcdserverpb::AuthUserAddRequest request;
    request.set_name(name);
    request.mutable_options()->set_no_password(true);
    call(region, "/etcdserverpb.Auth/UserAdd", request);
  } else if (user.roles.empty()) {
    etcdserverpb::AuthUserGrantRoleRequest request;
    request.set_user(name);
    request.set_role(name);
    call(region, "/etcdserverpb.Auth/UserGrantRole", request);
  } else {
    v1::InitAuth request;
    request.set_password("password");
    call(region, "/conclave.v1.Auth/Init", request);
  }
}

void RegionAdministrator::set_up_namespace(Region& region) {
  const keyspace::Keyspace& state = region.newest_keyspace();
  const keyspace::Namespace* const space = state.namespaces().named(space_);
  if (space == nullptr) {
    v1::CreateNamespace request;
    request.set_name(space_);
    if (has_limits_ || has_schedule_) call(region, "/conclave.v1.Namespaces/Create", request);
  } else if (has_limits_ && space->limit(keyspace::Limit::kWriteRate) == 0) {
    v1::UpdateNamespace request;
    request.set_name(space_);
    request.mutable_limits()->set_written_bytes_per_second(8000 + random_.below(30'000));
    request.mutable_limits()->set_stored_bytes(quota_bytes_);
    call(region, "/conclave.v1.Namespaces/Update", request);
  } else if (has_schedule_ && !space->is_closed && schedule_in(state, space_) == nullptr &&
             is_access_controlled(state) == has_access_control_) {
    v1::CreateSchedule request;
    request.set_name(space_ + "/tick");
    request.mutable_settings()->set_expression("@every 1s");
    request.mutable_settings()->set_queue(space_ + "/runs");
    request.mutable_settings()->set_allow_overlap(true);
    region.call(random_.below(Region::kVoters), "/conclave.v1.Schedules/Create", request.SerializeAsString());
  }
}

void RegionAdministrator::keep_spare_busy(Instant now, Region& region) {
  if (!region.make_standby_a_spare()) {
    v1::ChangeSettingsRequest request;
    request.mutable_settings()->set_replace_after_ms(5000);
    call(region, "/conclave.v1.Cluster/ChangeSettings", request);
  } else if (random_.chance(1, 100)) {
    region.cut_off(0, now + std::chrono::seconds(8));
  }
}

void RegionAdministrator::reboot_with_permit(Region& region) {
  if (!random_.chance(1, 20)) return;
  if (permit_ != nullptr) {
    v1::PermitStopResponse response;
    if (!permit_->responses.empty() && response.ParseFromString(permit_->responses.front()) && response.may_stop()) {
      region.crash(rebooting_server_);
      rebooting_server_ = random_.below(Region::kVoters);
    }
    permit_->cancel();
  }
  v1::PermitStopRequest request;
  request.set_id(Region::member_of(rebooting_server_).value());
  permit_ = call(region, "/conclave.v1.Cluster/PermitStop", request);
}

void RegionAdministrator::count_features(const std::string& what, const keyspace::Keyspace& state) {
  const auto upkeep = stored_record<node::UpkeepRecord>(state, node::kUpkeepRecordKey);
  const keyspace::Namespace* const space = state.namespaces().named(space_);
  if (is_access_controlled(state)) ++counts_[what + " with access control"];
  if (space != nullptr && space->limit(keyspace::Limit::kWriteRate) != 0) ++counts_[what + " with limits"];
  if (schedule_in(state, space_) != nullptr) ++counts_[what + " with a schedule"];
  if (upkeep.swap_count > 0) ++counts_[what + " after a swap"];
  if (!upkeep.permits.empty()) ++counts_[what + " during a permit"];
}

bool RegionAdministrator::is_schedule_stuck(const keyspace::Keyspace& state, Revision revision) const {
  const keyspace::Version* const schedule = schedule_in(state, space_);
  if (schedule == nullptr) return false;
  bool has_fired = false;
  const keyspace::KeyspaceView view(state);
  coordination::StateCheck(view).for_each_key(space_ + "/runs/", [&](ByteView /*task*/, const keyspace::KeyValue& key) {
    has_fired = has_fired || key.mod > revision;
  });
  return !has_fired;
}

}  // namespace conclave::sim
