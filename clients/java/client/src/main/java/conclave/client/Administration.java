package conclave.client;

import conclave.client.transport.Effect;
import conclave.client.transport.ClusterPin;
import conclave.client.wire.Message;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.function.BiFunction;

/** What the operators' calls for pools and for queues have in common. */
record Administration(Engine engine) {
  private static final int PAGE_SIZE = 1000;

  Message call(String path, Message request) {
    return call(path, request, Effect.READ);
  }

  Message callIdempotent(String path, Message request) {
    return call(path, request, Effect.IDEMPOTENT_WRITE);
  }

  Message callOnce(String path, Message request) {
    return call(path, request, Effect.WRITE);
  }

  private Message call(String path, Message request, Effect effect) {
    engine.checkOpen();
    return engine.call("/v1/" + path, request, effect);
  }

  /** Sends the parts of a purge or a retry, and adds up their tasks and their other count. */
  <T> T runPass(String path, String laterPath, Message request, String other, BiFunction<Long, Long, T> result) {
    long tasks = 0;
    long others = 0;
    Message part = callOnce(path, request.with(Message.of("in_parts", true)));
    while (true) {
      tasks += part.number("tasks");
      others += part.number(other);
      String cursor = part.text("cursor", "");
      if (cursor.isEmpty()) {
        return result.apply(tasks, others);
      }
      try {
        part = callOnce(laterPath, request.with(Message.of("in_parts", true, "cursor", cursor)));
      } catch (ConclaveException failure) {
        String detail = failure.detail() + "; at least " + tasks + " of the tasks are done";
        throw failure instanceof RejectedException ? new RejectedException(failure.reason(), detail)
            : new UnknownOutcomeException("UNKNOWN_OUTCOME", detail);
      }
    }
  }

  List<Message> list(String path, Message request, String field, String nameField, int limit) {
    List<Message> found = new ArrayList<>();
    ClusterPin pin = new ClusterPin();
    while (true) {
      engine.checkOpen();
      String after = found.isEmpty() ? "" : found.get(found.size() - 1).text(nameField);
      Message next = request.with(Message.of("count", Math.min(limit - found.size(), PAGE_SIZE), "after", after));
      Message page = engine.readPage("/v1/" + path, next, pin);
      if (!found.addAll(page.messages(field)) || !page.flag("more") || found.size() >= limit) {
        return found;
      }
    }
  }

  /** The servers take an empty name for all, which must not happen by mistake. */
  static String nameOfOne(String name) {
    if (name.isEmpty()) {
      throw new RejectedException("INVALID_NAME", "the name is empty");
    }
    return Checks.name(name);
  }

  static List<WorkerTrouble> troubles(Message message, String field) {
    return message.messages(field).stream()
        .map(each -> new WorkerTrouble(each.text("worker"), each.number("session"), each.number("count"), each.text("last"))).toList();
  }

  static Duration duration(Message message, String field) {
    return Duration.ofMillis(message.number(field));
  }

  static Optional<String> optional(Message message, String field) {
    return Optional.ofNullable(message.text(field, null));
  }
}
