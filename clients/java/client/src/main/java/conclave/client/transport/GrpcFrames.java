package conclave.client.transport;

import java.net.ProtocolException;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.List;
import java.util.function.Consumer;

/** Divides a body into messages. gRPC puts a flag for compression and a length before each. */
final class GrpcFrames implements Http2.Body {
  private static final int HEAD_BYTES = 5;
  /** A server's messages stay far below this size. */
  private static final int MESSAGE_BYTES_MAX = 64 << 20;
  private static final byte[] EMPTY = {};

  private final Consumer<byte[]> onMessage;
  private final ByteBuffer head = ByteBuffer.allocate(HEAD_BYTES);
  /** This grows with what arrives, so a wrong length costs no memory. */
  private byte[] message = EMPTY;
  private int size;

  GrpcFrames(Consumer<byte[]> onMessage) {
    this.onMessage = onMessage;
  }

  static ByteBuffer join(List<byte[]> messages) {
    int bytes = 0;
    for (byte[] each : messages) {
      bytes += HEAD_BYTES + each.length;
    }
    ByteBuffer body = ByteBuffer.allocate(bytes);
    for (byte[] each : messages) {
      body.put((byte) 0).putInt(each.length).put(each);
    }
    return body.flip();
  }

  /** Returns the whole length of the message that has arrived in part, or zero. */
  int incompleteLength() {
    return head.hasRemaining() ? 0 : head.getInt(1);
  }

  @Override
  public void read(ByteBuffer piece) throws ProtocolException {
    while (!head.put(Http2.take(piece, head.remaining())).hasRemaining()) {
      int length = head.getInt(1);
      if (head.get(0) != 0 || length < 0 || length > MESSAGE_BYTES_MAX) {
        throw new ProtocolException("its response is not gRPC");
      }
      int count = Math.min(piece.remaining(), length - size);
      if (size + count > message.length) {
        message = Arrays.copyOf(message, Math.min(length, 2 * (size + count)));
      }
      piece.get(message, size, count);
      size += count;
      if (size < length) {
        return;
      }
      onMessage.accept(message);
      message = EMPTY;
      size = 0;
      head.clear();
    }
  }
}
