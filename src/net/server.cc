// Manages the server's connections: protocol detection, output, backpressure and closing. The protocols are in
// http2_server.cc and http1_server.cc.
#include "net/server.h"

#include <algorithm>
#include <array>
#include <list>
#include <optional>
#include <utility>
#include <vector>

#include "base/assert.h"
#include "base/mark.h"
#include "net/http/http1.h"
#include "net/http/origin_guard.h"
#include "net/http2/frame_allocator.h"
#include "net/http2/upload_queue.h"
#include "net/protocol.h"
#include "net/tcp/tcp.h"
#include "net/tls/tls_socket.h"

namespace conclave::net {
namespace {

constexpr std::string_view kHttp2Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
// The limits for one write and for one turn, so that a fast reader cannot starve other connections.
constexpr size_t kOutputBatchBytes = size_t{256} << 10;
constexpr size_t kFlushBytesMax = size_t{1} << 20;
// The server stops reading from a connection whose socket is full and has this much output queued.
constexpr size_t kUnsentBytesMax = size_t{8} << 20;
// Limits the output that waits in the kernel, because a small response cannot overtake it.
constexpr uint32_t kKernelUnsentBytesMax = uint32_t{256} << 10;
// A closing connection is still read for this long. Closing it at once would send a reset and lose the last response.
constexpr Duration kLingerTimeout = std::chrono::seconds(1);

constexpr std::string_view kTlsRequiredMessage = "this port speaks TLS only: use https\n";
// The parts of the HTTP/2 response to a plaintext client: empty SETTINGS, and GOAWAY with INADEQUATE_SECURITY (12).
constexpr std::string_view kHttp2Settings("\0\0\0\4\0\0\0\0\0", 9);
constexpr std::string_view kHttp2GoawayHead("\7\0\0\0\0\0", 6);  // type, flags, stream
constexpr std::string_view kHttp2GoawayBody("\0\0\0\0\0\0\0\14", 8);

// Responds in the client's own protocol, so that the client can show the error text.
std::string plaintext_error_response(ByteView first_bytes) {
  std::string answer;
  if (first_bytes.starts_with(kHttp2Preface.substr(0, 4))) {
    answer.append(kHttp2Settings);
    const size_t size = kHttp2GoawayBody.size() + kTlsRequiredMessage.size();
    answer.append({'\0', '\0', static_cast<char>(size)});
    answer.append(kHttp2GoawayHead).append(kHttp2GoawayBody).append(kTlsRequiredMessage);
  } else if (first_bytes.front() >= 'A' && first_bytes.front() <= 'Z') {
    format_http1({.status = 400, .body = std::string(kTlsRequiredMessage)}, false, false, answer);
  }
  return answer;
}

class TcpServer;

class Connection final : public TcpEvents, public ProtocolHost {
 public:
  Connection(TcpServer& server, std::unique_ptr<TcpSocket> socket);
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;
  ~Connection() override;

  void on_connected() override;  // the handshake is done
  void on_bytes(ByteView bytes) override;
  void on_writable() override { request_flush(); }
  void on_closed(CloseReason) override;
  void request_flush() override;
  [[nodiscard]] std::string client() const override { return socket_->remote(); }
  [[nodiscard]] ClientIdentity identity() const override { return identity_; }

  void start() { socket_->read_next(); }
  // Returns true if there is more to send now.
  bool flush();
  void drain();
  void drain_if_used() {
    if (protocol_ && protocol_->activity() != Activity::kNoRequestYet && !draining_) drain();
  }
  void hang_up();
  void arm_timeout();

  // Closes this connection to make room for a new one.
  void evict();
  [[nodiscard]] uint64_t team() const { return protocol_ ? protocol_->team() : 0; }
  [[nodiscard]] Activity activity() const {
    return protocol_ && !lingering_ ? protocol_->activity() : Activity::kNoRequestYet;
  }

  size_t index = 0;  // the position in the server's vector of connections
  // The activity list that holds this connection, and its position there.
  Activity listed_activity = Activity::kNoRequestYet;
  std::list<Connection*>::iterator activity_position;
  bool needs_flush = false;
  // The position in the server's list of unfinished handshakes.
  std::optional<std::list<Connection*>::iterator> handshake_position;

  void close() override;

 private:
  void count_certificate();
  void on_certificate_ended();
  void detect_protocol();
  bool send_output();

  TcpServer& server_;
  std::unique_ptr<TcpSocket> socket_;
  CertificateNames certificate_names_;
  ClientIdentity identity_;             // refers to certificate_names_
  std::unique_ptr<Protocol> protocol_;  // null until the protocol is detected
  std::string first_bytes_;
  std::string unsent_output_;  // output that the kernel has not accepted yet
  Instant idle_deadline_;
  TimerId timer_ = 0;
  Instant timer_at_ = kNever;
  TimerId certificate_timer_ = 0;
  bool has_input_since_flush_ = false;  // Bytes have arrived since the last flush().
  bool is_certificate_counted_ = false;
  bool is_http2_ = false;
  bool lingering_ = false;
  bool closed_ = false;
  bool draining_ = false;
  bool has_certificate_ended_ = false;
};

class TcpServer final : public Server {
 public:
  TcpServer(Loop& loop, Service& service, ServerOptions options)
      : loop_(loop),
        service_(service),
        options_(std::move(options)),
        origin_guard_(options_.browser_hosts),
        frame_allocator_(options_.connections_max) {}
  TcpServer(const TcpServer&) = delete;
  TcpServer& operator=(const TcpServer&) = delete;
  ~TcpServer() override {
    loop_.cancel(stall_timer_);
    listener_.reset();
    connections_.clear();
  }

  Status open() {
    const auto on_accept = [this](std::unique_ptr<TcpSocket> socket) { accept(std::move(socket)); };
    ASSIGN_OR_RETURN(listener_, options_.socket_path.empty()
                                    ? TcpListener::listen(loop_, options_.address, options_.port, on_accept)
                                    : TcpListener::listen_on_unix_socket(loop_, options_.socket_path, on_accept));
    port_ = listener_->port();
    return {};
  }

  [[nodiscard]] uint16_t port() const override { return port_; }
  [[nodiscard]] size_t connections() const override { return connections_.size(); }
  [[nodiscard]] size_t queued_bytes() const override { return buffered_bytes_.answers.unread_bytes(); }
  [[nodiscard]] PortCounts port_counts() const override {
    PortCounts counts = port_counts_;
    counts.failures = closed_listener_failures_ + (listener_ ? listener_->failures() : 0);
    return counts;
  }
  void set_tls(std::shared_ptr<const TlsContext> tls) override {
    ASSERT(options_.tls != nullptr && tls != nullptr);
    options_.tls = std::move(tls);
  }
  [[nodiscard]] TlsCounts tls_counts() const override { return tls_counts_; }

  void flush() override {
    uploads_.admit();
    flush_connections();
    share_out_answer_room();
  }

  void share_out_answer_room() {
    AnswerBudget& answers = buffered_bytes_.answers;
    answers.set_limit(service_.answer_room());
    if (answers.wake()) loop_.post([] {});
    if (stall_timer_ != 0 || !answers.may_be_short()) return;
    stall_timer_ = loop_.call_at(loop_.now() + std::chrono::seconds(1), [this] {
      stall_timer_ = 0;
      const size_t before = connections_.size();
      buffered_bytes_.answers.close_stalled();
      port_counts_.timeouts += before - connections_.size();
    });
  }

  void flush_connections() {
    if (connections_to_flush_.empty() && closed_connections_.empty()) return;
    std::swap(connections_to_flush_, connections_being_flushed_);
    for (Connection* connection : connections_being_flushed_) {
      connection->needs_flush = false;
      if (connection->flush()) connection->request_flush();
    }
    connections_being_flushed_.clear();
    for (const auto& connection : closed_connections_) {
      if (connection->needs_flush) std::erase(connections_to_flush_, connection.get());
    }
    closed_connections_.clear();
    // Some connections still have output, so request another turn.
    if (!connections_to_flush_.empty()) loop_.post([] {});
  }

  void drain() override {
    if (listener_) closed_listener_failures_ = listener_->failures();
    listener_.reset();
    // Iterate backwards, because a connection that has sent nothing yet closes immediately and leaves the list.
    for (size_t i = connections_.size(); i > 0; --i) connections_[i - 1]->drain();
  }

  void ask_clients_to_reconnect() override {
    for (const auto& connection : connections_) connection->drain_if_used();
  }

  void hang_up() override {
    for (const auto& connection : connections_) connection->hang_up();
  }

  Loop& loop() { return loop_; }
  const ServerOptions& options() { return options_; }
  [[nodiscard]] ProtocolContext protocol_context() {
    return {.loop = loop_,
            .service = service_,
            .guard = origin_guard_,
            .buffered_bytes = buffered_bytes_,
            .uploads = uploads_};
  }
  FrameAllocator& frame_allocator() { return frame_allocator_; }
  void report_tls_refusal(std::string_view why, const std::string& from) {
    if (!why.empty() && options_.on_tls_refused) options_.on_tls_refused(why, from);
  }
  void record_handshake(Connection& connection, bool is_done) {
    ++(is_done ? tls_counts_.handshakes : tls_counts_.failures);
    handshakes_.erase(*std::exchange(connection.handshake_position, std::nullopt));
  }
  void count_timeout() { ++port_counts_.timeouts; }
  void count_received(size_t bytes) { port_counts_.bytes_received += bytes; }
  void count_sent(size_t bytes) { port_counts_.bytes_sent += bytes; }
  [[nodiscard]] uint64_t bytes_sent() const { return port_counts_.bytes_sent; }
  std::string& scratch() { return scratch_; }
  // Moves the connection to the back of the list for its activity, where it is evicted last.
  void update_activity(Connection& connection, Activity activity) {
    auto& from = by_activity_[static_cast<size_t>(connection.listed_activity)];
    auto& to = by_activity_[static_cast<size_t>(activity)];
    to.splice(to.end(), from, connection.activity_position);
    connection.listed_activity = activity;
  }
  void schedule_flush(Connection& connection) { connections_to_flush_.push_back(&connection); }
  // The connection is destroyed at the end of flush(), because it may still be on the stack.
  void remove_connection(Connection& connection) {
    by_activity_[static_cast<size_t>(connection.listed_activity)].erase(connection.activity_position);
    const size_t index = connection.index;
    closed_connections_.push_back(std::move(connections_[index]));
    if (index + 1 < connections_.size()) {
      connections_[index] = std::move(connections_.back());
      connections_[index]->index = index;
    }
    connections_.pop_back();
  }

 private:
  // A team that leaks connections must make room itself, even if all of its own are busy.
  [[nodiscard]] Connection* victim_in_largest_team() const {
    // This many may be about to send their first request. More are a flood, for which no team should pay.
    constexpr size_t kNewConnectionsMax = 32;
    const uint64_t team = buffered_bytes_.answers.namespace_with_most_connections();
    if (team == 0 || by_activity_[static_cast<size_t>(Activity::kNoRequestYet)].size() > kNewConnectionsMax)
      return nullptr;
    for (const auto& list : by_activity_) {
      if (const auto found = std::ranges::find(list, team, &Connection::team); found != list.end()) return *found;
    }
    return nullptr;
  }

  // Evicts one connection. Returns false if none may go.
  bool make_room() {
    Connection* victim = victim_in_largest_team();
    for (const Activity silent : {Activity::kNoRequestYet, Activity::kIdle}) {
      const auto& list = by_activity_[static_cast<size_t>(silent)];
      if (victim == nullptr && !list.empty()) victim = list.front();
    }
    if (victim == nullptr) return false;
    REACHED(net_connection_evicted);
    ++port_counts_.evicted;
    victim->evict();
    return true;
  }

  void accept(std::unique_ptr<TcpSocket> socket) {
    if (options_.tls && handshakes_.size() >= options_.handshakes_max) {
      REACHED(net_handshakes_full);
      ++tls_counts_.evictions;
      handshakes_.front()->close();
    }
    if (connections_.size() >= options_.connections_max && !make_room()) {
      // Close the connection instead of leaving it in the backlog, where the client would wait until it times out. This
      // way it tries another server at once.
      REACHED(net_connections_full);
      ++port_counts_.refused;
      return;  // Dropping the socket closes it.
    }
    ++port_counts_.accepted;
    if (options_.tls) socket = accept_tls(std::move(socket), options_.tls, plaintext_error_response);
    connections_.push_back(std::make_unique<Connection>(*this, std::move(socket)));
    connections_.back()->index = connections_.size() - 1;
    auto& greeting = by_activity_[static_cast<size_t>(Activity::kNoRequestYet)];
    connections_.back()->activity_position = greeting.insert(greeting.end(), connections_.back().get());
    if (options_.tls) {
      connections_.back()->handshake_position = handshakes_.insert(handshakes_.end(), connections_.back().get());
    }
    connections_.back()->start();
  }

  Loop& loop_;
  Service& service_;
  ServerOptions options_;  // Only `tls` ever changes.
  const OriginGuard origin_guard_;
  std::unique_ptr<TcpListener> listener_;
  uint16_t port_ = 0;
  BufferedBytes buffered_bytes_;
  TimerId stall_timer_ = 0;
  UploadQueue uploads_{loop_, service_};
  FrameAllocator frame_allocator_;
  std::vector<std::unique_ptr<Connection>> connections_;
  std::vector<std::unique_ptr<Connection>> closed_connections_;
  std::vector<Connection*> connections_to_flush_;
  std::vector<Connection*> connections_being_flushed_;
  std::string scratch_;
  std::list<Connection*> handshakes_;  // the oldest first
  TlsCounts tls_counts_;
  std::array<std::list<Connection*>, kActivityCount>
      by_activity_;  // each list starts with the longest-silent connection
  PortCounts port_counts_;
  uint64_t closed_listener_failures_ = 0;  // the listener's failure count, saved when it is closed
};

Connection::Connection(TcpServer& server, std::unique_ptr<TcpSocket> socket)
    : server_(server),
      socket_(std::move(socket)),
      identity_{.is_local = !server.options().socket_path.empty()},
      idle_deadline_(server.loop().now() + server.options().handshake_timeout) {
  socket_->set_events(*this);
  socket_->set_unsent_max(kKernelUnsentBytesMax);
  arm_timeout();
}

Connection::~Connection() {
  server_.loop().cancel(timer_);
  server_.loop().cancel(certificate_timer_);
  if (protocol_) protocol_->end();
}

void Connection::request_flush() {
  if (needs_flush) return;
  needs_flush = true;
  server_.schedule_flush(*this);
}

void Connection::count_certificate() {
  ClientCertificates* const all = server_.options().client_certificates;
  is_certificate_counted_ = all != nullptr && all->on_shown(server_.loop().now(), socket_->tls()->remote_certificate());
}

void Connection::on_connected() {
  certificate_names_ = socket_->tls()->remote_names();
  const CertificateNames& names = certificate_names_;
  // A workload's certificate is always about to expire, and its agent renews it.
  if (names.kind != CertificateKind::kWorkload) count_certificate();
  server_.record_handshake(*this, true);
  const auto& is_member_name = server_.options().is_member_name;
  identity_ = {
      .certificate = names.kind,
      .certificate_name = names.user,
      .why_no_name = names.why_no_user,
      .is_member = names.has_member_uri || (is_member_name && std::ranges::any_of(names.dns_names, is_member_name))};
  if (const std::optional<Duration> left = socket_->tls()->remote_validity_left())
    certificate_timer_ = server_.loop().call_at(server_.loop().now() + *left, [this] { on_certificate_ended(); });
}

void Connection::on_certificate_ended() {
  has_certificate_ended_ = true;
  if (protocol_) protocol_->drain_gently();
  Loop& loop = server_.loop();
  certificate_timer_ = loop.call_at(loop.now() + kDrainTimeout, [this, &loop] {
    hang_up();
    // A client that reads nothing would otherwise keep its connection, and its calls with it.
    certificate_timer_ = loop.call_at(loop.now() + kLingerTimeout, [this] { close(); });
  });
}

void Connection::on_bytes(ByteView bytes) {
  request_flush();  // The flush requests the next read.
  server_.count_received(bytes.size());
  if (lingering_) return;
  has_input_since_flush_ = true;
  if (protocol_) return protocol_->on_bytes(bytes);
  first_bytes_.append(bytes);
  detect_protocol();
}

void Connection::detect_protocol() {
  const std::string agreed = socket_->tls() == nullptr ? "" : socket_->tls()->protocol();
  const size_t compared = std::min(first_bytes_.size(), kHttp2Preface.size());
  const bool is_http2 = kHttp2Preface.starts_with(std::string_view(first_bytes_).substr(0, compared));
  if (agreed == "h2" && !is_http2) {
    REACHED(net_alpn_broken);
    close();
    return;
  }
  if (socket_->tls() == nullptr && first_bytes_.front() == kTlsHandshakeRecord) {
    REACHED(net_tls_to_plain_port);
    server_.report_tls_refusal("it speaks TLS, and this port does not", client());
  }
  if (agreed == "http/1.1" || !is_http2) {
    protocol_ = make_http1_protocol(*this, server_.protocol_context());
  } else if (compared == kHttp2Preface.size()) {
    is_http2_ = true;
    protocol_ = make_http2_protocol(*this, server_.protocol_context(), server_.options(), server_.frame_allocator());
  } else {
    return;
  }
  const std::string bytes = std::exchange(first_bytes_, {});
  if (draining_) protocol_->drain();
  if (has_certificate_ended_) protocol_->drain_gently();
  protocol_->on_bytes(bytes);
}

void Connection::on_closed(CloseReason) {
  close();
}

void Connection::close() {
  if (std::exchange(closed_, true)) return;
  server_.loop().cancel(std::exchange(certificate_timer_, 0));
  if (handshake_position) {
    server_.report_tls_refusal(socket_->tls()->failure(), client());
    server_.record_handshake(*this, false);
    count_certificate();
  }
  if (is_certificate_counted_) server_.options().client_certificates->on_closed(socket_->tls()->remote_certificate());
  socket_->close();
  if (protocol_) protocol_->end();
  server_.remove_connection(*this);
}

void Connection::evict() {
  if (protocol_ && !lingering_) {
    protocol_->send_goaway();
    (void)send_output();
  }
  close();
}

void Connection::drain() {
  draining_ = true;
  if (protocol_) {
    protocol_->drain();
  } else {
    close();
  }
}

void Connection::hang_up() {
  if (protocol_) protocol_->send_goaway();
  request_flush();  // The flush sends the remaining output and then closes.
}

// The timer is not moved when the deadline is extended. It is set again when it fires, which is cheaper.
void Connection::arm_timeout() {
  Instant until = idle_deadline_;
  if (protocol_ && !lingering_) until = protocol_->timeout_at();
  if (until >= timer_at_) return;
  server_.loop().cancel(timer_);
  timer_at_ = until;
  timer_ = server_.loop().call_at(until, [this] {
    timer_ = 0;
    timer_at_ = kNever;
    const Instant still = protocol_ && !lingering_ ? protocol_->timeout_at() : idle_deadline_;
    if (still <= server_.loop().now()) {
      REACHED(net_patience_ended);
      if (!lingering_) server_.count_timeout();
      close();
    } else {
      arm_timeout();
    }
  });
}

bool Connection::send_output() {
  size_t flushed = 0;
  if (!unsent_output_.empty()) {
    const ByteView piece = unsent_output_;
    const size_t taken = socket_->write({&piece, 1});
    server_.count_sent(taken);
    unsent_output_.erase(0, taken);
    if (!unsent_output_.empty()) return false;
    if (unsent_output_.capacity() > kOutputBatchBytes) unsent_output_ = std::string();
    flushed = taken;
  }
  std::string& scratch = server_.scratch();
  while (protocol_ && flushed < kFlushBytesMax) {
    scratch.clear();
    protocol_->produce_output(scratch, kOutputBatchBytes);
    if (scratch.empty() || closed_) return false;
    const ByteView piece = scratch;
    const size_t taken = socket_->write({&piece, 1});
    server_.count_sent(taken);
    flushed += taken;
    if (taken < piece.size()) {
      unsent_output_.assign(piece.substr(taken));
      return false;
    }
    // All output is sent. If on_drained() added more, it has scheduled another flush.
    if (piece.size() < kOutputBatchBytes) return false;
  }
  return flushed >= kFlushBytesMax;
}

bool Connection::flush() {
  if (closed_) return false;
  const uint64_t sent_before = server_.bytes_sent();
  const bool more = !lingering_ && send_output();
  if (closed_) return false;
  if (protocol_ && protocol_->is_finished() && unsent_output_.empty() && !more && !lingering_) {
    lingering_ = true;
    idle_deadline_ = server_.loop().now() + kLingerTimeout;
    socket_->shutdown_write();
  }
  arm_timeout();
  // Input counts as activity only after the first complete request, so sending it slowly cannot prevent eviction.
  const Activity now = activity();
  const bool is_heard = std::exchange(has_input_since_flush_, false) && now != Activity::kNoRequestYet;
  if (is_heard || now != listed_activity) server_.update_activity(*this, now);
  // Stop reading while the socket is backed up. on_writable() leads back here once it drains. An HTTP/2 client that
  // is reading is still heard, because its renewals must not wait for the end of a large response.
  const bool is_reading = is_http2_ && server_.bytes_sent() > sent_before;
  const bool full =
      !unsent_output_.empty() && unsent_output_.size() + (protocol_ ? protocol_->queued_bytes() : 0) > kUnsentBytesMax;
  if (!full || is_reading) socket_->read_next();
  return more;
}

}  // namespace

Result<std::unique_ptr<Server>> Server::listen(Loop& loop, Service& service, const ServerOptions& options) {
  auto server = std::make_unique<TcpServer>(loop, service, options);
  RETURN_IF_ERROR(server->open());
  return server;
}

}  // namespace conclave::net
