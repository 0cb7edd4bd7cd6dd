// Implements Join, Update and Leave (conclave/v1/group.proto).
#pragma once

#include "layers/operation.h"
#include "layers/session_members.h"

namespace conclave::layers {

inline constexpr size_t kMemberBytesMax = 128;
inline constexpr size_t kMemberValueBytesMax = size_t{4} << 10;

// The base of the operations that name a group and one of its members.
class MemberOperation : public Operation {
 public:
  MemberOperation(SessionsWorld& world, SessionMembers& members) : world_(world), members_(members) {}
  [[nodiscard]] std::string_view fault_of(const v1::SessionRequest& request) const override;
  [[nodiscard]] std::vector<std::string> names_of(const v1::SessionRequest& request) const override;
  // Reports NOT_MEMBER.
  [[nodiscard]] Outcome on_guard_failed(const Asking& asking, uint64_t guard) override;

 protected:
  [[nodiscard]] static std::string key_of(const v1::SessionRequest& request);
  [[nodiscard]] SessionsWorld& world() { return world_; }
  [[nodiscard]] SessionMembers& members() { return members_; }

 private:
  SessionsWorld& world_;
  SessionMembers& members_;
};

// Attaches the member's key to the session's lease, replacing any earlier member of that name. With `if_free`, it waits
// until the name is free instead.
class JoinOperation final : public MemberOperation {
 public:
  using MemberOperation::MemberOperation;
  [[nodiscard]] bool looks(const v1::SessionRequest&) const override { return true; }
  [[nodiscard]] Plan plan(const Asking& asking) override;
  [[nodiscard]] Outcome on_applied(const Asking& asking, bool repeated) override;
  [[nodiscard]] Outcome on_guard_failed(const Asking& asking, uint64_t guard) override;
};

class UpdateMemberOperation final : public MemberOperation {
 public:
  using MemberOperation::MemberOperation;
  [[nodiscard]] Plan plan(const Asking& asking) override;
  [[nodiscard]] Outcome on_applied(const Asking& asking, bool repeated) override;
};

class LeaveOperation final : public MemberOperation {
 public:
  using MemberOperation::MemberOperation;
  [[nodiscard]] Plan plan(const Asking& asking) override;
  [[nodiscard]] Outcome on_applied(const Asking& asking, bool repeated) override;
};

}  // namespace conclave::layers
