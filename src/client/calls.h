// Calls: unary calls to whichever server answers, without a thread that waits. A call goes to the server that answered
// last, and to the next one where that cannot have done anything, or where doing it twice does no harm. On the loop's
// thread. For the library's callers, and for the commands.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_set>
#include <vector>

#include "base/time.h"
#include "client/refusals.h"
#include "conclave/error.h"
#include "net/client.h"
#include "net/endpoint.h"
#include "net/loop.h"

namespace conclave::client {

// How the message of a server begins that was asked to begin a cluster and misses others, which are missed wherever one
// asks.
inline constexpr std::string_view kOthersMissing = "no answer from ";

// The stable word that a message of conclave.v1 begins with, or the code's number.
[[nodiscard]] std::string reason_of(const net::GrpcStatus& status);

class Calls {
 public:
  enum class Repeat : uint8_t {
    kHarmless,  // a read
    kChange     // asked again only where it is known that nothing was done
  };
  using Done = std::move_only_function<void(std::expected<std::string, Error>)>;
  // As the last server that was asked has answered.
  struct Answer {
    net::GrpcStatus status;
    std::string message;
    size_t endpoint = 0;
    bool may_have_happened = false;  // not OK, and yet it may have been done
  };
  using Answered = std::move_only_function<void(Answer)>;

  Calls(net::Loop& loop, std::vector<net::Endpoint> endpoints);
  Calls(const Calls&) = delete;
  Calls& operator=(const Calls&) = delete;
  ~Calls();

  // `done` once, at the latest after `timeout`.
  void call(std::string_view path, std::string request, Repeat repeat, Duration timeout, Done done);
  // The same for people, who want to know at once that no server is there.
  void ask_now(std::string_view path, std::string request, Repeat repeat, Duration timeout, Answered answered);
  // Of one server, for what is asked of it alone.
  [[nodiscard]] net::Channel& channel(size_t endpoint) { return *channels_[endpoint]; }
  [[nodiscard]] size_t endpoints() const { return endpoints_.size(); }
  // That answered last.
  [[nodiscard]] size_t preferred() const { return preferred_; }
  // What is under way ends, its outcome unknown.
  void shut();

  // ---- Access control. Calls log in by themselves; the owners of streams use these. ----
  [[nodiscard]] bool can_log_in() const { return credentials_ != nullptr; }
  [[nodiscard]] bool needs_login() const { return can_log_in() && token_.empty() && !is_access_control_off_; }
  // Asks `endpoint` first. The answer is also OK if access control is off; there is no token then.
  void log_in(size_t endpoint, Duration timeout, Answered answered);
  [[nodiscard]] const std::string& token() const { return token_; }
  // Whether a login could help a call that was sent with `token` and ended with `status`.
  [[nodiscard]] bool may_login_help(const net::GrpcStatus& status, const std::string& token) const;
  // Keeps a token that is newer than the refused one.
  void forget_token(const std::string& refused);
  // Sends this `authorization` header with every call instead of logging in.
  void authorize_with(const std::string& header);

 private:
  struct Call;
  void begin(std::string_view path, std::string request, Repeat repeat, Duration timeout, bool waits, size_t endpoint,
             Answered answered);
  void set_token(std::string token);
  void log_in_for(const std::shared_ptr<Call>& call);
  void attempt(const std::shared_ptr<Call>& call);
  void ask(const std::shared_ptr<Call>& call);
  void on_answer(const std::shared_ptr<Call>& call, const net::GrpcStatus& status, std::string_view response);
  void try_next(const std::shared_ptr<Call>& call);
  void finish(const std::shared_ptr<Call>& call, Answer answer);

  net::Loop& loop_;
  const std::vector<net::Endpoint> endpoints_;
  std::vector<std::unique_ptr<net::Channel>> channels_;
  std::shared_ptr<const net::Credentials> credentials_;
  std::string token_;
  bool is_access_control_off_ = false;  // according to the last login
  size_t preferred_ = 0;
  bool is_shut_ = false;
  std::unordered_set<std::shared_ptr<Call>> calls_;
};

}  // namespace conclave::client
