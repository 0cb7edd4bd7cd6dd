package conclave.client.transport;

import static conclave.client.transport.Http2Test.frame;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import conclave.client.wire.Codec;
import conclave.client.wire.Codecs;
import conclave.client.wire.Json;
import java.io.ByteArrayOutputStream;
import java.net.ProtocolException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.function.Predicate;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/**
 * Gives each reader mutations of valid input. It may throw only its own exception, and its result must not depend on how the input is
 * divided. The properties fuzz.inputs and fuzz.seed choose a longer or another run.
 */
@Timeout(value = 1800, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class FuzzTest {
  private static final int INPUTS = Integer.getInteger("fuzz.inputs", 20_000);
  private static final int KEPT_MAX = 500;
  private static final String REFUSED = "refused";
  private static final List<String> AWKWARD =
      List.of("00", "7f", "80", "ff", "7fffffff", "ffffffff07", "ffffffffffffffffff01", "0d0a", "2d31", "39".repeat(19), "5c75");

  private final Random random = new Random(Long.getLong("fuzz.seed", 1));

  @Test
  void http2() {
    String frames = frame(4, 0, 0, "000400001000") + frame(4, 1, 0, "") + frame(8, 0, 0, "00001000") + frame(1, 0, 1, "88")
        + frame(9, 4, 1, "") + frame(0, 8, 1, "010000000003ab00") + frame(6, 0, 0, "00".repeat(8)) + frame(0, 0, 1, "cdef0000000000")
        + frame(8, 0, 1, "00000001") + frame(7, 0, 0, "0000000100000000");
    fuzz(Stream.of(frames).map(HexFormat.of()::parseHex), input -> agree(readHttp2(input, input.length), readHttp2(input, smallPiece())));
  }

  @Test
  void http1() {
    fuzz(Stream.of("HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n{}\n{}\n", "HTTP/1.0 503 No\r\nConnection: close\r\n\r\nlater",
            "HTTP/1.1 103 Hint\r\n\r\nHTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3;x\r\n{}\n\r\n1\r\n{\r\n0\r\nA: b\r\n\r\n")
            .map(text -> text.getBytes(UTF_8)),
        input -> agree(readHttp1(input, input.length), readHttp1(input, smallPiece())));
  }

  @Test
  void sessionResponses() {
    fuzzCodec(Codecs.SESSION_RESPONSE, "080710011a0210058201090a070a016110051801", "c2030d0a017122080a017410021a01769a040412020001",
        "3a061202010218034a020804");
  }

  @Test
  void watchResponses() {
    fuzzCodec(Codecs.WATCH_RESPONSE, "0a02180510015a0a080112060a016b2a0176", "10ffffffffffffffffff0118012001320178");
  }

  @Test
  void json() {
    fuzz(Stream.of("{\"a\": [1, -2.5e3, true, null, {\"b\": \"\\u00e9\\n\"}], \"c\": {}}".getBytes(UTF_8)), input -> {
      String once;
      try {
        once = Json.parse(new String(input, UTF_8)).toString();
      } catch (IllegalArgumentException malformed) {
        return false;
      }
      assertEquals(once, Json.parse(once).toString());
      return true;
    });
  }

  private void fuzzCodec(Codec codec, String... samples) {
    fuzz(Stream.of(samples).map(HexFormat.of()::parseHex), input -> {
      String decoded;
      try {
        decoded = codec.decode(input).toString();
      } catch (IllegalArgumentException malformed) {
        return false;
      }
      byte[] unknownField = HexFormat.of().parseHex("c03e01");
      assertEquals(decoded, codec.decode(splice(input, input.length, 0, unknownField)).toString());
      return true;
    });
  }

  private static List<String> readHttp2(byte[] input, int piece) {
    List<String> seen = new ArrayList<>();
    Http2 http2 = new Http2(List.of(Map.entry("a", "b")), new GrpcFrames(message -> seen.add(Arrays.toString(message))));
    try {
      for (ByteBuffer rest = ByteBuffer.wrap(input); rest.hasRemaining(); ) {
        http2.read(Http2.take(rest, piece));
      }
      seen.add(HexFormat.of().formatHex(http2.write(ByteBuffer.allocate(20)).array()));
    } catch (ProtocolException malformed) {
      seen.add(REFUSED);
    }
    return seen;
  }

  private static List<String> readHttp1(byte[] input, int piece) {
    List<String> seen = new ArrayList<>();
    Response response = new Response(input.length % 2 == 0);
    try {
      for (ByteBuffer rest = ByteBuffer.wrap(input); rest.hasRemaining(); ) {
        ByteBuffer part = Http2.take(rest, piece);
        for (String line; (line = response.nextLine(part)) != null; ) {
          seen.add(line);
        }
      }
      seen.add(response.status() + " " + response.isComplete() + " " + response.keepsConnection() + " " + response.rest());
    } catch (ProtocolException malformed) {
      seen.add(REFUSED);
    }
    return seen;
  }

  private int smallPiece() {
    return 1 + random.nextInt(12);
  }

  private static boolean agree(List<String> whole, List<String> inPieces) {
    assertEquals(whole, inPieces);
    return !whole.contains(REFUSED);
  }

  /** Inputs that were accepted are mutated further. */
  private void fuzz(Stream<byte[]> valid, Predicate<byte[]> accepts) {
    List<byte[]> samples = valid.toList();
    assertTrue(samples.stream().allMatch(accepts));
    List<byte[]> kept = new ArrayList<>(samples);
    int accepted = 0;
    for (int i = 0; i < INPUTS; i++) {
      byte[] input = anyOf(random.nextInt(4) == 0 ? samples : kept);
      do {
        input = mutate(input, anyOf(samples));
      } while (random.nextBoolean());
      try {
        if (accepts.test(input)) {
          accepted++;
          kept.add(input);
        }
      } catch (RuntimeException | AssertionError error) {
        throw new AssertionError("with the input " + HexFormat.of().formatHex(input), error);
      }
      if (kept.size() > KEPT_MAX) {
        kept.remove(random.nextInt(kept.size()));
      }
    }
    assertTrue(accepted > INPUTS / 50 && accepted < INPUTS - INPUTS / 50, accepted + " inputs were accepted");
  }

  private byte[] mutate(byte[] input, byte[] other) {
    int from = random.nextInt(other.length);
    byte[] added = switch (random.nextInt(5)) {
      case 0 -> new byte[0];
      case 1 -> new byte[] {(byte) random.nextInt(12)};
      case 2 -> new byte[] {(byte) random.nextInt()};
      case 3 -> HexFormat.of().parseHex(anyOf(AWKWARD));
      default -> Arrays.copyOfRange(other, from, random.nextInt(from, other.length) + 1);
    };
    int at = random.nextInt(input.length + 1);
    return splice(input, at, Math.min(random.nextBoolean() ? added.length : random.nextInt(4), input.length - at), added);
  }

  private static byte[] splice(byte[] input, int at, int removed, byte[] added) {
    ByteArrayOutputStream out = new ByteArrayOutputStream();
    out.write(input, 0, at);
    out.writeBytes(added);
    out.write(input, at + removed, input.length - at - removed);
    return out.toByteArray();
  }

  private <T> T anyOf(List<T> list) {
    return list.get(random.nextInt(list.size()));
  }
}
