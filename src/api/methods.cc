#include "api/methods.h"

#include <algorithm>
#include <string>
#include <unordered_map>

#include <google/protobuf/descriptor.h>

namespace conclave::api {
namespace {

struct MethodInfo {
  std::string_view path;
  ServedBy served_by;
  Access access;
};
constexpr MethodInfo kMethodTable[] = {
#define X(identifier, path, served_by, access) {path, ServedBy::served_by, Access::access},
    CONCLAVE_API_METHODS(X)
#undef X
};

}  // namespace

std::optional<Method> method_of(std::string_view path) {
  static const auto* const kMethods = [] {
    auto* methods = new std::unordered_map<std::string_view, Method>();
    for (size_t i = 0; i < kMethodCount; ++i) methods->emplace(kMethodTable[i].path, static_cast<Method>(i));
    return methods;
  }();
  const auto found = kMethods->find(path);
  if (found == kMethods->end()) return std::nullopt;
  return found->second;
}

std::string_view path_of(Method method) {
  return kMethodTable[static_cast<size_t>(method)].path;
}

// The path "/etcdserverpb.KV/Range" corresponds to the descriptor name "etcdserverpb.KV.Range".
const google::protobuf::MethodDescriptor* descriptor_of(Method method) {
  std::string name(path_of(method).substr(1));
  std::ranges::replace(name, '/', '.');
  return google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(name);
}

Access access_of(Method method) {
  return kMethodTable[static_cast<size_t>(method)].access;
}

bool is_native(Method method) {
  return path_of(method).starts_with("/conclave.v1.");
}

ServedBy served_by(Method method) {
  return kMethodTable[static_cast<size_t>(method)].served_by;
}

}  // namespace conclave::api
