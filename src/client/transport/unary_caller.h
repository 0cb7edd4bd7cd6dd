// UnaryCaller makes asynchronous unary calls with failover, for the library and the command line. A call goes to the
// server that responded last. It is retried on the next server if it is idempotent or is known to have had no effect.
// The class is used on the loop's thread.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_set>
#include <vector>

#include "base/time.h"
#include "client/core/refusals.h"
#include "client/transport/cluster_choice.h"
#include "client/transport/history_check.h"
#include "client/transport/inquiry.h"
#include "client/transport/password_file.h"
#include "client/transport/renewal_warning.h"
#include "client/transport/server_list.h"
#include "conclave/error.h"
#include "net/client.h"
#include "net/endpoint.h"
#include "net/loop/loop.h"

namespace conclave::client {

// Explains a timeout of a call that had to have its password checked.
inline constexpr std::string_view kLoginDelayHint = "after wrong passwords, a login is delayed by up to 30 s";

class AddressLearner;

class UnaryCaller {
 public:
  enum class RetryPolicy : uint8_t {
    kIdempotent,       // may always be retried, and its failure leaves nothing in doubt
    kIdempotentWrite,  // may always be retried, but an unanswered attempt may have been applied
    kNonIdempotent     // retried only if it is known to have had no effect
  };
  using Done = std::move_only_function<void(std::expected<std::string, Error>)>;
  // The response or the error that ended a call.
  struct Answer {
    net::GrpcStatus status;
    std::string message;
    size_t endpoint = 0;
    bool may_have_applied = false;  // The call failed, but may still have been applied.
    bool was_arriving = false;      // The time was up while the server was still sending.
  };
  using AnswerCallback = std::move_only_function<void(Answer)>;

  UnaryCaller(net::Loop& loop, std::vector<net::Endpoint> endpoints);
  UnaryCaller(const UnaryCaller&) = delete;
  UnaryCaller& operator=(const UnaryCaller&) = delete;
  ~UnaryCaller();

  // Calls `done` once, at the latest after `timeout`. The calls that share a `history` are answered by one cluster, or
  // fail with PLACE_UNKNOWN.
  void call(std::string_view path, std::string request, RetryPolicy retry_policy, Duration timeout, Done done,
            std::shared_ptr<ClusterPin> history = nullptr);
  // Like call(), but fails immediately if no server is reachable. This suits interactive commands.
  void call_fail_fast(std::string_view path, std::string request, RetryPolicy retry_policy, Duration timeout,
                      AnswerCallback on_result, std::shared_ptr<ClusterPin> history = nullptr);
  // Returns the channel to one specific server.
  [[nodiscard]] net::Channel& channel(size_t endpoint) { return servers_.channel(endpoint); }
  [[nodiscard]] ServerList& servers() { return servers_; }
  // From now on, the client learns the addresses of the cluster's members.
  void follow_cluster();
  // A caller of channel() must report the result of each call with one of these. `was_connected` says whether the
  // connection had worked before the failure.
  void on_success(size_t endpoint);
  void on_failure(size_t endpoint, const net::GrpcStatus& status, bool was_connected);
  // Returns the endpoint to try after a failure: one that the inquiry has found with a leader, or else the next.
  [[nodiscard]] size_t successor_of(size_t failed);
  // Returns the endpoint that responded last.
  [[nodiscard]] size_t preferred_endpoint() const { return servers_.start_at(preferred_endpoint_); }
  // Unary calls consult it automatically. Whoever uses channel() must do so too.
  [[nodiscard]] ClusterChoice& cluster_choice() { return cluster_choice_; }
  [[nodiscard]] Inquiry& inquiry() { return inquiry_; }
  [[nodiscard]] HistoryCheck& history_check() { return history_check_; }
  // Fails all pending calls with an unknown outcome.
  void shut_down();

  // ---- Logging in. Unary calls do this automatically; streams use these functions. ----
  [[nodiscard]] bool can_log_in() const { return credentials_ != nullptr && !sends_password_; }
  [[nodiscard]] bool needs_login() const { return can_log_in() && token_.empty() && !is_access_control_off_; }
  // Logs in, trying `endpoint` first. If access control is off, this succeeds without a token.
  void log_in(size_t endpoint, Duration timeout, AnswerCallback on_result);
  [[nodiscard]] const std::string& token() const { return token_; }
  // Whether a login could help a call that was sent with `token` and ended with `status`.
  [[nodiscard]] bool may_login_help(const net::GrpcStatus& status, const std::string& token) const;
  // Discards the refused token, unless it has already been replaced.
  void forget_token(const std::string& refused);
  [[nodiscard]] bool was_password_refused() const { return was_password_refused_; }  // by the last login
  // Sends the password with every call instead of logging in.
  void send_password();
  // A caller of channel() passes the password that it has sent to the next two functions.
  [[nodiscard]] const std::string& password() const { return password_; }
  void on_password_accepted(const std::string& used);
  // Returns whether a call that has ended with `status` is to be repeated with another password. That is the same one
  // with the line end that it has lost, or the next one of the password file.
  [[nodiscard]] bool tries_other_password(const net::GrpcStatus& status, const std::string& used);
  [[nodiscard]] bool has_password_file() const { return password_file_ != nullptr; }
  // Reads the password file, if there is one. Returns false while the client waits for it to change.
  [[nodiscard]] bool refresh_password();
  [[nodiscard]] bool waits_for_password_file() const { return has_password_file() && password_.empty(); }
  // Like refresh_password() for a client that sends its password, but keeps one that has not been refused.
  [[nodiscard]] bool may_send() { return !sends_password_ || !password_.empty() || refresh_password(); }
  // The temporary error of a call that ends during that wait.
  [[nodiscard]] net::GrpcStatus password_wait_status() const;

 private:
  struct Call;
  void start_call(std::string_view path, std::string request, RetryPolicy retry_policy, Duration timeout,
                  bool waits_for_server, size_t endpoint, AnswerCallback on_result,
                  std::shared_ptr<ClusterPin> history = nullptr);
  void set_password(std::string chosen);
  [[nodiscard]] bool is_password_refusal(const net::GrpcStatus& status) const;
  void set_token(std::string token);
  void on_cluster_chosen();
  void choose_cluster_for(const std::shared_ptr<Call>& call);
  void log_in_for(const std::shared_ptr<Call>& call);
  void attempt(const std::shared_ptr<Call>& call);
  void send_request(const std::shared_ptr<Call>& call);
  // Returns the callback for a request to the call's endpoint, which is dropped if the call leaves that endpoint first.
  template <class Callback>
  [[nodiscard]] auto unless_left(const std::shared_ptr<Call>& call, Callback callback);
  [[nodiscard]] net::Channel& channel_of(const Call& call);
  void send_within_history(const std::shared_ptr<Call>& call, Duration timeout);
  [[nodiscard]] bool is_attempt_over(const std::shared_ptr<Call>& call);
  void leave_silent_servers();
  void on_answer(const std::shared_ptr<Call>& call, const net::GrpcStatus& status, std::string_view response);
  void try_next_endpoint(const std::shared_ptr<Call>& call, const net::GrpcStatus& error);
  void finish(const std::shared_ptr<Call>& call, Answer answer);

  net::Loop& loop_;
  ServerList servers_;
  std::unique_ptr<AddressLearner> learner_;  // null unless the client follows the cluster
  ClusterChoice cluster_choice_;
  Inquiry inquiry_{loop_, servers_, cluster_choice_};
  HistoryCheck history_check_{servers_};
  net::TimerId silence_timer_ = 0;
  std::shared_ptr<const net::Credentials> credentials_;
  std::unique_ptr<PasswordFile> password_file_;
  RefusalWarning refusal_warning_;
  std::unique_ptr<RenewalWarning> renewal_warning_;  // null without TLS
  bool has_password_worked_ = false;
  std::string password_;  // empty while the client waits for its password file
  std::string token_;
  bool is_trying_password_file_ = false;
  bool sends_password_ = false;
  bool was_password_refused_ = false;
  bool is_access_control_off_ = false;  // according to the last login
  size_t preferred_endpoint_ = 0;
  bool is_shut_down_ = false;
  std::unordered_set<std::shared_ptr<Call>> pending_calls_;
};

}  // namespace conclave::client
