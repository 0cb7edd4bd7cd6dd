// Test clients for sessions: one uses unary calls, and the other uses the bidirectional stream.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include <gtest/gtest.h>

#include "api/testing/cluster.h"
#include "conclave/v1/election.pb.h"
#include "conclave/v1/lock.pb.h"
#include "conclave/v1/session.pb.h"

namespace conclave::api::testing {

inline std::string secret_of(int64_t session) {
  return "the secret of " + std::to_string(1'000'000 + session);
}

// A client that uses unary calls. It keeps the session's id, secret and sequence number.
class UnaryClient {
 public:
  UnaryClient(Cluster& cluster, int64_t session, uint64_t at = 1)
      : cluster_(cluster), session_(session), server_id_(at) {}

  std::string open(int64_t ttl_ms = 10'000, const std::string& description = "") {
    v1::OpenSession request;
    request.set_session(session_);
    request.set_secret(secret_of(session_));
    request.set_ttl_ms(ttl_ms);
    request.set_description(description);
    return cluster_.call("/conclave.v1.Sessions/Open", request, server_id_)->outcome();
  }
  v1::SessionIdentity identity() const {
    v1::SessionIdentity identity;
    identity.set_session(session_);
    identity.set_secret(secret_of(session_));
    identity.set_incarnation(1);
    return identity;
  }
  // Sends the request with the session's next sequence number.
  template <class Request>
  std::unique_ptr<FakeCall> send_operation(const std::string& method, Request request) {
    *request.mutable_identity() = identity();
    request.mutable_identity()->set_sequence(++sequence_);
    return cluster_.call("/conclave.v1." + method, request, server_id_);
  }
  std::unique_ptr<FakeCall> acquire(const std::vector<std::string>& names, bool try_once = false,
                                    uint64_t up_to_ms = 0) {
    v1::AcquireRequest request;
    for (const std::string& name : names) request.mutable_acquire()->add_names(name);
    if (try_once) request.mutable_acquire()->set_try_(true);
    if (up_to_ms > 0) request.mutable_acquire()->set_up_to_ms(up_to_ms);
    return send_operation("Locks/Acquire", request);
  }
  // Acquires a free lock and returns its token. The test fails if the lock is not granted immediately.
  int64_t hold(const std::string& name) {
    const auto done = acquire({name});
    EXPECT_EQ(done->outcome(), "OK");
    const auto held = done->answer<v1::LocksHeld>();
    return held.claims_size() == 1 ? held.claims(0).token() : 0;
  }
  std::unique_ptr<FakeCall> release(const std::string& name, int64_t token) {
    v1::ReleaseRequest request;
    request.mutable_release()->set_name(name);
    request.mutable_release()->set_token(token);
    return send_operation("Locks/Release", request);
  }
  std::unique_ptr<FakeCall> campaign(const std::string& name, const std::string& value, int32_t priority = 0) {
    v1::CampaignRequest request;
    request.mutable_campaign()->set_name(name);
    request.mutable_campaign()->set_value(value);
    request.mutable_campaign()->set_priority(priority);
    return send_operation("Elections/Campaign", request);
  }
  void set_sequence(uint64_t sequence) { sequence_ = sequence; }

 private:
  Cluster& cluster_;
  int64_t session_;
  uint64_t server_id_;
  uint64_t sequence_ = 0;
};

// The client side of a session stream.
class SessionStream {
 public:
  explicit SessionStream(Cluster& cluster, uint64_t at = 1)
      : cluster_(cluster), call_(cluster.open("/conclave.v1.Sessions/Session", at)) {}

  void send_request(const v1::SessionRequest& request) { call_->send_request(request); }
  static v1::SessionRequest open_request(int64_t session, int64_t ttl_ms = 10'000) {
    v1::SessionRequest request;
    request.set_session(session);
    request.mutable_open()->set_secret(secret_of(session));
    request.mutable_open()->set_ttl_ms(ttl_ms);
    return request;
  }
  static v1::SessionRequest attach_request(int64_t session, uint64_t incarnation) {
    v1::SessionRequest request;
    request.set_session(session);
    request.mutable_attach()->set_secret(secret_of(session));
    request.mutable_attach()->set_incarnation(incarnation);
    return request;
  }
  static v1::SessionRequest acquire_request(int64_t session, uint64_t sequence, const std::string& name) {
    v1::SessionRequest request;
    request.set_session(session);
    request.set_sequence(sequence);
    request.mutable_acquire()->add_names(name);
    return request;
  }
  // Returns the responses received since the last call.
  std::vector<v1::SessionResponse> take_responses() {
    cluster_.settle();
    std::vector<v1::SessionResponse> out;
    for (; responses_read_ < call_->sent.size(); ++responses_read_)
      out.push_back(call_->answer<v1::SessionResponse>(responses_read_));
    return out;
  }
  // Returns the next response. The test fails unless exactly one has arrived.
  v1::SessionResponse answer() {
    const std::vector<v1::SessionResponse> all = take_responses();
    EXPECT_EQ(all.size(), 1U);
    return all.empty() ? v1::SessionResponse() : all.front();
  }
  v1::SessionResponse ask(const v1::SessionRequest& request) {
    send_request(request);
    return answer();
  }
  [[nodiscard]] FakeCall& call() { return *call_; }

 private:
  Cluster& cluster_;
  std::unique_ptr<FakeCall> call_;
  size_t responses_read_ = 0;
};

}  // namespace conclave::api::testing
