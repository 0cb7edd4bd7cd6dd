#include "api/common/cluster_status.h"

#include <google/protobuf/util/json_util.h>

namespace conclave::api {
namespace {

class EarlyStatusCall final : public net::CallHandler {
 public:
  EarlyStatusCall(net::ServerCall& wire, const StatusProvider& ask)
      : wire_(std::make_shared<net::ServerCall*>(&wire)), status_provider_(ask) {}
  ~EarlyStatusCall() override { *wire_ = nullptr; }

  // The request has no fields.
  void on_message(ByteView) override {}
  void on_half_close() override {
    status_provider_([wire = wire_](const v1::StatusResponse& status) {
      net::ServerCall* const call = std::exchange(*wire, nullptr);
      if (call == nullptr) return;
      call->send(status.SerializeAsString());
      call->finish({});
    });
  }
  void on_cancel() override { *wire_ = nullptr; }

 private:
  std::shared_ptr<net::ServerCall*> wire_;  // points to null once the call has ended
  const StatusProvider& status_provider_;
};

}  // namespace

std::unique_ptr<net::CallHandler> make_cluster_status_call(net::ServerCall& wire, const StatusProvider& ask) {
  return std::make_unique<EarlyStatusCall>(wire, ask);
}

std::string json_of(const google::protobuf::Message& message) {
  google::protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  std::string json;
  (void)google::protobuf::util::MessageToJsonString(message, &json, options);
  return json;
}

}  // namespace conclave::api
