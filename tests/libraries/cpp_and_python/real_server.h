// A real server within a test's process.
#pragma once

#include <memory>
#include <stdexcept>
#include <string>
#include <thread>

#include <gtest/gtest.h>

#include "env/testing/temporary_directory.h"
#include "server/server.h"

namespace conclave::client {

// Runs a server on loopback, with its own directory and thread. Given a join list, it stays uninitialized.
class RealServer {
 public:
  explicit RealServer(const std::string& join = {}) {
    server::configure_log(server::LogFormat::kText, server::LogLevel::kError);
    auto started = server::Server::start({.name = "n1",
                                          .data = directory_.path() + "/data",
                                          .client_listen = {.port = 0},
                                          .peer_listen = server::Address{.port = 0},
                                          .join = join,
                                          .segment_bytes = wal::kSegmentBytesSmall});
    if (!started) throw std::runtime_error(started.error().message);
    server_ = std::move(*started);
    endpoint_ = "127.0.0.1:" + std::to_string(server_->info().client.port);
    thread_ = std::thread([this]() noexcept { server_->run(); });
  }
  RealServer(const RealServer&) = delete;
  RealServer& operator=(const RealServer&) = delete;
  ~RealServer() {
    server_->stop();
    thread_.join();
    server_.reset();
  }
  [[nodiscard]] const std::string& endpoint() const { return endpoint_; }

 private:
  env::TemporaryDirectory directory_;
  std::string endpoint_;
  std::unique_ptr<server::Server> server_;
  std::thread thread_;
};

}  // namespace conclave::client
