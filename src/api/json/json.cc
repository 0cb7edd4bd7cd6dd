#include "api/json/json.h"

#include <algorithm>
#include <functional>
#include <map>
#include <string>
#include <utility>

#include <fmt/format.h>
#include <google/protobuf/descriptor.h>
#include <google/protobuf/message.h>
#include <google/protobuf/struct.pb.h>
#include <google/protobuf/util/json_util.h>

#include "api/common/limits.h"
#include "api/common/status.h"
#include "api/json/plain_json.h"
#include "base/ascii.h"
#include "base/assert.h"
#include "base/json.h"
#include "base/mark.h"
#include "keyspace/common/errors.h"
#include "net/grpc/grpc_framing.h"
#include "net/http/http1.h"

namespace conclave::api {
namespace {

namespace protobuf = google::protobuf;
using keyspace::GrpcCode;

// Derives one of our routes from the method's name. For example, Locks.ForceRelease becomes "lock/force_release".
std::string native_route_of(const Method& method) {
  constexpr std::string_view kPackage = "/conclave.v1.";
  std::string route;
  for (const char c : method.path.substr(kPackage.size())) {
    const bool is_upper = c >= 'A' && c <= 'Z';
    if (c == '/' && route.ends_with('s')) route.pop_back();
    if (is_upper && !route.empty() && !route.ends_with('/')) route += '_';
    route += in_lower_case(c);
  }
  return route;
}

using Routes = std::map<std::string, const Method*, std::less<>>;

Routes make_routes() {
  Routes routes;
  for (const Method& method : methods()) {
    if (method.is_native() && !method.has(kGrpcOnly)) routes["/v1/" + native_route_of(method)] = &method;
  }
  for (const std::string prefix : {"/v3/", "/v3beta/"}) {
    for (const Method& method : methods()) {
      if (!method.etcd_route.empty()) routes[prefix + std::string(method.etcd_route)] = &method;
    }
    // etcd also serves these under their older names.
    for (const char* const route : {"lease/revoke", "lease/timetolive", "lease/leases"}) {
      routes[prefix + "kv/" + route] = routes.at(prefix + route);
    }
  }
  return routes;
}

constexpr std::string_view kJsonContentType = "application/json";

// Formats a native error's reason as google.rpc.ErrorInfo. etcd's errors have no details.
Json details_of(const net::GrpcStatus& status) {
  Json details = Json::array();
  if (status.reason.empty()) return details;
  details.append(Json::object({{"@type", "type.googleapis.com/google.rpc.ErrorInfo"},
                               {"reason", status.reason},
                               {"domain", net::kErrorDomain}}));
  return details;
}

// The text appears twice, because clients of etcd before 3.6 read "error" and newer ones read "message".
std::string unary_error(const net::GrpcStatus& status) {
  const Json error = Json::object(
      {{"error", status.message}, {"code", status.code}, {"message", status.message}, {"details", details_of(status)}});
  return error.text();
}
std::string stream_error(const net::GrpcStatus& status) {
  const int http = http_status_of(status.code);
  const Json error = Json::object({{"grpc_code", status.code},
                                   {"http_code", http},
                                   {"message", status.message},
                                   {"http_status", net::reason_phrase(http)},
                                   {"code", status.code},
                                   {"details", details_of(status)}});
  return Json::object({{"error", error}}).text() + '\n';
}

std::unique_ptr<protobuf::Message> make_message(const protobuf::Descriptor* type) {
  return std::unique_ptr<protobuf::Message>(protobuf::MessageFactory::generated_factory()->GetPrototype(type)->New());
}

// Returns whether all enum names in `object` are valid for the message type.
bool has_valid_enums(const protobuf::Struct& object, const protobuf::Descriptor& type);

bool has_valid_enums(const protobuf::Value& value, const protobuf::FieldDescriptor& field) {
  if (value.has_list_value()) {
    return std::ranges::all_of(value.list_value().values(),
                               [&field](const protobuf::Value& each) { return has_valid_enums(each, field); });
  }
  if (value.has_struct_value()) {
    return field.message_type() == nullptr || has_valid_enums(value.struct_value(), *field.message_type());
  }
  if (field.enum_type() == nullptr || value.kind_case() != protobuf::Value::kStringValue) return true;
  return field.enum_type()->FindValueByName(value.string_value()) != nullptr;
}

bool has_valid_enums(const protobuf::Struct& object, const protobuf::Descriptor& type) {
  return std::ranges::all_of(object.fields(), [&type](const auto& entry) {
    const protobuf::FieldDescriptor* field = type.FindFieldByName(entry.first);
    if (field == nullptr) field = type.FindFieldByCamelcaseName(entry.first);
    return field == nullptr || has_valid_enums(entry.second, *field);
  });
}

// Like etcd, we ignore unknown fields. In that mode libprotobuf also turns an unknown enum name into the default value,
// so a mistyped compare operator would become EQUAL. Enum names are therefore checked separately.
bool parse_json(std::string_view json, protobuf::Message& message) {
  if (parse_plain_json(json, message)) return true;
  message.Clear();
  const protobuf::StringPiece bytes(json.data(), json.size());
  if (protobuf::util::JsonStringToMessage(bytes, &message).ok()) return true;
  message.Clear();
  protobuf::util::JsonParseOptions lenient;
  lenient.ignore_unknown_fields = true;
  if (!protobuf::util::JsonStringToMessage(bytes, &message, lenient).ok()) return false;
  protobuf::Struct object;
  return protobuf::util::JsonStringToMessage(bytes, &object).ok() && has_valid_enums(object, *message.GetDescriptor());
}

// Removes and returns the first of several concatenated JSON objects. Returns all of `rest` if it is not an object.
std::string_view take_json_object(std::string_view& rest) {
  size_t depth = 0;
  bool in_string = false;
  for (size_t i = 0; i < rest.size(); ++i) {
    const char c = rest[i];
    if (in_string) {
      if (c == '\\') {
        ++i;
      } else if (c == '"') {
        in_string = false;
      }
    } else if (c == '"') {
      in_string = true;
    } else if (c == '{') {
      ++depth;
    } else if (c == '}' && depth > 0) {
      --depth;
      if (depth > 0) continue;
      const std::string_view object = rest.substr(0, i + 1);
      rest.remove_prefix(i + 1);
      return object;
    }
  }
  return std::exchange(rest, {});
}

constexpr std::string_view kJsonBlanks = " \t\r\n";

// Presents an HTTP request to a handler as if it were a gRPC call. When either side ends, it ends the other.
class JsonCall final : public net::HttpHandler, public net::ServerCall, public TimerTarget {
 public:
  JsonCall(Context& context, std::shared_ptr<const HeaderFields> fields, net::HttpResponder& answer,
           const Method& method)
      : context_(context),
        responder_(&answer),
        method_(method),
        descriptor_(*method.descriptor()),
        header_fields_(std::move(fields)) {}
  JsonCall(const JsonCall&) = delete;
  JsonCall& operator=(const JsonCall&) = delete;
  ~JsonCall() override { ASSERT(responder_ == nullptr); }

  void begin(net::Service& service, std::string_view body) {
    if (const std::string_view text = header("grpc-timeout"); !text.empty()) {
      const std::optional<Duration> timeout = net::parse_grpc_timeout(text);
      if (!timeout) return end_with(GrpcCode::kInvalidArgument, "malformed grpc-timeout");
      deadline_ = context_.now() + *timeout;
      context_.timers().set(*this, deadline_);
    }
    std::vector<std::string> messages;
    std::string_view rest = trimmed(body, kJsonBlanks);
    // An empty body means no requests for a streaming method, and a default request otherwise.
    if (rest.empty() && !descriptor_.client_streaming()) messages.emplace_back();
    while (!rest.empty()) {
      const std::string_view json = descriptor_.client_streaming() ? take_json_object(rest) : std::exchange(rest, {});
      const std::unique_ptr<protobuf::Message> message = make_message(descriptor_.input_type());
      if (!parse_json(json, *message)) {
        REACHED(json_refused);
        return end_with(GrpcCode::kInvalidArgument,
                        fmt::format("the body is not a {} in JSON", descriptor_.input_type()->full_name()));
      }
      messages.push_back(message->SerializeAsString());
      rest = trimmed(rest, kJsonBlanks);
    }
    handler_ = service.open(*this);
    if (handler_ == nullptr && !finished_) return end_with(GrpcCode::kUnimplemented, "unknown method");
    for (const std::string& message : messages) {
      if (!finished_) handler_->on_message(message);
    }
    if (!finished_) handler_->on_half_close();
  }
  [[nodiscard]] bool is_answered() const { return responder_ == nullptr; }

  // ---- net::HttpHandler ----
  void on_cancel() override {
    responder_ = nullptr;
    context_.timers().stop(*this);
    if (!std::exchange(finished_, true) && handler_) handler_->on_cancel();
  }
  void on_drained() override {
    if (!finished_) handler_->on_drained();
  }

  // ---- net::ServerCall ----
  [[nodiscard]] std::string_view path() const override { return method_.path; }
  // HTTP clients send gRPC metadata as Grpc-Metadata-* headers. They may also send the token as Authorization.
  [[nodiscard]] std::string_view header(std::string_view name) const override {
    constexpr std::string_view kPrefix = "grpc-metadata-";
    for (const auto& [field, value] : *header_fields_) {
      // Ignore Grpc-Metadata-Origin, because a web page could set it to hide its real Origin header.
      if (name != "origin" && field.starts_with(kPrefix) && std::string_view(field).substr(kPrefix.size()) == name) {
        return value;
      }
      if (field == name && (name == "authorization" || name == "grpc-timeout" || name == "origin")) return value;
    }
    return {};
  }
  [[nodiscard]] Instant deadline() const override { return deadline_; }
  [[nodiscard]] net::AnswerShare* answer_share() const override { return responder_->answer_share(); }
  [[nodiscard]] size_t message_bytes_max() const override { return kJsonResponseBytesMax; }
  // Base64 adds a third.
  [[nodiscard]] size_t bytes_to_collect(size_t message_bytes) const override {
    return message_bytes <= kJsonResponseBytesMax ? message_bytes + message_bytes / 3 : 0;
  }
  [[nodiscard]] size_t queued_bytes() const override { return responder_->queued_bytes(); }
  [[nodiscard]] std::string client() const override { return responder_->client(); }
  [[nodiscard]] net::ClientIdentity identity() const override { return responder_->identity(); }
  void send(std::string message) override {
    if (!failure_.ok()) return;
    if (!descriptor_.server_streaming()) {
      message_ = std::move(message);
      return;
    }
    std::string json;
    if (!to_json(message, json)) {
      // The handler is on the call stack, so a timer ends the call afterwards.
      context_.timers().set(*this, context_.now());
      return;
    }
    if (!std::exchange(response_started_, true)) responder_->begin(stream_head(kJsonContentType));
    responder_->send("{\"result\":" + json + "}\n");
  }
  void begin_message(size_t bytes) override {
    ServerCall::begin_message(bytes);
    if (bytes <= kJsonResponseBytesMax) return;
    failure_ = too_large_status();
    context_.timers().set(*this, context_.now());
    context_.request_turn();
  }
  [[nodiscard]] bool has_room() override { return failure_.ok(); }
  void finish(const net::GrpcStatus& status) override {
    finished_ = true;
    context_.timers().stop(*this);
    std::string json;
    if (!status.ok()) {
      finish_with(status);
    } else if (!failure_.ok() || (!descriptor_.server_streaming() && !to_json(std::exchange(message_, {}), json))) {
      finish_with(failure_);
    } else if (!descriptor_.server_streaming()) {
      std::exchange(responder_, nullptr)
          ->answer({.content_type = std::string(kJsonContentType), .body = std::move(json)});
    } else {
      if (!response_started_) responder_->begin(stream_head(kJsonContentType));
      std::exchange(responder_, nullptr)->finish();
    }
  }

  // ---- TimerTarget ----
  void on_timer(Instant) override {
    finished_ = true;
    handler_->on_cancel();
    finish_with(!failure_.ok() ? failure_
                               : net::GrpcStatus{.code = static_cast<uint32_t>(GrpcCode::kDeadlineExceeded),
                                                 .message = "context deadline exceeded"});
  }

 private:
  [[nodiscard]] net::GrpcStatus too_large_status() const {
    // Other errors tell the client that nothing was done.
    if (descriptor_.full_name() == "etcdserverpb.KV.Txn" || descriptor_.full_name() == "etcdserverpb.KV.DeleteRange") {
      return applied_status("the answer is too large for JSON");
    }
    return {.code = static_cast<uint32_t>(GrpcCode::kResourceExhausted),
            .message = "the answer is too large for JSON: ask with a limit, or over gRPC"};
  }

  [[nodiscard]] static net::GrpcStatus applied_status(std::string_view why) {
    return {.code = static_cast<uint32_t>(GrpcCode::kOutOfRange),
            .message = fmt::format("{}: the request took effect, but {}",
                                   keyspace::error_text(keyspace::ErrorId::kAppliedButResponseTooLarge), why)};
  }

  // Returns false if the message cannot be converted, and sets `failure_`.
  bool to_json(const std::string& bytes, std::string& json) {
    if (bytes.size() > kJsonResponseBytesMax) {
      REACHED(json_answer_too_large);
      failure_ = too_large_status();
      return false;
    }
    const std::unique_ptr<protobuf::Message> message = make_message(descriptor_.output_type());
    const bool is_parsed = message->ParseFromString(bytes);
    if (is_parsed && append_plain_json(*message, json)) return true;
    json.clear();
    protobuf::util::JsonPrintOptions options;
    options.preserve_proto_field_names = true;
    if (is_parsed && protobuf::util::MessageToJsonString(*message, &json, options).ok()) return true;
    failure_ = status_of(GrpcCode::kInternal, "the request was carried out, but its answer cannot be written as JSON");
    return false;
  }

  void end_with(GrpcCode code, std::string_view text) {
    finished_ = true;
    context_.timers().stop(*this);
    finish_with({.code = static_cast<uint32_t>(code), .message = std::string(text)});
  }

  void finish_with(const net::GrpcStatus& status) {
    net::HttpResponder& answer = *std::exchange(responder_, nullptr);
    if (response_started_) {
      answer.send(stream_error(status));
      answer.finish();
    } else {
      net::HttpResponse response = json_error(status);
      if (descriptor_.server_streaming()) response.body = stream_error(status);
      answer.answer(response);
    }
  }

  Context& context_;
  net::HttpResponder* responder_;  // null once the response is complete
  const Method& method_;
  const protobuf::MethodDescriptor& descriptor_;
  const std::shared_ptr<const HeaderFields> header_fields_;
  std::unique_ptr<net::CallHandler> handler_;
  std::string message_;  // the response of a unary call
  Instant deadline_ = kNever;
  bool response_started_ = false;
  bool finished_ = false;
  net::GrpcStatus failure_;  // why a response could not be converted; the call then ends after this turn
};

}  // namespace

const Method* json_method_of(std::string_view target) {
  static const auto* const kRoutes = new Routes(make_routes());
  const auto found = kRoutes->find(target.substr(0, target.find('?')));
  return found == kRoutes->end() ? nullptr : found->second;
}

bool refuse_unless_post(const net::HttpRequest& request, net::HttpResponder& answer) {
  if (request.method == "POST") return false;
  answer.answer(
      {.status = 405,
       .content_type = std::string(kJsonContentType),
       .body = unary_error({.code = static_cast<uint32_t>(GrpcCode::kUnimplemented), .message = "Method Not Allowed"}),
       .allow = "POST"});
  return true;
}

std::unique_ptr<net::HttpHandler> make_json_call(Context& context, net::Service& service,
                                                 std::shared_ptr<const HeaderFields> fields, std::string_view body,
                                                 net::HttpResponder& answer, const Method& method) {
  auto call = std::make_unique<JsonCall>(context, std::move(fields), answer, method);
  call->begin(service, body);
  return call;
}

net::HttpResponse json_error(const net::GrpcStatus& status) {
  return {.status = http_status_of(status.code),
          .content_type = std::string(kJsonContentType),
          .body = unary_error(status),
          .retry_after = status.retry_after};
}

// Without this field, nginx keeps a stream's messages until its buffer is full.
net::HttpResponse stream_head(std::string_view content_type) {
  return {.content_type = std::string(content_type), .fields = {{"x-accel-buffering", "no"}}};
}

int http_status_of(uint32_t grpc_code) {
  switch (static_cast<GrpcCode>(grpc_code)) {
    case GrpcCode::kOk:
      return 200;
    case GrpcCode::kInvalidArgument:
    case GrpcCode::kFailedPrecondition:
    case GrpcCode::kOutOfRange:
      return 400;
    case GrpcCode::kUnauthenticated:
      return 401;
    case GrpcCode::kPermissionDenied:
      return 403;
    case GrpcCode::kNotFound:
      return 404;
    case GrpcCode::kAlreadyExists:
    case GrpcCode::kAborted:
      return 409;
    case GrpcCode::kResourceExhausted:
      return 429;
    case GrpcCode::kCanceled:
      return 499;
    case GrpcCode::kUnimplemented:
      return 501;
    case GrpcCode::kUnavailable:
      return 503;
    case GrpcCode::kDeadlineExceeded:
      return 504;
    default:
      return 500;
  }
}

}  // namespace conclave::api
