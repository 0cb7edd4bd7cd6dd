package conclave.client.wire;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.List;
import org.junit.jupiter.api.Test;

class JsonTest {
  @Test
  void whatIsWrittenIsReadAgain() {
    String text = "\"quoted\" \\ \n \u0001 é 😀";
    Message written = Message.of("text", text, "bytes", new byte[] {0, -1}, "list", List.of(Message.of("id", Long.MAX_VALUE)));
    Message read = Json.parse(written.toString());
    assertEquals(text, read.text("text"));
    assertArrayEquals(new byte[] {0, -1}, read.bytes("bytes"));
    assertEquals(Long.MAX_VALUE, read.messages("list").get(0).number("id"));
  }

  @Test
  void readsTheFormsOfProtobuf() {
    Message read =
        Json.parse(" { \"big\": \"9007199254740993\", \"rate\": 1e-2, \"none\": null, \"name\": \"\\u003c\\ud83d\\ude00\\/\" }\n");
    assertEquals(9007199254740993L, read.number("big"));
    assertEquals("0.01", read.text("rate"));
    assertEquals("<😀/", read.text("name"));
    assertFalse(read.has("none"));
    assertEquals(0, read.message("absent").number("absent"));
  }

  @Test
  void malformedTextIsRefused() {
    String whole = "{\"a\":[1,true,{\"b\":\"\\u0041\"}]}";
    for (int length = 0; length < whole.length(); length++) {
      String cut = whole.substring(0, length);
      assertThrows(IllegalArgumentException.class, () -> Json.parse(cut), cut);
    }
    for (String text : List.of("[]", "{}x", "{\"a\":nope}", "{\"a\":\"\\x\"}", "{\"a\":\"\\uzzzz\"}", "{\"a\":" + "[".repeat(100_000))) {
      assertThrows(IllegalArgumentException.class, () -> Json.parse(text));
    }
  }
}
