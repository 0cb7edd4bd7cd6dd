#include "server/build.h"

#include <fmt/format.h>

#include "calendar/zone_files.h"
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

std::string_view build_time_zone_rules() {
  return calendar::zone_files_version();
}

std::string_view quick_build_warning() {
  return CONCLAVE_QUICK != 0
             ? "this is the quick build of ./demo, unoptimised and slow; `make build` makes the real one"
             : "";
}

std::string version_line() {
  return fmt::format("conclave {} with time zone rules {}{}{}", build_description(), build_time_zone_rules(),
                     quick_build_warning().empty() ? "" : "; ", quick_build_warning());
}

}  // namespace conclave::server
