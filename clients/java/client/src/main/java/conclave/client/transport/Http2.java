package conclave.client.transport;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayOutputStream;
import java.net.ProtocolException;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Map;

/**
 * The client's side of an HTTP/2 connection (RFC 9113) with one request, whose body never ends. It does no I/O.
 *
 * <p>It skips the headers of the response, and so needs no decoder for them. A body that is not gRPC shows a refusal, and so does the end
 * of the stream.
 */
final class Http2 {
  private static final int DATA = 0;
  private static final int HEADERS = 1;
  private static final int RST_STREAM = 3;
  private static final int SETTINGS = 4;
  private static final int PUSH_PROMISE = 5;
  private static final int PING = 6;
  private static final int GOAWAY = 7;
  private static final int WINDOW_UPDATE = 8;
  private static final int CONTINUATION = 9;

  private static final int END_STREAM = 1;
  private static final int ACK = 1;
  private static final int END_HEADERS = 4;
  private static final int PADDED = 8;

  private static final short ENABLE_PUSH = 2;
  private static final short INITIAL_WINDOW_SIZE = 4;

  private static final int CONNECTION = 0;
  private static final int STREAM = 1;
  private static final int HEAD_BYTES = 9;
  /** Every peer takes frames of this size, and may send no larger ones unless it is told so. */
  private static final int PAYLOAD_BYTES_MAX = 16 << 10;
  private static final int DEFAULT_WINDOW = 65_535;
  /** This keeps a link of 300 Mbit/s with a round trip of 50 ms busy. */
  private static final int RECEIVE_WINDOW = 4 << 20;
  /** Only a peer that sends pings and does not read makes this much wait. */
  private static final int OUTPUT_BYTES_MAX = 1 << 20;

  /** Gets the body of the response in pieces, each of which it must use up. */
  interface Body {
    void read(ByteBuffer piece) throws ProtocolException;
  }

  private final Body body;
  private final ByteArrayOutputStream output = new ByteArrayOutputStream();
  private final ByteBuffer head = ByteBuffer.allocate(HEAD_BYTES);
  private final ByteBuffer payload = ByteBuffer.allocate(PAYLOAD_BYTES_MAX);
  private boolean hasSettings;
  private long initialWindow = DEFAULT_WINDOW;
  private long streamWindow = DEFAULT_WINDOW;
  private long connectionWindow = DEFAULT_WINDOW;
  private int unacknowledgedBytes;

  /** The names are in lower case, and those with a colon come first. */
  Http2(List<Map.Entry<String, String>> headers, Body body) {
    this.body = body;
    output.writeBytes("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".getBytes(UTF_8));
    frame(SETTINGS, 0, CONNECTION,
        ByteBuffer.allocate(12).putShort(ENABLE_PUSH).putInt(0).putShort(INITIAL_WINDOW_SIZE).putInt(RECEIVE_WINDOW).flip());
    widenWindow(CONNECTION, RECEIVE_WINDOW - DEFAULT_WINDOW);
    ByteBuffer block = headerBlock(headers);
    for (int type = HEADERS; block.hasRemaining(); type = CONTINUATION) {
      ByteBuffer piece = take(block, PAYLOAD_BYTES_MAX);
      frame(type, block.hasRemaining() ? 0 : END_HEADERS, STREAM, piece);
    }
  }

  /** Takes as much of the request's body as the peer has room for, and returns all that is to be sent. */
  ByteBuffer write(ByteBuffer data) {
    for (long room; data.hasRemaining() && (room = Math.min(streamWindow, connectionWindow)) > 0; ) {
      ByteBuffer piece = take(data, (int) Math.min(room, PAYLOAD_BYTES_MAX));
      streamWindow -= piece.remaining();
      connectionWindow -= piece.remaining();
      frame(DATA, 0, STREAM, piece);
    }
    ByteBuffer bytes = ByteBuffer.wrap(output.toByteArray());
    output.reset();
    return bytes;
  }

  /** Uses up the input, in whatever pieces it arrives. The end of the stream is an exception too. */
  void read(ByteBuffer input) throws ProtocolException {
    while (!head.put(take(input, head.remaining())).hasRemaining()) {
      int length = head.getInt(0) >>> 8;
      int type = head.get(3);
      hasSettings |= type == SETTINGS;
      require(hasSettings && length <= PAYLOAD_BYTES_MAX && output.size() <= OUTPUT_BYTES_MAX);
      if (payload.put(take(input, length - payload.position())).position() < length) {
        return;
      }
      payload.flip();
      onFrame(type, head.get(4), head.getInt(5) & Integer.MAX_VALUE);
      head.clear();
      payload.clear();
    }
  }

  /** Returns up to that many bytes, and skips them in the buffer. */
  static ByteBuffer take(ByteBuffer buffer, int count) {
    ByteBuffer piece = buffer.slice(buffer.position(), Math.min(count, buffer.remaining()));
    buffer.position(buffer.position() + piece.remaining());
    return piece;
  }

  private void onFrame(int type, int flags, int stream) throws ProtocolException {
    switch (type) {
      case DATA, HEADERS, RST_STREAM -> {
        require(stream == STREAM);
        if (type == DATA) {
          onData(flags);
        }
        endIf(type == RST_STREAM || (flags & END_STREAM) != 0);
      }
      case SETTINGS -> onSettings(flags);
      case PING -> {
        require(payload.remaining() == 8);
        if ((flags & ACK) == 0) {
          frame(PING, ACK, CONNECTION, payload);
        }
      }
      case GOAWAY -> {
        require(payload.remaining() >= 8);
        // A proxy that is being reloaded serves its open streams to their end.
        endIf((payload.getInt(0) & Integer.MAX_VALUE) < STREAM || payload.getInt(4) != 0);
      }
      case WINDOW_UPDATE -> {
        require(payload.remaining() == 4);
        int added = payload.getInt() & Integer.MAX_VALUE;
        connectionWindow += stream == CONNECTION ? added : 0;
        streamWindow += stream == STREAM ? added : 0;
        require(Math.max(connectionWindow, streamWindow) <= Integer.MAX_VALUE);
      }
      default -> require(type != PUSH_PROMISE);
    }
  }

  private void onData(int flags) throws ProtocolException {
    unacknowledgedBytes += payload.remaining();
    if (unacknowledgedBytes >= RECEIVE_WINDOW / 2) {
      widenWindow(CONNECTION, unacknowledgedBytes);
      widenWindow(STREAM, unacknowledgedBytes);
      unacknowledgedBytes = 0;
    }
    if ((flags & PADDED) != 0) {
      require(payload.hasRemaining());
      int padding = Byte.toUnsignedInt(payload.get());
      require(padding <= payload.remaining());
      payload.limit(payload.limit() - padding);
    }
    body.read(payload);
  }

  private void onSettings(int flags) throws ProtocolException {
    require(payload.remaining() % 6 == 0);
    while (payload.hasRemaining()) {
      short name = payload.getShort();
      int value = payload.getInt();
      if (name == INITIAL_WINDOW_SIZE) {
        require(value >= 0);
        streamWindow += value - initialWindow;
        initialWindow = value;
      }
    }
    if ((flags & ACK) == 0) {
      frame(SETTINGS, ACK, CONNECTION, ByteBuffer.allocate(0));
    }
  }

  private void widenWindow(int stream, int bytes) {
    frame(WINDOW_UPDATE, 0, stream, ByteBuffer.allocate(4).putInt(bytes).flip());
  }

  private void frame(int type, int flags, int stream, ByteBuffer content) {
    output.writeBytes(ByteBuffer.allocate(HEAD_BYTES).putInt(content.remaining() << 8 | type).put((byte) flags).putInt(stream).array());
    output.write(content.array(), content.arrayOffset() + content.position(), content.remaining());
  }

  /** Each header is a literal that enters no table (RFC 7541, section 6.2.2). */
  private static ByteBuffer headerBlock(List<Map.Entry<String, String>> headers) {
    ByteArrayOutputStream block = new ByteArrayOutputStream();
    for (Map.Entry<String, String> header : headers) {
      block.write(0);
      literal(header.getKey().getBytes(UTF_8), block);
      literal(header.getValue().getBytes(UTF_8), block);
    }
    return ByteBuffer.wrap(block.toByteArray());
  }

  private static void literal(byte[] text, ByteArrayOutputStream block) {
    int rest = text.length;
    if (rest >= 0x7f) {
      block.write(0x7f);
      for (rest -= 0x7f; rest >= 0x80; rest >>= 7) {
        block.write(rest | 0x80);
      }
    }
    block.write(rest);
    block.writeBytes(text);
  }

  private static void endIf(boolean hasEnded) throws ProtocolException {
    if (hasEnded) {
      throw new ProtocolException("it ended the stream");
    }
  }

  private static void require(boolean holds) throws ProtocolException {
    if (!holds) {
      throw new ProtocolException("its response is not HTTP/2");
    }
  }
}
