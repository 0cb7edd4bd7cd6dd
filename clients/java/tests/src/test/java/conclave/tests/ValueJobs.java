package conclave.tests;

import static java.util.Map.entry;

import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonValue;
import conclave.client.ConclaveClient;
import conclave.client.ConclaveService;
import conclave.client.Job;
import conclave.client.JsonCodec;
import conclave.client.QueueSettings;
import conclave.jackson.JacksonCodec;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.OffsetDateTime;
import java.util.HexFormat;
import java.util.Map;
import java.util.function.Function;

/** The jobs for clients/conformance/values/cases.json. The suite's README describes them. */
final class ValueJobs {
  enum Action { APPROVE, REFUND }

  enum NumberedAction {
    APPROVE(1), REFUND(2);

    @JsonValue
    final int number;

    NumberedAction(int number) {
      this.number = number;
    }
  }

  record Text(String text) {}

  record Whole(long orderId) {}

  record Decimal(BigDecimal orderId) {}

  record Real(double orderId) {}

  record Untyped(Object orderId) {}

  record Named(Action orderId) {}

  record Numbered(NumberedAction orderId) {}

  record Time(OffsetDateTime orderId) {}

  @SuppressWarnings("ArrayRecordComponent")
  record Binary(byte[] orderId) {}

  record Nullable(String orderId) {}

  record Other(long other) {}

  record Respelled(@JsonProperty("order_id") long orderId) {}

  private record Kind<T>(Class<T> type, Function<String, T> parse, Function<T, Object> show) {
    void handle(ConclaveService service, String prefix, String name) {
      service.job(job(prefix + "/show/" + name, type, String.class), (value, task) -> String.valueOf(show.apply(value)));
      service.job(job(prefix + "/make/" + name, Text.class, type), (text, task) -> parse.apply(text.text()));
    }

    String call(ConclaveClient client, String queue, String text) throws InterruptedException {
      return queue.contains("/show/") ? client.enqueue(job(queue, type, String.class), parse.apply(text)).result(LIMIT)
          : String.valueOf(show.apply(client.enqueue(job(queue, Text.class, type), new Text(text)).result(LIMIT)));
    }
  }

  private static final Duration LIMIT = Duration.ofMinutes(1);
  private static final JsonCodec CODEC = new JacksonCodec();
  private static final Map<String, Kind<?>> KINDS = Map.ofEntries(
      entry("integer", new Kind<>(Whole.class, text -> new Whole(Long.parseLong(text)), Whole::orderId)),
      entry("decimal", new Kind<>(Decimal.class, text -> new Decimal(new BigDecimal(text)), Decimal::orderId)),
      entry("float", new Kind<>(Real.class, text -> new Real(Double.parseDouble(text)), Real::orderId)),
      entry("untyped", new Kind<>(Untyped.class, text -> new Untyped(Long.parseLong(text)), Untyped::orderId)),
      entry("named", new Kind<>(Named.class, text -> new Named(Action.valueOf(text)), Named::orderId)),
      entry("numbered", new Kind<>(Numbered.class, text -> new Numbered(NumberedAction.valueOf(text)), Numbered::orderId)),
      entry("time", new Kind<>(Time.class, text -> new Time(OffsetDateTime.parse(text)),
          time -> time.orderId().toInstant().toEpochMilli())),
      entry("bytes", new Kind<>(Binary.class, text -> new Binary(HexFormat.of().parseHex(text)),
          binary -> HexFormat.of().formatHex(binary.orderId()))),
      entry("optional", new Kind<>(Nullable.class, text -> new Nullable(text.equals("null") ? null : text), Nullable::orderId)),
      entry("other", new Kind<>(Other.class, text -> new Other(Long.parseLong(text)), Other::other)),
      entry("respelled", new Kind<>(Respelled.class, text -> new Respelled(Long.parseLong(text)), Respelled::orderId)));

  private ValueJobs() {}

  static void handle(ConclaveService service, String prefix) {
    KINDS.forEach((name, kind) -> kind.handle(service, prefix, name));
  }

  static String call(ConclaveClient client, String queue, String kind, String text) throws InterruptedException {
    return KINDS.get(kind).call(client, queue, text);
  }

  private static <A, R> Job<A, R> job(String queue, Class<A> arguments, Class<R> result) {
    return Job.of(queue, arguments, CODEC).returning(result, Duration.ofHours(1)).settings(QueueSettings.none().attempts(1));
  }
}
