#include "net/tls/tls_socket.h"

#include <algorithm>
#include <utility>

#include "base/mark.h"

namespace conclave::net {
namespace {

// Small writes are coalesced into records of up to this size.
constexpr size_t kPlainRecordBytes = size_t{16} << 10;
// This much is encrypted per write. Ciphertext that the kernel does not accept is buffered.
constexpr size_t kEncryptBatchBytes = size_t{64} << 10;
// Only a peer that requests key updates without reading the replies can reach this limit.
constexpr size_t kTlsUnsentBytesMax = size_t{512} << 10;

// Temporary buffers that all connections of a thread share.
struct Scratch {
  std::string plain;      // decrypted input
  std::string wire;       // encrypted output
  std::string coalesced;  // small writes coalesced into one record
};
Scratch& scratch() {
  thread_local Scratch shared;
  return shared;
}

// Removes and returns up to kPlainRecordBytes from the front of `pieces`. Small pieces are joined in `coalesced`.
ByteView take_record(std::span<const ByteView>& pieces, size_t& skip, std::string& coalesced) {
  coalesced.clear();
  while (!pieces.empty()) {
    const ByteView rest = pieces.front().substr(skip);
    const size_t count = std::min(rest.size(), kPlainRecordBytes - coalesced.size());
    const ByteView part = rest.substr(0, count);
    const bool ends_piece = count == rest.size();
    skip = ends_piece ? 0 : skip + count;
    if (ends_piece) pieces = pieces.subspan(1);
    if (coalesced.empty() && (part.size() == kPlainRecordBytes || pieces.empty())) return part;
    coalesced.append(part);
    if (coalesced.size() == kPlainRecordBytes) break;
  }
  return coalesced;
}

class TlsSocket final : public TcpSocket, private TcpEvents {
 public:
  TlsSocket(std::unique_ptr<TlsSession> session, PlaintextResponder answer)
      : session_(std::move(session)), plaintext_responder_(answer) {}
  TlsSocket(const TlsSocket&) = delete;
  TlsSocket& operator=(const TlsSocket&) = delete;
  ~TlsSocket() override {
    close();
    if (destroyed_flag_ != nullptr) *destroyed_flag_ = true;
  }

  void accept(std::unique_ptr<TcpSocket> socket) {
    socket_ = std::move(socket);
    socket_->set_events(*this);
    // Handshakes are expensive, so they run at low priority and do not delay established connections.
    socket_->set_low_priority(true);
  }
  void connect(Loop& loop, TcpEvents& events, const std::string& host, uint16_t port) {
    events_ = &events;
    socket_ = TcpSocket::connect(loop, *this, host, port);
  }

  void set_events(TcpEvents& events) override { events_ = &events; }
  void read_next() override {
    if (events_ == nullptr) return;
    read_requested_ = true;
    socket_->read_next();
  }
  size_t write(std::span<const ByteView> pieces) override;
  void shutdown_write() override;
  void close() override;
  void set_low_priority(bool low_priority) override { socket_->set_low_priority(low_priority); }
  void set_ack_timeout(Duration unacknowledged_max) override { socket_->set_ack_timeout(unacknowledged_max); }
  void set_unsent_max(uint32_t bytes) override { socket_->set_unsent_max(bytes); }
  [[nodiscard]] const TlsSession* tls() const override { return session_.get(); }
  [[nodiscard]] bool is_resolving() const override { return socket_->is_resolving(); }
  [[nodiscard]] std::string remote() const override {
    return remote_address_.empty() ? socket_->remote() : remote_address_;
  }

 private:
  void on_connected() override;
  void on_bytes(ByteView wire) override;
  void on_writable() override;
  void on_closed(CloseReason end) override;

  void step(ByteView wire);
  [[nodiscard]] bool refuses_plaintext(ByteView wire);
  void write_wire(ByteView wire);
  void end(CloseReason how);

  const std::unique_ptr<TlsSession> session_;
  std::unique_ptr<TcpSocket> socket_;
  TcpEvents* events_ = nullptr;             // null before set_events() and after close()
  PlaintextResponder plaintext_responder_;  // null once the first bytes were seen
  bool* destroyed_flag_ = nullptr;          // set during a callback that may destroy this object
  bool read_requested_ = false;             // read_next() was called, and no bytes were delivered since.
  bool owner_awaits_writable_ = false;
  bool shutdown_pending_ = false;       // Shut down the sending side once all output is written.
  bool has_refused_plaintext_ = false;  // A plaintext error was sent, and further input is ignored.
  std::string unsent_ciphertext_;
  std::string remote_address_;  // saved when TLS fails, because the socket may be closed by then
};

size_t TlsSocket::write(std::span<const ByteView> pieces) {
  size_t total = 0;
  size_t skip = 0;
  std::string& wire = scratch().wire;
  while (unsent_ciphertext_.empty() && !pieces.empty() && !shutdown_pending_) {
    wire.clear();
    while (!pieces.empty() && wire.size() < kEncryptBatchBytes) {
      const ByteView record = take_record(pieces, skip, scratch().coalesced);
      if (!session_->send(record, wire)) {
        // The handshake is unfinished or the session has failed. After a failure, shut down so that the peer
        // disconnects.
        if (session_->phase() == TlsSession::Phase::kFailed) socket_->shutdown_write();
        owner_awaits_writable_ = true;
        return total;
      }
      total += record.size();
    }
    write_wire(wire);
  }
  owner_awaits_writable_ = !pieces.empty();
  return total;
}

void TlsSocket::write_wire(ByteView wire) {
  if (wire.empty()) return;
  const size_t taken = unsent_ciphertext_.empty() ? socket_->write({&wire, 1}) : 0;
  unsent_ciphertext_.append(wire.substr(taken));
}

void TlsSocket::on_writable() {
  if (!unsent_ciphertext_.empty()) {
    const ByteView piece = unsent_ciphertext_;
    unsent_ciphertext_.erase(0, socket_->write({&piece, 1}));
    if (!unsent_ciphertext_.empty()) return;
    unsent_ciphertext_ = std::string();
  }
  if (shutdown_pending_) return socket_->shutdown_write();
  if (std::exchange(owner_awaits_writable_, false) && events_ != nullptr) events_->on_writable();
}

void TlsSocket::shutdown_write() {
  if (std::exchange(shutdown_pending_, true)) return;
  std::string& wire = scratch().wire;
  wire.clear();
  session_->end(wire);
  write_wire(wire);
  if (unsent_ciphertext_.empty()) socket_->shutdown_write();
}

void TlsSocket::close() {
  events_ = nullptr;
  if (!socket_) return;
  if (unsent_ciphertext_.empty() && !shutdown_pending_) {
    // Send close_notify on a best-effort basis, so that the peer can tell a close from a truncation.
    std::string& wire = scratch().wire;
    wire.clear();
    session_->end(wire);
    write_wire(wire);
  }
  shutdown_pending_ = true;
  socket_->close();
  unsent_ciphertext_ = std::string();
}

void TlsSocket::end(CloseReason how) {
  TcpEvents* const events = std::exchange(events_, nullptr);
  socket_->close();
  if (events != nullptr) events->on_closed(how);
}

void TlsSocket::on_connected() {
  // The session fails before the handshake if the host name is invalid.
  if (session_->phase() == TlsSession::Phase::kFailed) return end(CloseReason::kTls);
  socket_->read_next();
  step({});
}

void TlsSocket::on_closed(CloseReason how) {
  end(how);
}

bool TlsSocket::refuses_plaintext(ByteView wire) {
  const PlaintextResponder answer = std::exchange(plaintext_responder_, nullptr);
  if (answer == nullptr || wire.empty() || wire.front() == kTlsHandshakeRecord) return false;
  const std::string words = answer(wire);
  if (words.empty()) return false;
  REACHED(net_tls_plaintext_refused);
  has_refused_plaintext_ = true;
  remote_address_ = socket_->remote();
  // Let the session fail on this input so that it records the reason. Its TLS alert is discarded.
  std::string plain;
  std::string alert;
  session_->receive(wire, plain, alert);
  const ByteView piece = words;
  // A new connection always has room for these few bytes.
  (void)socket_->write({&piece, 1});
  socket_->shutdown_write();
  return true;
}

void TlsSocket::on_bytes(ByteView wire) {
  if (has_refused_plaintext_ || refuses_plaintext(wire)) {
    // Keep reading, because closing with unread input would reset the connection and lose the response.
    socket_->read_next();
    return;
  }
  step(wire);
}

void TlsSocket::step(ByteView wire) {
  using Phase = TlsSession::Phase;
  std::string& plain = scratch().plain;
  std::string& out = scratch().wire;
  plain.clear();
  out.clear();
  const bool was_handshake = session_->phase() == Phase::kHandshake;
  session_->receive(wire, plain, out);
  write_wire(out);
  if (unsent_ciphertext_.size() > kTlsUnsentBytesMax) {
    REACHED(net_tls_answers_unread);
    return end(CloseReason::kReset);
  }
  bool destroyed = false;
  destroyed_flag_ = &destroyed;
  if (was_handshake && (session_->phase() == Phase::kOpen || session_->phase() == Phase::kEnded)) {
    socket_->set_low_priority(false);
    events_->on_connected();
    if (destroyed) return;
  }
  if (!plain.empty() && events_ != nullptr) {
    read_requested_ = false;
    events_->on_bytes(plain);
    if (destroyed) return;
  }
  destroyed_flag_ = nullptr;
  if (events_ == nullptr) return;
  if (session_->phase() == Phase::kEnded) return end(CloseReason::kClosed);
  if (session_->phase() == Phase::kFailed) {
    REACHED(net_tls_failed);
    remote_address_ = socket_->remote();
    return end(CloseReason::kTls);
  }
  // Keep reading during the handshake, or if the owner still waits because the record is incomplete.
  if (read_requested_ || session_->phase() == Phase::kHandshake) socket_->read_next();
}

}  // namespace

std::unique_ptr<TcpSocket> accept_tls(std::unique_ptr<TcpSocket> socket, std::shared_ptr<const TlsContext> context,
                                      PlaintextResponder answer) {
  auto made = std::make_unique<TlsSocket>(TlsSession::accept(std::move(context)), answer);
  made->accept(std::move(socket));
  return made;
}

std::unique_ptr<TcpSocket> connect_tls(Loop& loop, TcpEvents& events, const std::string& host, uint16_t port,
                                       std::shared_ptr<const TlsContext> context, const std::string& name) {
  auto made = std::make_unique<TlsSocket>(TlsSession::connect(std::move(context), name), nullptr);
  made->connect(loop, events, host, port);
  return made;
}

}  // namespace conclave::net
