#include "server/build.h"

#include <fmt/format.h>

#include "server/commit.h"

namespace conclave::server {

std::string_view build_version() {
  return CONCLAVE_VERSION;
}

std::string_view build_commit() {
  return CONCLAVE_COMMIT;
}

std::string build_description() {
  return build_commit().empty() ? std::string(build_version())
                                : fmt::format("{} ({})", build_version(), build_commit());
}

}  // namespace conclave::server
