package conclave.tests;

import static java.nio.charset.StandardCharsets.UTF_8;

import conclave.client.wire.Codecs;
import conclave.client.wire.Json;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.util.HexFormat;

/** Converts messages for tests/libraries/cpp_and_python/codecs_test.py, which describes it. */
final class Converter {
  private Converter() {}

  public static void main(String[] arguments) {
    PrintStream out = new PrintStream(System.out, true, UTF_8);
    new BufferedReader(new InputStreamReader(System.in, UTF_8)).lines().map(line -> line.split(" ", 2))
        .forEach(words -> out.println(convert(words[0], words[1])));
  }

  private static Object convert(String type, String text) {
    return switch (type) {
      case "SessionRequest" -> HexFormat.of().formatHex(Codecs.SESSION_REQUEST.encode(Json.parse(text)));
      case "WatchRequest" -> HexFormat.of().formatHex(Codecs.WATCH_REQUEST.encode(Json.parse(text)));
      case "SessionResponse" -> Codecs.SESSION_RESPONSE.decode(HexFormat.of().parseHex(text));
      default -> Codecs.WATCH_RESPONSE.decode(HexFormat.of().parseHex(text));
    };
  }
}
