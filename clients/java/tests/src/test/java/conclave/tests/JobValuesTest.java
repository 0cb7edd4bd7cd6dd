package conclave.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonAlias;
import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonSubTypes;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import conclave.client.Bytes;
import conclave.jackson.JacksonCodec;
import java.math.BigDecimal;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.ZonedDateTime;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import org.junit.jupiter.api.Test;

/** How a job's arguments and results travel as JSON. The conformance suite sends values between the languages. */
class JobValuesTest {
  enum Action { APPROVE, REFUND }

  record Scalars(long id, Long boxed, Boolean flag, byte small, Action action, LocalDate day, LocalDateTime time) {}

  record ByPosition(@JsonFormat(shape = JsonFormat.Shape.NUMBER) Action action) {}

  @JsonIgnoreProperties(ignoreUnknown = true)
  record Lenient(long orderId, @JsonAlias("user_id") long userId) {}

  record Converted(long cents) {
    Converted {
      cents *= 100;
    }
  }

  record Hidden(@JsonIgnore String tenant, int count) {}

  public static class Payment {
    public int cents = 1;
    public UUID id = UUID.randomUUID();

    public long getNow() {
      return System.nanoTime();
    }
  }

  public static class CardPayment extends Payment {
    public String card = "4242";
  }

  record Order(List<Payment> payments) {}

  @JsonTypeInfo(use = JsonTypeInfo.Id.NAME)
  @JsonSubTypes(@JsonSubTypes.Type(Square.class))
  interface Shape {}

  record Square(int side) implements Shape {}

  record Mixed(ZonedDateTime at, Set<String> tags, Map<Integer, Shape> shapes, Object anything) {}

  private static final JacksonCodec CODEC = new JacksonCodec();
  private static final JacksonCodec OWN = new JacksonCodec(new ObjectMapper() {
    private static final long serialVersionUID = 1;
  }.findAndRegisterModules());

  private static <T> void send(JacksonCodec codec, T value, Class<T> type) {
    codec.checkArrival(value, codec.decode(codec.encode(value), type));
  }

  private static void assertNames(String field, Runnable action) {
    String message = assertThrows(IllegalArgumentException.class, action::run, field).getMessage();
    assertTrue(message.contains("the field '" + field + "'"), message);
  }

  @Test
  void whatWouldBeReadAsAnotherValueIsRefused() {
    for (JacksonCodec codec : List.of(CODEC, OWN)) {
      for (String member : List.of("\"id\": null", "\"id\": 1.5", "\"id\": \"\"", "\"flag\": 2", "\"small\": 200", "\"action\": 1",
          "\"action\": \"1\"", "\"day\": \"2030-01-02T23:00:00Z\"", "\"time\": \"2030-01-02T12:00:00Z\"")) {
        assertNames(member.substring(1, member.indexOf('"', 1)), () -> codec.decode(Bytes.of("{" + member + "}"), Scalars.class));
      }
      assertNames("orderId", () -> codec.decode(Bytes.of("{\"order_id\": 1}"), Lenient.class));
    }
  }

  @Test
  void aMissingFieldAnUnknownOneAndAnAliasAreRead() {
    for (JacksonCodec codec : List.of(CODEC, OWN)) {
      assertEquals(new Scalars(0, null, null, (byte) 0, null, null, null), codec.decode(Bytes.of("{\"new\": 1}"), Scalars.class));
      assertEquals(new Lenient(0, 7), codec.decode(Bytes.of("{\"user_id\": 7}"), Lenient.class));
      assertEquals(List.of(1, 0.5, new BigDecimal("1.123456789012345678")),
          codec.decode(Bytes.of("[1, 0.5, 1.123456789012345678]"), Object.class));
    }
  }

  @Test
  void whatWouldNotArriveAsItIsIsRefused() {
    assertNames("cents", () -> send(CODEC, new Converted(5), Converted.class));
    assertNames("tenant", () -> send(CODEC, new Hidden("acme", 1), Hidden.class));
    assertNames("payments[0]", () -> send(CODEC, new Order(List.of(new CardPayment())), Order.class));
    assertNames("anything", () -> send(CODEC, new Mixed(null, null, null, Double.NaN), Mixed.class));
  }

  @Test
  void nothingHarmlessIsRefused() {
    send(CODEC, new Hidden(null, 1), Hidden.class);
    send(CODEC, new Order(List.of(new Payment())), Order.class);
    send(CODEC, new ByPosition(Action.REFUND), ByPosition.class);
    send(new JacksonCodec(new ObjectMapper().findAndRegisterModules().enable(SerializationFeature.WRITE_ENUMS_USING_INDEX)),
        new Scalars(1, 2L, true, (byte) -3, Action.REFUND, LocalDate.of(2030, 1, 2), LocalDateTime.of(2030, 1, 2, 3, 4)), Scalars.class);
    for (JacksonCodec codec : List.of(CODEC, OWN)) {
      send(codec, new Mixed(ZonedDateTime.parse("2030-01-02T12:00+01:00[Europe/Berlin]"), Set.of("a", "b", "c"), Map.of(1, new Square(2)),
          List.of(5L, 0.1f, new BigDecimal("0.10"), new BigDecimal("100"), UUID.randomUUID(), new Square(1), Action.REFUND,
              LocalDate.of(2030, 1, 2))), Mixed.class);
    }
  }
}
