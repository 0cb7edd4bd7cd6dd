#include "net/tls/renewable_tls.h"

#include <sys/stat.h>

#include <cerrno>
#include <ctime>
#include <system_error>
#include <utility>

#include <fmt/chrono.h>
#include <fmt/format.h>

namespace conclave::net {

Result<std::string> version_of_files(const TlsFiles& files) {
  std::vector<const std::string*> paths = {&files.certificate, &files.key, &files.ca};
  for (const WorkloadCa& each : files.workload_cas) paths.push_back(&each.file);
  std::string version;
  for (const std::string* path : paths) {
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

std::optional<MissedRenewal> missed_renewal_of(const TlsContext& context) {
  const CertificateExpiry& own = context.own_expiry();
  const std::time_t now = std::time(nullptr);
  const bool has_expired = now >= own.ends;
  if (own.ends == 0 || (!has_expired && 10 * (now - own.begins) < 9 * (own.ends - own.begins))) return std::nullopt;
  return MissedRenewal{.text = fmt::format("the client certificate {} {} at {:%FT%TZ} and has not been renewed",
                                           own.file, has_expired ? "expired" : "expires", fmt::gmtime(own.ends)),
                       .has_expired = has_expired};
}

RenewableTls::RenewableTls(TlsFiles files, std::vector<std::string> protocols)
    : files_(std::move(files)), protocols_(std::move(protocols)), version_(version_of_files(files_).value_or("")) {}

Result<std::shared_ptr<RenewableTls>> RenewableTls::load(TlsFiles files, std::vector<std::string> protocols) {
  if (files.key.empty()) files.key = files.certificate;
  std::shared_ptr<RenewableTls> tls(new RenewableTls(std::move(files), std::move(protocols)));
  ASSIGN_OR_RETURN(tls->context_, TlsContext::load(TlsRole::kClient, tls->files_, tls->protocols_));
  return tls;
}

std::shared_ptr<const TlsContext> RenewableTls::last_read() {
  const std::lock_guard lock(mutex_);
  return context_;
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
