// Serves /health, /livez, /readyz, /version and /metrics. The JSON API is in json.h.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "api/call/context.h"
#include "api/monitoring/claim_census.h"
#include "api/native/sessions_host.h"
#include "api/timeline/timeline.h"
#include "net/server.h"

namespace conclave::api {

class Http {
 public:
  Http(Context& context, const SessionsHost& sessions, const Timeline& timeline);
  Http(const Http&) = delete;
  Http& operator=(const Http&) = delete;
  ~Http();

  void serve(const net::HttpRequest& request, std::function<void(net::HttpResponse)> answer);

 private:
  class Probe;
  // `failure` is empty if the server is healthy. A probe that is refused because too many are pending says nothing
  // about the server's health, and has a time to retry after.
  using ProbeDone = std::function<void(std::string_view failure, Duration retry_after)>;
  void probe_health(ProbeDone done);

  Context& context_;
  const SessionsHost& sessions_;
  const Timeline& timeline_;
  ClaimCensus census_{context_};
  std::map<uint64_t, std::unique_ptr<Probe>> probes_;
  uint64_t last_id_ = 0;
};

}  // namespace conclave::api
