#include "cli/namespace/move_holders.h"

#include <algorithm>
#include <vector>

#include <fmt/format.h>

#include "cli/output/listing_format.h"
#include "text/plural.h"
#include "text/short_duration.h"

namespace conclave::cli {
namespace {

using std::chrono::milliseconds;

constexpr Duration kHoldersPollInterval = milliseconds(250);

// A revocation skips the lock delay, so that is waited out too.
int64_t wait_ms_for(const v1::Holder& holder) {
  return holder.ttl_ms() + holder.lock_delay_ms();
}

std::string count_of(const v1::HolderList& list) {
  return (list.more() ? "more than " : "") + format_count(static_cast<size_t>(list.holders_size()), "holder");
}

}  // namespace

Outcome<v1::HolderList> list_holders(ImportConnection& source, const std::string& prefix) {
  v1::ListHolders request;
  request.set_prefix(prefix);
  return source.call<v1::HolderList>("/conclave.v1.Moves/Holders", request);
}

Outcome<> check_holders(ImportConnection& source, const std::string& prefix, Duration wait_max) {
  ASSIGN_OR_RETURN(const v1::HolderList list, list_holders(source, prefix));
  const auto longest = std::ranges::max_element(list.holders(), {}, wait_ms_for);
  if (longest == list.holders().end() || milliseconds(wait_ms_for(*longest)) <= wait_max) return {};
  return failed(kNegativeResult,
                fmt::format("'{}' is on the lease {:x}, and waiting that out would keep the namespace closed for {}",
                            longest->key(), static_cast<uint64_t>(longest->lease()),
                            format_short_duration(wait_ms_for(*longest))),
                "Keys with a lease do not move. Delete them or stop their client first, or raise --wait-up-to.");
}

Outcome<> end_holders(ImportConnection& source, const std::string& name, const std::string& prefix, Duration grace,
                      MoveMarker& marker) {
  ImportConsole& console = source.console();
  const Instant grace_end = console.now() + grace;
  while (true) {
    ASSIGN_OR_RETURN(const v1::HolderList list, list_holders(source, prefix));
    if (list.holders().empty()) return {};
    if (console.now() < grace_end) {
      console.show_progress(fmt::format("waiting for {} to finish", count_of(list)));
    } else {
      MoveMarker next = marker;
      std::vector<std::string> requests;
      for (const v1::Holder& holder : list.holders()) {
        next.wait_ms = std::max(next.wait_ms, wait_ms_for(holder));
        etcdserverpb::LeaseRevokeRequest request;
        request.set_id(holder.lease());
        requests.push_back(request.SerializeAsString());
      }
      ASSIGN_OR_RETURN(marker, replace_move_marker(source.endpoints(), name, marker, next));
      RETURN_IF_ERROR(source.call_all("/etcdserverpb.Lease/LeaseRevoke", requests, net::grpc_code::kNotFound));
      console.show_progress(fmt::format("ended {}", count_of(list)), {});
    }
    RETURN_IF_ERROR(console.pause(kHoldersPollInterval));
  }
}

Outcome<> wait_out_holders(ImportConsole& console, Instant ended_at, Duration wait) {
  // This clock may run 1 % fast, and a holder's 1 % slow.
  const Duration left = ended_at + wait + wait / 40 - console.now();
  if (left <= Duration::zero()) return {};
  print_progress(fmt::format("waiting {} for disconnected holders to stop",
                             format_short_duration(std::chrono::ceil<std::chrono::seconds>(left) / milliseconds(1))));
  return console.pause(left);
}

}  // namespace conclave::cli
