// The client port of one test server, without sockets: the real protocols and budget, and clients that may not read.
#pragma once

#include <algorithm>
#include <list>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "api/testing/cluster.h"
#include "net/http/origin_guard.h"
#include "net/http2/frame_allocator.h"
#include "net/http2/upload_queue.h"
#include "net/protocol.h"
#include "net/testing/http2_frames.h"

namespace conclave::api::testing {

class Port {
 public:
  class Connection final : public net::ProtocolHost {
   public:
    Connection(Port& port, bool is_http2, std::string token) : token_(std::move(token)) {
      const net::ProtocolContext context{port.loop_, port.service_, port.guard_, port.buffered_, port.uploads_};
      protocol_ =
          is_http2 ? make_http2_protocol(*this, context, {}, port.frames_) : make_http1_protocol(*this, context);
      if (!is_http2) return;
      // All windows are wide open, so only reading limits the answers.
      protocol_->on_bytes(std::string(net::kPreface) + frame(net::kSettings, 0, 0, {"\0\4\x7f\xff\xff\xff", 6}) +
                          frame(net::kWindowUpdate, 0, 0, net::be32(0x7fff0000)));
    }
    Connection(const Connection&) = delete;
    Connection& operator=(const Connection&) = delete;
    ~Connection() override { close(); }
    void request_flush() override {}
    void close() override {
      if (!std::exchange(is_closed, true)) protocol_->end();
    }

    // A message must fit into a stream's first window.
    void call(std::string_view path, std::string_view message, bool is_last = true) {
      open_stream(net::request_headers(path) + net::hpack({{"token", token_}}), net::message(message), is_last);
    }
    // Announces a large message, and sends only its beginning.
    void begin_upload(std::string_view path, size_t bytes) {
      open_stream(net::request_headers(path) + net::hpack({{"token", token_}}),
                  net::message(std::string(bytes, 'x')).substr(0, 100), false);
    }
    void send_on_last_call(std::string_view message) { send_data(net::message(message), false); }
    void post_over_http2(std::string_view route, std::string_view body) {
      open_stream(net::hpack({{":method", "POST"},
                              {":scheme", "http"},
                              {":path", route},
                              {":authority", "here"},
                              {"authorization", token_}}),
                  body);
    }
    void post(std::string_view route, const std::string& body) {
      protocol_->on_bytes(
          fmt::format("POST {} HTTP/1.1\r\nHost: here\r\nAuthorization: {}\r\nContent-Length: {}\r\n\r\n", route,
                      token_, body.size()) +
          body);
    }

    bool reads = true;
    bool keeps_text = false;
    bool is_closed = false;
    size_t received_bytes = 0;
    std::string text;  // what it has received, if it keeps that

   private:
    friend class Port;
    void open_stream(const std::string& headers, std::string_view body, bool is_last = true) {
      stream_ += stream_ == 0 ? 1 : 2;
      protocol_->on_bytes(frame(net::kHeaders, net::kEndHeaders, stream_, headers));
      send_data(body, is_last);
    }
    void send_data(std::string_view body, bool is_last) {
      constexpr size_t kFrameBytes = 16'000;
      for (size_t at = 0; at < body.size(); at += kFrameBytes) {
        const uint8_t flags = is_last && at + kFrameBytes >= body.size() ? net::kEndStream : 0;
        protocol_->on_bytes(frame(net::kData, flags, stream_, body.substr(at, kFrameBytes)));
      }
    }
    bool read() {
      if (is_closed) protocol_.reset();
      if (is_closed || !reads) return false;
      std::string piece;
      protocol_->produce_output(piece, size_t{1} << 20);
      received_bytes += piece.size();
      if (keeps_text) text += piece;
      return !piece.empty();
    }

    std::string token_;
    std::unique_ptr<net::Protocol> protocol_;
    uint32_t stream_ = 0;
  };

  Port(Cluster& cluster, uint64_t server) : cluster_(cluster), service_(cluster.service(server)) {
    answers().set_limit(service_.answer_room());
  }

  Connection& connect_http1(const std::string& token) { return connections_.emplace_back(*this, false, token); }
  Connection& connect_http2(const std::string& token) { return connections_.emplace_back(*this, true, token); }
  [[nodiscard]] net::AnswerBudget& answers() { return buffered_.answers; }

  // Runs the server and its clients until all are idle, without advancing the clock.
  template <class AfterTurn>
  void settle(AfterTurn after_turn) {
    for (bool has_worked = true; has_worked;) {
      const size_t requests = buffered_.requests;
      loop_.post([this] { loop_.stop(); });
      loop_.run();
      has_worked = cluster_.run_one_round() || buffered_.requests != requests ||
                   service_.next_deadline() <= cluster_.clock.instant;
      uploads_.admit();
      after_turn();
      for (Connection& connection : connections_) has_worked |= connection.read();
      has_worked |= answers().wake();
    }
  }
  void settle() {
    settle([] {});
  }

 private:
  Cluster& cluster_;
  Service& service_;
  net::Loop loop_{cluster_.clock};
  const net::OriginGuard guard_{std::vector<std::string>()};
  net::BufferedBytes buffered_;
  net::UploadQueue uploads_{loop_, service_};
  net::FrameAllocator frames_{16};
  std::list<Connection> connections_;
};

}  // namespace conclave::api::testing
