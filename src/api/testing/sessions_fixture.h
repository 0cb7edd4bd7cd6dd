// The fixture that the tests of the session API share.
#pragma once

#include "api/testing/sessions.h"

#include <algorithm>

#include "api/common/limits.h"
#include "etcd/election.pb.h"

namespace conclave::api {

using namespace std::chrono_literals;
using testing::Cluster;
using testing::FakeCall;
using testing::secret_of;
using testing::SessionStream;
using testing::UnaryClient;

// Returns the call's code and reason without the message, for example "9 TAKEN_OVER".
inline std::string code_and_reason(const FakeCall& call) {
  const std::string outcome = call.outcome();
  if (call.status && !call.ok()) {
    EXPECT_TRUE(outcome.starts_with(std::to_string(call.status->code) + " " + call.status->reason + ": ")) << outcome;
    EXPECT_FALSE(call.status->reason.empty()) << outcome;
  }
  return outcome.substr(0, outcome.find(':'));
}

inline std::string metrics_of(Service& service) {
  std::string text;
  service.on_http({.method = "GET", .target = "/metrics"},
                  [&text](const net::HttpResponse& response) { text = response.body; });
  return text;
}

class SessionsTest : public ::testing::Test {
 protected:
  SessionsTest() { cluster_.elect(); }
  bool exists(const std::string& key) { return cluster_.get(key).count() == 1; }
  void break_now(const std::string& name, int64_t token) {
    v1::ForceReleaseLock request;
    request.set_name(name);
    request.set_token(token);
    request.set_now(true);
    EXPECT_EQ(cluster_.call("/conclave.v1.Locks/ForceRelease", request)->outcome(), "OK");
  }
  std::string metrics() { return metrics_of(cluster_.service()); }
  bool expect_metric(const std::string& line) {
    const std::string text = metrics();
    const bool found = text.find("\nconclave_" + line + "\n") != std::string::npos;
    EXPECT_TRUE(found) << line << "\n" << text.substr(std::min(text.size(), text.find("conclave_session")), 2000);
    return found;
  }
  Cluster cluster_;
};

}  // namespace conclave::api
