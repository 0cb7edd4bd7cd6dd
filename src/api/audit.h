// The audit trail: which calls are recorded, and what is said about them. Refusals come at a client's pace, so their
// rate is limited; the metrics count all of them.
#pragma once

#include <cstdint>
#include <string>

#include "api/methods.h"
#include "api/options.h"
#include "base/bytes.h"
#include "base/time.h"

namespace conclave::api {

// Whether the call changes access, members or settings, copies all data, or ends what belongs to somebody else.
[[nodiscard]] bool is_audited(Method method);
// The request of such a call in one line, without its passwords.
[[nodiscard]] std::string describe_request(Method method, ByteView request);

class Audit {
 public:
  explicit Audit(const AccessOptions& options) : options_(options) {}
  void record(const AuditEvent& event) const;
  void record_refusal(Instant now, const AuditEvent& event);

 private:
  const AccessOptions& options_;
  Instant window_end_{};
  uint32_t refusals_ = 0;  // in this window
};

}  // namespace conclave::api
