#include "net/tls/renewable_tls.h"

#include <sys/stat.h>

#include <cerrno>
#include <system_error>
#include <utility>

#include <fmt/format.h>

namespace conclave::net {

Result<std::string> version_of_files(const TlsFiles& files) {
  std::string version;
  for (const std::string* path : {&files.certificate, &files.key, &files.ca, &files.workload_ca}) {
    if (path->empty()) continue;
    struct stat found{};
    if (::stat(path->c_str(), &found) != 0) {
      return fail(ErrorCode::kInvalidArgument, "{}: {}", *path, std::generic_category().message(errno));
    }
    if (!S_ISREG(found.st_mode)) return fail(ErrorCode::kInvalidArgument, "{}: it is not a regular file", *path);
    version += fmt::format("{} {} {} {}.{};", found.st_dev, found.st_ino, found.st_size, found.st_ctim.tv_sec,
                           found.st_ctim.tv_nsec);
  }
  return version;
}

RenewableTls::RenewableTls(TlsFiles files, std::vector<std::string> protocols)
    : files_(std::move(files)), protocols_(std::move(protocols)), version_(version_of_files(files_).value_or("")) {}

Result<std::shared_ptr<RenewableTls>> RenewableTls::load(TlsFiles files, std::vector<std::string> protocols) {
  if (files.key.empty()) files.key = files.certificate;
  std::shared_ptr<RenewableTls> tls(new RenewableTls(std::move(files), std::move(protocols)));
  ASSIGN_OR_RETURN(tls->context_, TlsContext::load(TlsRole::kClient, tls->files_, tls->protocols_));
  return tls;
}

std::shared_ptr<const TlsContext> RenewableTls::current() {
  const std::lock_guard lock(mutex_);
  // The version is read first, so that a change during the load is seen next time.
  std::string version = version_of_files(files_).value_or("");
  if (version.empty() || version == version_) return context_;
  if (auto loaded = TlsContext::load(TlsRole::kClient, files_, protocols_)) {
    context_ = std::move(*loaded);
    version_ = std::move(version);
  }
  return context_;
}

}  // namespace conclave::net
