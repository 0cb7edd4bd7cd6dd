package conclave.client.transport;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.ProtocolException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** What proxies may do, although Conclave's servers do not. Bytes are in hexadecimal. */
class Http2Test {
  static final String SETTINGS = frame(4, 0, 0, "");

  private final List<String> messages = new ArrayList<>();
  private final Http2 http2 =
      new Http2(List.of(Map.entry("a", "b".repeat(20_000))), new GrpcFrames(message -> messages.add(HexFormat.of().formatHex(message))));

  static String frame(int type, int flags, int stream, String payload) {
    return "%06x%02x%02x%08x%s".formatted(payload.length() / 2, type, flags, stream, payload);
  }

  private void receive(String bytes) throws ProtocolException {
    http2.read(ByteBuffer.wrap(HexFormat.of().parseHex(bytes)));
  }

  private String sent(ByteBuffer body) {
    return HexFormat.of().formatHex(http2.write(body).array());
  }

  @Test
  void longHeadersAreContinued() {
    assertTrue(sent(ByteBuffer.allocate(0))
        .endsWith(frame(1, 0, 1, "0001617fa19b01" + "62".repeat(16_377)) + frame(9, 4, 1, "62".repeat(3623))));
  }

  @Test
  void bothWindowsLimitTheBody() throws ProtocolException {
    ByteBuffer body = ByteBuffer.allocate(100_000);
    List<Integer> positions = new ArrayList<>();
    for (String frame : List.of(frame(4, 0, 0, "00040000000a"), frame(4, 0, 0, "000400000002"), frame(8, 0, 1, "00000009"),
        frame(8, 0, 1, "00100000"), frame(8, 0, 0, "00000005"))) {
      receive(frame);
      sent(body);
      positions.add(body.position());
    }
    assertEquals(List.of(10, 10, 11, 65_535, 65_540), positions);
  }

  @Test
  void aStreamGoesOnThroughPaddingPingsUnknownFramesAndAPoliteGoodbye() throws ProtocolException {
    receive(SETTINGS + frame(0, 8, 1, "02" + "0000000002ab" + "0000") + frame(6, 0, 0, "0102030405060708") + frame(0xee, 1, 1, "00")
        + frame(7, 0, 0, "0000000100000000") + frame(0, 0, 1, "cd" + "0000000000"));
    assertEquals(List.of("abcd", ""), messages);
    assertTrue(sent(ByteBuffer.allocate(0)).endsWith(frame(4, 1, 0, "") + frame(6, 1, 0, "0102030405060708")));
  }

  @Test
  void eachWayToRefuseEndsIt() {
    for (String end : List.of(frame(1, 5, 1, "88"), frame(0, 1, 1, ""), frame(3, 0, 1, "00000008"), frame(7, 0, 0, "0000000000000000"),
        frame(0, 0, 1, "3c68746d6c3e"), frame(5, 4, 1, "00000002"))) {
      assertThrows(ProtocolException.class, () -> new Http2Test().receive(SETTINGS + end), end);
    }
  }

  @Test
  void answersToPingsDoNotPileUp() {
    assertThrows(ProtocolException.class, () -> receive(SETTINGS + frame(6, 0, 0, "00".repeat(8)).repeat(100_000)));
  }
}
