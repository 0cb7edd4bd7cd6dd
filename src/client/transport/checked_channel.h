// CheckedChannel is a channel to a learned address. By now, that address may belong to somebody else. So each new
// connection must first answer Endpoint.Identify, which is asked without credentials, with the name of the expected
// cluster. Until then, calls wait, and if it does not, they fail without having been sent.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "base/cluster_name.h"
#include "net/client.h"
#include "net/endpoint.h"
#include "net/loop/loop.h"

namespace conclave::client {

class CheckedChannel final : public net::Channel {
 public:
  using Done = std::move_only_function<void(const net::GrpcStatus&, ByteView response)>;

  CheckedChannel(net::Loop& loop, const net::Endpoint& endpoint) : loop_(loop), inner_(endpoint.make_channel(loop)) {}

  // Asks the server now, even if the connection has been checked.
  void check(Duration timeout, std::move_only_function<void(const net::GrpcStatus&)> done);
  // This is what the server said at the last check.
  [[nodiscard]] bool has_leader() const { return has_leader_; }

  void call(std::string_view path, std::string_view request, Duration timeout, Done done) override;
  void get(std::string_view path, Duration timeout, Done done) override;
  [[nodiscard]] std::unique_ptr<net::ClientCall> open(std::string_view path, net::ClientCallEvents events) override;
  void set_metadata(std::string name, std::string value) override;
  // Sets the expected cluster too.
  void set_cluster(std::string name) override;
  [[nodiscard]] bool is_connected() const override { return is_checked_ && inner_->is_connected(); }
  [[nodiscard]] Instant advanced_at() const override { return inner_->advanced_at(); }

 private:
  // Calls `send` with the time that is left after the check.
  void after_check(Duration timeout, Done done, std::move_only_function<void(Duration left, Done done)> send);
  [[nodiscard]] net::GrpcStatus judge(ByteView answer);

  net::Loop& loop_;
  const std::unique_ptr<net::Channel> inner_;
  std::string metadata_name_;
  std::string metadata_value_;
  std::optional<ClusterName> cluster_;
  bool is_checked_ = false;  // the current connection of `inner_`
  bool has_leader_ = false;
};

}  // namespace conclave::client
