#include "api/namespaces/namespace_calls.h"

#include <algorithm>
#include <cctype>
#include <string>

#include <fmt/format.h>

#include "api/auth/rules_change_call.h"
#include "api/gate/reserved.h"
#include "api/namespaces/description.h"
#include "api/native/session_stream_calls.h"
#include "base/key_layout.h"
#include "coordination/common/namespace_room.h"
#include "coordination/move/old_marker.h"

namespace conclave::api {
namespace {

using keyspace::ErrorId;
using keyspace::GrpcCode;
using keyspace::Limit;
using keyspace::MoveState;
using keyspace::Namespace;

constexpr size_t kNamespacesMax = 5000;
constexpr size_t kNamespaceNameBytesMax = 63;
constexpr size_t kPrefixBytesMax = 256;
// Far more than any machine has, and far from overflowing a sum.
constexpr uint64_t kLimitMax = uint64_t{1} << 50;

// These return what is wrong, or an empty string.
std::string_view fault_of_name(std::string_view name) {
  const auto is_alphanumeric = [](char c) { return std::isalnum(static_cast<unsigned char>(c)) != 0; };
  const auto is_allowed = [&](char c) { return is_alphanumeric(c) || c == '-' || c == '_' || c == '.'; };
  if (name.empty() || name.size() > kNamespaceNameBytesMax || !is_alphanumeric(name.front()) ||
      !std::ranges::all_of(name, is_allowed)) {
    return R"(a namespace's name has 1 to 63 letters, digits, "-", "_" and ".", and begins with a letter or digit)";
  }
  // A namespace comes with a role of its name, which would replace the built-in one.
  if (name == keyspace::kDefaultNamespaceName || name == access::kRoot || name == access::kMonitor ||
      name == access::kBackup)
    return "the names default, root, monitor and backup are reserved";
  return {};
}

std::string_view fault_of_prefix(ByteView prefix) {
  if (prefix.size() > kPrefixBytesMax) return "a prefix has at most 256 bytes";
  if (prefix.ends_with('\xff') || prefix.contains('\0')) return "a prefix has no zero byte, and does not end with 0xff";
  if (prefix.starts_with(kReservedKeyPrefix) || kReservedKeyPrefix.starts_with(prefix))
    return "a prefix must not overlap /.conclave/, which holds the keys of all pools and queues";
  return {};
}

std::string_view fault_of_limits(const keyspace::NamespaceRecord& record) {
  if (std::max(record.limit(Limit::kPools), record.limit(Limit::kQueues)) > coordination::kPoolsOrQueuesMax)
    return "a namespace has at most 1,000 pools and 1,000 queues";
  return std::ranges::max(record.limits) > kLimitMax ? "a limit is at most 2^50; zero means none" : "";
}

v1::Error no_such_namespace(std::string_view name) {
  return native_error(
      GrpcCode::kNotFound, reason::kNoSuchNamespace,
      fault_of_name(name).empty() ? fmt::format("there is no namespace {}", name) : "there is no such namespace");
}

template <class Request>
class NamespaceChangeCall : public RulesChangeCall {
 public:
  using RulesChangeCall::RulesChangeCall;

 protected:
  [[nodiscard]] const Request& request() const { return request_; }
  [[nodiscard]] const Namespace* existing() { return context().keyspace().namespaces().named(request_.name()); }
  void fail_with(const v1::Error& error) { finish(status_with_retry_delay(context(), error)); }
  void fail_as_invalid(std::string_view why) { fail_with(native_error(coordination::invalid_request(why))); }
  void fail_for_move(const Namespace& space) {
    const uint64_t other = space.move.other_cluster().id;
    const std::string text =
        space.move.state == MoveState::kMoved
            ? fmt::format("has moved to the cluster {:x}, and two clusters must not grant the same locks: move it back",
                          other)
            : fmt::format(
                  "has an unfinished move {} the cluster {:x}: run `conclave namespace move` again, or abort it",
                  space.move.state < MoveState::kArriving ? "to" : "from", other);
    fail_with(native_error(GrpcCode::kFailedPrecondition, reason::kMoveConflict,
                           fmt::format("the namespace {} {}", space.name, text)));
  }
  // Ends the call if there is no such namespace.
  [[nodiscard]] const Namespace* find() {
    const Namespace* const space = existing();
    if (request_.name() == keyspace::kDefaultNamespaceName) {
      fail_as_invalid("the namespace default holds what belongs to no other, and cannot be changed");
    } else if (space == nullptr) {
      fail_with(no_such_namespace(request_.name()));
    }
    return space;
  }
  void succeed() override { answer(describe_namespace(context(), existing()).SerializeAsString()); }

 private:
  void on_request(ByteView message) final {
    if (parse(message, request_)) read();
  }
  void refused(ErrorId error) final {
    fail_with(error == ErrorId::kTimeout ? native_error(coordination::kUnknownOutcome) : native_error(error));
  }

  Request request_;
};

class CreateNamespaceCall final : public NamespaceChangeCall<v1::CreateNamespace> {
 public:
  using NamespaceChangeCall::NamespaceChangeCall;

 private:
  void plan(access::Change& change) override {
    const std::string& name = request().name();
    if (const std::string_view why = fault_of_name(name); !why.empty())
      return fail_with(native_error(GrpcCode::kInvalidArgument, reason::kInvalidName, why));
    keyspace::NamespaceRecord record{.prefix = request().prefix().empty() ? name + '/' : request().prefix(),
                                     .is_closed = request().closed()};
    merge_limits(request().limits(), record);
    for (const std::string_view why : {fault_of_prefix(record.prefix), fault_of_limits(record)}) {
      if (!why.empty()) return fail_as_invalid(why);
    }
    const keyspace::Namespaces& namespaces = context().keyspace().namespaces();
    if (existing() != nullptr) {
      fail_with(native_error(GrpcCode::kAlreadyExists, reason::kNamespaceExists,
                             fmt::format("the namespace {} exists already", name)));
    } else if (const Namespace* const other = namespaces.overlapping(record.prefix)) {
      fail_with(native_error(GrpcCode::kFailedPrecondition, reason::kPrefixOverlaps,
                             fmt::format("the prefix overlaps that of the namespace {}; a prefix NAME/ also takes "
                                         "NAME.dead/, NAME.once/ and NAME.workers/",
                                         other->name)));
    } else if (namespaces.all().size() >= kNamespacesMax) {
      fail_with(native_error(GrpcCode::kFailedPrecondition, reason::kTooManyNamespaces,
                             "a cluster has at most 5,000 namespaces"));
    } else if (const ErrorId error = change.add_namespace(name, record); error != ErrorId::kNone) {
      fail_with(native_error(error));
    }
  }
};

class UpdateNamespaceCall final : public NamespaceChangeCall<v1::UpdateNamespace> {
 public:
  using NamespaceChangeCall::NamespaceChangeCall;

 private:
  void plan(access::Change& change) override {
    const Namespace* const space = find();
    if (space == nullptr) return;
    keyspace::NamespaceRecord record = static_cast<const keyspace::NamespaceRecord&>(*space);
    merge_limits(request().limits(), record);
    if (request().has_closed()) {
      const bool changes_move = !request().closed() || space->move.is_draining();
      if (space->move.blocks_writes() && changes_move) return fail_for_move(*space);
      if (space->is_closed && !request().closed() && has_moved_by_old_marker(space->name)) {
        return fail_with(native_error(GrpcCode::kFailedPrecondition, reason::kMoveConflict,
                                      fmt::format("the namespace {} has moved to another cluster", space->name)));
      }
      record.is_closed = request().closed();
    }
    if (const std::string_view why = fault_of_limits(record); !why.empty()) return fail_as_invalid(why);
    change.update_namespace(*space, record);
  }
  [[nodiscard]] bool has_moved_by_old_marker(const std::string& name) {
    const keyspace::Version* const marker =
        context().keyspace().store().live_version(coordination::old_marker_key(name));
    return marker != nullptr && marker->value().starts_with(coordination::kOldMarkerOfMoved);
  }
};

class DeleteNamespaceCall final : public NamespaceChangeCall<v1::DeleteNamespace> {
 public:
  using NamespaceChangeCall::NamespaceChangeCall;

 private:
  void plan(access::Change& change) override {
    const Namespace* const space = find();
    if (space == nullptr) return;
    // A neighbour that took over this prefix as a side prefix would delete keys that its move has not copied.
    const auto overlaps = [space](const std::string& side) {
      return side.starts_with(space->prefix) || space->prefix.starts_with(side);
    };
    for (const auto& [name, each] : context().keyspace().namespaces().all()) {
      if (!each.move.is_unfinished()) continue;
      if (&each == space || std::ranges::any_of(keyspace::side_prefixes_of(each.prefix), overlaps))
        return fail_for_move(each);
    }
    change.delete_namespace(request().name());
  }
  void succeed() override { answer({}); }
};

class ListNamespacesCall final : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 private:
  void on_request(ByteView message) override {
    if (!parse(message, request_)) return;
    request_.serializable() ? read_local() : read();
  }
  void refused(ErrorId error) override { finish(status_with_retry_delay(context(), native_error(error))); }
  void on_state_readable() override {
    const access::Check check = check_caller();
    const auto may_see = [&check](const Namespace* space) {
      if (check.may_monitor()) return true;
      return space != nullptr &&
             (space->id == check.namespace_id() || access::Check(check).require_read_prefix(space->prefix).allows());
    };
    const keyspace::Namespaces& namespaces = context().keyspace().namespaces();
    v1::NamespaceList list;
    const auto add = [&](const Namespace* space) {
      if (may_see(space)) *list.add_namespaces() = describe_namespace(context(), space);
    };
    if (request_.name().empty()) {
      for (const auto& [name, space] : namespaces.all()) add(&space);
      add(nullptr);
    } else if (const Namespace* const space = namespaces.named(request_.name()); !may_see(space)) {
      // A hidden namespace must not be reported as absent.
      return deny(access::Check(check).require_root());
    } else if (space == nullptr && request_.name() != keyspace::kDefaultNamespaceName) {
      return finish(status_of(no_such_namespace(request_.name())));
    } else {
      add(space);
    }
    answer(list.SerializeAsString());
  }

  v1::ListNamespaces request_;
};

}  // namespace

constinit const Handler kCreateNamespaceHandler = make_call<CreateNamespaceCall>;
constinit const Handler kUpdateNamespaceHandler = make_call<UpdateNamespaceCall>;
constinit const Handler kDeleteNamespaceHandler = make_call<DeleteNamespaceCall>;
constinit const Handler kListNamespacesHandler = make_call<ListNamespacesCall>;

}  // namespace conclave::api
