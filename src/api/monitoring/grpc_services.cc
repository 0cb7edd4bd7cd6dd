#include "api/monitoring/grpc_services.h"

#include <set>
#include <utility>

#include <google/protobuf/descriptor.h>
#include <google/protobuf/descriptor.pb.h>

#include "api/call/call.h"
#include "api/call/health_failure.h"
#include "api/call/stream_call.h"
#include "base/assert.h"
#include "conclave/v1/endpoint.pb.h"
#include "etcd/health.pb.h"
#include "grpc/reflection_v1.pb.h"
#include "grpc/reflection_v1alpha.pb.h"

namespace conclave::api {
namespace {

namespace protobuf = google::protobuf;
namespace health = grpc::health::v1;
namespace reflection = grpc::reflection::v1;
using keyspace::ErrorId;
using keyspace::GrpcCode;

constexpr Duration kStartPollInterval = std::chrono::milliseconds(100);
constexpr Duration kHealthPollInterval = std::chrono::seconds(1);

// The other kinds of health check make a read, which waits until the server has caught up. This kind must ask.
bool is_starting(Context& context) {
  return is_starting_voter(context) || context.replica().lag(context.now()) == Duration::max();
}

health::HealthCheckResponse::ServingStatus serving_status_of(Context& context) {
  const bool is_serving = context.role().has_leader() && !is_starting(context) && health_failure(context).empty();
  return is_serving ? health::HealthCheckResponse::SERVING : health::HealthCheckResponse::NOT_SERVING;
}

class HealthCheckCall final : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 protected:
  void on_request(ByteView message) override {
    health::HealthCheckRequest request;
    if (!parse(message, request)) return;
    if (!request.service().empty()) {
      fail(GrpcCode::kNotFound, "unknown service");
      return;
    }
    health::HealthCheckResponse response;
    response.set_status(serving_status_of(context()));
    answer(response.SerializeAsString());
  }
};

// Sends the health status immediately and on every change. An unknown service gets a single SERVICE_UNKNOWN.
class HealthWatchCall final : public StreamCall {
 public:
  HealthWatchCall(Context& context, net::ServerCall& wire, const Method& method)
      : StreamCall(context, wire, method), role_listener_(*this) {}

  void on_admitted(ByteView message) override {
    if (!is_open() || std::exchange(has_request_, true)) return;
    health::HealthCheckRequest request;
    if (!request.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
      fail(ErrorId::kMalformed);
    } else if (!request.service().empty()) {
      send_status(health::HealthCheckResponse::SERVICE_UNKNOWN);
    } else {
      update_status();
      context().role().listeners().add(role_listener_);
    }
  }
  void on_client_half_closed() override {
    if (is_open() && !has_request_) fail(GrpcCode::kUnimplemented, "the call ended without a request");
  }
  void on_refused(node::RequestId, ErrorId) override {}

 protected:
  void on_closed() override {
    context().role().listeners().remove(role_listener_);
    context().timers().stop(role_listener_);
    StreamCall::on_closed();
  }

 private:
  class HealthRoleListener final : public RoleListener, public TimerTarget {
   public:
    explicit HealthRoleListener(HealthWatchCall& call) : call_(call) {}
    void on_role_changed() override { call_.update_status(); }
    void on_timer(Instant) override { call_.update_status(); }

   private:
    HealthWatchCall& call_;
  };

  void update_status() {
    // No role changes when a server has caught up, begins to count, or loses its files.
    const Duration interval = is_starting(context()) ? kStartPollInterval : kHealthPollInterval;
    context().timers().set(role_listener_, context().now() + interval);
    if (const auto status = serving_status_of(context()); status != last_status_) send_status(status);
  }

  void send_status(health::HealthCheckResponse::ServingStatus status) {
    last_status_ = status;
    health::HealthCheckResponse response;
    response.set_status(status);
    send_message(response.SerializeAsString());
  }

  HealthRoleListener role_listener_;
  health::HealthCheckResponse::ServingStatus last_status_ = health::HealthCheckResponse::UNKNOWN;
  bool has_request_ = false;
};

// Serves reflection from the linked descriptors. Versions v1 and v1alpha have the same wire format.
class ReflectionCall final : public StreamCall {
 public:
  using StreamCall::StreamCall;

  void on_admitted(ByteView message) override {
    if (!is_open()) return;
    reflection::ServerReflectionRequest request;
    if (!request.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
      fail(ErrorId::kMalformed);
      return;
    }
    // A response can take 40 KiB, so close the stream if the client sends requests without reading.
    if (wire().queued_bytes() > kStreamBytesQueuedMax || !has_room_for_finished(net::kSmallAnswerBytesMax)) {
      fail(ErrorId::kTooManyRequests);
      return;
    }
    reflection::ServerReflectionResponse response;
    response.set_valid_host(request.host());
    reply(request, response);
    *response.mutable_original_request() = std::move(request);
    send_message(response.SerializeAsString());
  }
  void on_client_half_closed() override {
    if (is_open()) finish({});
  }
  void on_refused(node::RequestId, ErrorId) override {}

 private:
  using Request = reflection::ServerReflectionRequest;
  using Response = reflection::ServerReflectionResponse;

  static void refuse(GrpcCode code, std::string_view text, Response& response) {
    response.mutable_error_response()->set_error_code(static_cast<int32_t>(code));
    response.mutable_error_response()->set_error_message(std::string(text));
  }

  // Adds the file's descriptor, followed by those of its transitive imports.
  static void add_file(const protobuf::FileDescriptor* file, std::set<const protobuf::FileDescriptor*>& seen,
                       Response& response) {
    if (!seen.insert(file).second) return;
    protobuf::FileDescriptorProto proto;
    file->CopyTo(&proto);
    response.mutable_file_descriptor_response()->add_file_descriptor_proto(proto.SerializeAsString());
    for (int i = 0; i < file->dependency_count(); ++i) add_file(file->dependency(i), seen, response);
  }
  static void reply_file(const protobuf::FileDescriptor* file, Response& response) {
    if (file == nullptr) return refuse(GrpcCode::kNotFound, "not known here", response);
    std::set<const protobuf::FileDescriptor*> seen;
    add_file(file, seen, response);
  }

  static void reply(const Request& request, Response& response) {
    const protobuf::DescriptorPool& pool = *protobuf::DescriptorPool::generated_pool();
    switch (request.message_request_case()) {
      case Request::kFileByFilename:
        return reply_file(pool.FindFileByName(request.file_by_filename()), response);
      case Request::kFileContainingSymbol:
        return reply_file(pool.FindFileContainingSymbol(request.file_containing_symbol()), response);
      case Request::kFileContainingExtension:
        return refuse(GrpcCode::kNotFound, "there are no extensions", response);
      case Request::kAllExtensionNumbersOfType:
        if (pool.FindMessageTypeByName(request.all_extension_numbers_of_type()) == nullptr) {
          return refuse(GrpcCode::kNotFound, "not known here", response);
        }
        response.mutable_all_extension_numbers_response()->set_base_type_name(request.all_extension_numbers_of_type());
        return;
      case Request::kListServices: {
        // The server answers this service without the API.
        std::set<std::string_view> names = {v1::IdentifyRequest::descriptor()->file()->service(0)->full_name()};
        for (const Method& served : methods()) {
          const std::string_view path = served.path.substr(1);
          names.insert(path.substr(0, path.find('/')));
        }
        for (const std::string_view name : names) {
          response.mutable_list_services_response()->add_service()->set_name(std::string(name));
        }
        return;
      }
      case Request::MESSAGE_REQUEST_NOT_SET:
        return refuse(GrpcCode::kUnimplemented, "unknown kind of reflection request", response);
    }
  }
};

}  // namespace

constinit const Handler kHealthCheckHandler = make_call<HealthCheckCall>;
constinit const Handler kHealthWatchHandler = make_call<HealthWatchCall>;
constinit const Handler kReflectionHandler = [](const ServiceParts& parts, net::ServerCall& wire,
                                                const Method& method) -> std::unique_ptr<net::CallHandler> {
  // Referring to the descriptor forces the linker to include it.
  (void)grpc::reflection::v1alpha::ErrorResponse::descriptor();
  return std::make_unique<ReflectionCall>(parts.context, wire, method);
};

}  // namespace conclave::api
