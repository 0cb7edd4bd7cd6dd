// The calls of `conclave kv restore`. Each can safely be sent twice, so they are retried through short outages.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/calls/endpoints.h"
#include "etcd/rpc.pb.h"

namespace conclave::cli {

class RestoreCalls {
 public:
  // The servers' limit on a request.
  static constexpr size_t kRequestBytesMax = size_t{3} << 19;
  // A transaction holds at most this many keys, and is not extended beyond this size.
  static constexpr int kKeysPerTxn = 100;
  static constexpr size_t kBytesPerTxn = size_t{256} << 10;
  // This many transactions are sent together.
  static constexpr size_t kTxnsAtOnce = 32;

  explicit RestoreCalls(Endpoints endpoints) : endpoints_(std::move(endpoints)) {}

  // Until this is called, an outage fails a call at once, so that a wrong address does not keep the user waiting.
  void begin_writing() { is_writing_ = true; }

  // Makes the calls concurrently, and retries those that meet an outage. The answers may be refusals.
  [[nodiscard]] Outcome<std::vector<Answer>> try_all(std::string_view path, const std::vector<std::string>& requests);
  template <class Request, class Response>
  [[nodiscard]] Outcome<Answer> try_call(rpc::Method<Request, Response> method, const Request& request = Request()) {
    ASSIGN_OR_RETURN(std::vector<Answer> answers, try_all(method.path, {request.SerializeAsString()}));
    return std::move(answers.front());
  }
  template <class Response>
  [[nodiscard]] Outcome<Response> parse(const Answer& answer) {
    if (!answer.status.ok()) return std::unexpected(endpoints_.failure_of(answer));
    Response response;
    if (response.ParseFromString(answer.message)) return response;
    return std::unexpected(endpoints_.unparsable_response_failure(answer.endpoint));
  }
  template <class Request, class Response>
  [[nodiscard]] Outcome<Response> call(rpc::Method<Request, Response> method, const Request& request) {
    ASSIGN_OR_RETURN(const Answer answer, try_call(method, request));
    return parse<Response>(answer);
  }

  // Revision zero is the newest. A key that does not exist is returned with all its revisions zero.
  [[nodiscard]] Outcome<Answer> try_get(const std::string& key, int64_t revision = 0);
  [[nodiscard]] Outcome<mvccpb::KeyValue> key_in(const Answer& answer);
  [[nodiscard]] Outcome<mvccpb::KeyValue> get(const std::string& key);
  // Visits the keys in their order. Each page is read at the newest revision, which cannot be compacted.
  [[nodiscard]] Outcome<> for_each_key(const std::string& prefix,
                                       const std::function<void(const mvccpb::KeyValue&)>& visit);

  // Prints at most one line every few seconds.
  void show_progress(const std::string& text);
  [[nodiscard]] Endpoints& endpoints() { return endpoints_; }

 private:
  Endpoints endpoints_;
  bool is_writing_ = false;
  Instant progress_shown_at_ = endpoints_.clock().now();
};

[[nodiscard]] bool is_passing_failure(const Answer& answer);
// A mod revision of zero requires that the key does not exist.
void require_mod_revision(etcdserverpb::TxnRequest& txn, const std::string& key, int64_t mod_revision);
void require_value(etcdserverpb::TxnRequest& txn, const std::string& key, const std::string& value);
void add_put_to(etcdserverpb::TxnRequest& txn, const std::string& key, const std::string& value);

}  // namespace conclave::cli
