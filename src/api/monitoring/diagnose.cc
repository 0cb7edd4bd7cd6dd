#include "api/monitoring/diagnose.h"

#include <algorithm>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "api/call/call.h"
#include "conclave/v1/methods.h"
#include "diagnosis/examination.h"
#include "diagnosis/namespace_problems.h"

namespace conclave::api {
namespace {

using diagnosis::Examination;

constexpr size_t kExaminedNamesMax = 10'000;
// A thousand long waits must not crowd out one dead task.
constexpr int kProblemsOfOneFindingMax = 50;
constexpr int64_t kLongWaitMsMax = int64_t{366} * 24 * 3600 * 1000;

// A unary call that the server makes to itself on behalf of `outer`.
class InnerCall final : public net::ServerCall {
 public:
  InnerCall(const net::ServerCall& outer, std::string_view path, std::function<void()> on_finished)
      : outer_(outer), path_(path), on_finished_(std::move(on_finished)) {}
  InnerCall(const InnerCall&) = delete;
  InnerCall& operator=(const InnerCall&) = delete;
  ~InnerCall() override {
    if (!status_ && handler_) handler_->on_cancel();
  }

  void begin(net::Service& service, ByteView request) {
    handler_ = service.open(*this);
    if (!status_) handler_->on_message(request);
    if (!status_) handler_->on_half_close();
  }
  [[nodiscard]] const net::GrpcStatus& status() const { return *status_; }
  [[nodiscard]] const std::string& response() const { return response_; }

  [[nodiscard]] std::string_view path() const override { return path_; }
  [[nodiscard]] std::string_view header(std::string_view name) const override { return outer_.header(name); }
  [[nodiscard]] Instant deadline() const override { return outer_.deadline(); }
  [[nodiscard]] net::AnswerShare* answer_share() const override { return outer_.answer_share(); }
  [[nodiscard]] size_t queued_bytes() const override { return 0; }
  [[nodiscard]] std::string client() const override { return outer_.client(); }
  [[nodiscard]] net::ClientIdentity identity() const override { return outer_.identity(); }
  void send(std::string message) override { response_ = std::move(message); }
  void finish(const net::GrpcStatus& status) override {
    status_ = status;
    on_finished_();
  }

 private:
  const net::ServerCall& outer_;
  const std::string_view path_;
  const std::function<void()> on_finished_;
  std::unique_ptr<net::CallHandler> handler_;
  std::string response_;
  std::optional<net::GrpcStatus> status_;
};

class DiagnoseCall final : public UnaryCall, public TimerTarget {
 public:
  DiagnoseCall(const ServiceParts& parts, net::ServerCall& wire, const Method& method)
      : UnaryCall(parts.context, wire, method), service_(parts.service) {}

  // Runs when all inner calls have ended. A timer is needed because their handlers are still on the stack when they do.
  void on_timer(Instant) override {
    if (namespaces_call_) check_namespaces();
    for (const auto& [kind, call] : calls_) {
      if (call->status().ok()) {
        examination_->on_answer(kind, call->response());
      } else if (call->status().code != static_cast<uint32_t>(keyspace::GrpcCode::kNotFound)) {
        examination_->on_failure(kind, call->status().message, {});
      }
    }
    calls_.clear();
    start_calls();
    context().request_turn();
  }

 private:
  void on_request(ByteView message) override {
    if (!parse(message, request_)) return;
    if (request_.long_wait_ms() < 0 || request_.long_wait_ms() > kLongWaitMsMax) {
      return finish(status_of(native_error(keyspace::GrpcCode::kInvalidArgument, reason::kInvalidRequest,
                                           "long_wait_ms must be between zero and a year")));
    }
    // Without a quorum the call fails as a whole, instead of reporting each part as not checked.
    read();
  }
  void refused(keyspace::ErrorId error) override { finish(status_of(native_error(error))); }
  void on_state_readable() override {
    const Duration long_wait = std::chrono::milliseconds(request_.long_wait_ms());
    examination_.emplace(
        Examination::Options{.prefix = request_.prefix(),
                             .long_wait = long_wait == Duration::zero() ? diagnosis::kDefaultLongWait : long_wait,
                             .names_max = kExaminedNamesMax});
    namespaces_call_ = start(rpc::namespaces::kList.path, {});
    start_calls();
    context().request_turn();
  }
  void on_closed() override {
    namespaces_call_.reset();
    calls_.clear();
    context().timers().stop(*this);
    UnaryCall::on_closed();
  }

  std::unique_ptr<InnerCall> start(std::string_view path, ByteView request) {
    ++calls_open_;
    auto call = std::make_unique<InnerCall>(wire(), path, [this] {
      if (--calls_open_ == 0) context().timers().set(*this, context().now());
    });
    call->begin(service_, request);
    return call;
  }
  void start_calls() {
    const std::vector<Examination::Call> calls = examination_->next_calls();
    if (calls.empty()) return respond();
    for (const Examination::Call& call : calls) calls_.emplace_back(call.kind, start(call.path(), call.request));
    // A call that ended at once may have set the timer before the later ones began.
    if (calls_open_ > 0) context().timers().stop(*this);
  }

  void check_namespaces() {
    const std::unique_ptr<InnerCall> call = std::move(namespaces_call_);
    v1::NamespaceList list;
    if (!call->status().ok() || !list.ParseFromString(call->response())) {
      problems_.push_back(diagnosis::not_checked("namespaces", call->status().message, {}));
      return;
    }
    const std::string& prefix = request_.prefix();
    std::vector<v1::NamespaceDescription> selected;
    for (v1::NamespaceDescription& space : *list.mutable_namespaces()) {
      const bool contains_prefix = !space.prefix().empty() && prefix.starts_with(space.prefix());
      if (contains_prefix || space.prefix().starts_with(prefix)) selected.push_back(std::move(space));
    }
    problems_ = diagnosis::namespace_problems(selected);
  }

  void respond() {
    const Examination::Report report = examination_->finish();
    v1::Diagnosis response;
    for (const Examination::Part* part : {&report.locks, &report.pools, &report.queues, &report.schedules}) {
      problems_.insert(problems_.end(), part->problems.begin(), part->problems.end());
      if (part->has_more) response.set_more(true);
    }
    std::ranges::stable_partition(
        problems_, [](const diagnosis::Problem& each) { return each.finding().severity() != diagnosis::kNote; });
    std::map<std::string, int> count_of_finding;
    for (const diagnosis::Problem& problem : problems_) {
      if (++count_of_finding[problem.finding().name()] <= kProblemsOfOneFindingMax) {
        *response.add_problems() = problem;
      } else {
        response.set_more(true);
      }
    }
    answer(response.SerializeAsString());
  }

  net::Service& service_;
  v1::DiagnoseRequest request_;
  std::optional<Examination> examination_;
  std::unique_ptr<InnerCall> namespaces_call_;
  std::vector<std::pair<Examination::CallKind, std::unique_ptr<InnerCall>>> calls_;
  size_t calls_open_ = 0;
  diagnosis::Problems problems_;
};

}  // namespace

constinit const Handler kDiagnoseHandler = [](const ServiceParts& parts, net::ServerCall& wire,
                                              const Method& method) -> std::unique_ptr<net::CallHandler> {
  return std::make_unique<DiagnoseCall>(parts, wire, method);
};

}  // namespace conclave::api
