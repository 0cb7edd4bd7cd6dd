package conclave.client.core;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.DynamicTest.dynamicTest;

import conclave.client.core.Operation.ClaimName;
import conclave.client.wire.Json;
import conclave.client.wire.Message;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;

/** Runs the conformance vectors (clients/conformance/README.md) on the session core. */
class VectorsTest {
  private static final Set<String> INPUTS =
      Set.of("at", "call", "as", "of", "name", "member", "try", "wait_ms", "times", "answer", "error", "receive", "link", "item", "token",
          "if_free", "capacity");

  @TestFactory
  Stream<DynamicTest> vectors() throws IOException {
    List<DynamicTest> tests = new ArrayList<>();
    try (Stream<Path> files = Files.walk(Path.of(System.getenv().getOrDefault("CONCLAVE_VECTORS", "../../conformance")))) {
      for (Path file : files.filter(each -> each.toString().endsWith(".json")).sorted().toList()) {
        for (Message vector : Json.parse("{\"all\":" + Files.readString(file) + "}").messages("all")) {
          if (!file.getParent().endsWith("stream")) {
            tests.add(dynamicTest("JSON: " + vector.text("name"), () -> check(vector, false)));
          }
          if (!file.getParent().endsWith("http")) {
            tests.add(dynamicTest("stream: " + vector.text("name"), () -> check(vector, true)));
          }
        }
      }
    }
    assertTrue(tests.size() >= 40);
    return tests.stream();
  }

  private static void check(Message vector, boolean isOnStream) {
    Player player = new Player(vector.number("ttl_ms") / 1000.0, isOnStream);
    for (Message step : vector.messages("steps")) {
      player.play(step);
      Map<String, Object> observed = player.observe().fields();
      Message.of("told", List.of(), "items", List.of()).with(step).fields().forEach((name, expected) -> {
        if (!INPUTS.contains(name)) {
          assertEquals(expected, observed.get(name), () -> vector.text("name") + ": " + name + " in " + step);
        }
      });
    }
  }

  private static final class Player {
    private final SessionCore core;
    private final Map<String, Operation> calls = new TreeMap<>();
    private final Queue<Double> renewals = new ArrayDeque<>();
    private final Assignments assignments = new Assignments();
    private final Set<Assignments.Id> running = new HashSet<>();
    private final Map<Operation, Assignments.Id> returning = new HashMap<>();
    private final boolean isOnStream;
    private double now;
    private int steps;

    Player(double ttl, boolean isOnStream) {
      this.isOnStream = isOnStream;
      core = new SessionCore(ttl, new AtomicLong()::incrementAndGet);
      core.attach(now);
    }

    void play(Message step) {
      steps++;
      if (step.has("at")) {
        // Without the nanoseconds, rounding could put a timer just after the step that it is due in.
        now = step.number("at") / 1000.0 + steps * 1e-9;
      }
      // Like the real owner, this ticks only when the core has asked for it.
      if (core.nextDeadline() <= now) {
        core.tick(now);
      }
      for (int i = 0; step.has("call") && i < Math.max(1, step.number("times")); i++) {
        call(step, i == 0 ? "" : Integer.toString(i));
      }
      if (step.has("answer")) {
        answer(step.text("answer"), step.text("error"));
      }
      if (step.has("receive")) {
        receive(step.message("receive"));
      }
      if (step.has("link")) {
        core.attach(step.text("link").equals("up") ? now : Double.POSITIVE_INFINITY);
        renewals.clear();
      }
    }

    private void call(Message step, String suffix) {
      Operations operations = core.operations();
      String kind = step.text("call");
      String label = step.text("as") + suffix;
      String name = step.text("name") + (step.has("item") ? "" : suffix);
      String item = step.text("item") + suffix;
      double deadline = step.has("wait_ms") ? now + step.number("wait_ms") / 1000.0 : Double.POSITIVE_INFINITY;
      Message body = Message.of("pool", name, "try", step.flag("try"), "if_free", step.flag("if_free"));
      switch (kind) {
        case "close" -> core.close();
        case "cancel" -> operations.cancel(now, calls.get(step.text("of")));
        case "release" -> calls.put(label, operations.release(calls.get(step.text("of"))));
        case "enqueue_unnamed" -> calls.put(label, operations.submitMergeable(Message.of("queue", step.text("name")), ""));
        case "done" -> calls.put(label, operations.submit(kind, Message.of("queue", name, "task", item, "token", step.number("token"))));
        case "serve" ->
            calls.put(label,
                operations.claim(kind, body, new ClaimName(name + ".workers", step.text("member")), deadline));
        case "acquire", "campaign", "join" ->
            calls.put(label,
                operations.claim(kind, body, new ClaimName(name, step.text("member")), deadline));
        default -> calls.put(label, operations.submit(kind, Message.of("capacity", step.fields().get("capacity"))));
      }
      if (step.has("token")) {
        Assignments.Id id = new Assignments.Id(name, item, step.number("token"));
        returning.put(calls.get(label), id);
        running.remove(id);
      }
    }

    private void answer(String request, String error) {
      if (request.equals("open")) {
        core.onOpened(now);
      } else if (request.equals("close")) {
        core.onClosed();
      } else if (error.isEmpty()) {
        core.onRenewed(now, renewals.remove());
      } else {
        renewals.remove();
        core.onRenewalRefused(now, error, "");
      }
    }

    private void receive(Message response) {
      if (isOnStream) {
        core.onResponse(now, response);
      } else if (response.has("error")) {
        core.onError(now, response.number("sequence"), response.message("error").text("reason"), "");
      } else if (response.has("sequence")) {
        String kind = response.fields().keySet().stream().filter(name -> !name.equals("sequence")).findFirst().orElseThrow();
        core.operations().onAnswer(response.number("sequence"), response.message(kind));
      } else {
        core.onEvent(now, response);
      }
    }

    Message observe() {
      List<String> sent = new ArrayList<>();
      List<String> again = new ArrayList<>();
      for (Request request : core.takeRequests(now)) {
        sent.add((request.kind() + " " + (request.sequence() != 0 ? request.sequence() : request.body().text("incarnation"))).strip());
        if (request.forStream(core.id()).flag("again")) {
          again.add(sent.get(sent.size() - 1));
        }
        if (request.kind().equals("keep_alive")) {
          renewals.add(now);
        }
      }
      List<String> told = new ArrayList<>();
      List<String> items = new ArrayList<>();
      for (Event event; (event = core.takeEvent()) != null; ) {
        hear(event, told, items);
      }
      if (core.hasEnded()) {
        items.addAll(describe(running, " lost"));
        running.clear();
      }
      boolean isSafe = core.state() == SessionCore.State.SAFE;
      List<String> holds =
          calls.entrySet().stream().filter(each -> isSafe && each.getValue().isHeld())
              .map(each -> each.getKey() + " " + each.getValue().token()).toList();
      return Message.of("sends", sent, "sends_count", (long) sent.size(), "told", told.stream().sorted().toList(),
          "again", again, "state", words(core.state()),
          "safe_until", Math.round(core.safeUntil() * 1000), "holds", holds, "items", items.stream().sorted().toList(),
          "owns", isSafe ? describe(running, "") : List.of(), "session_ids", core.id(), "needs_server", core.needsServer());
    }

    private void hear(Event event, List<String> told, List<String> items) {
      if (event instanceof Event.Ended ended) {
        told.add((labelOf(ended.operation()) + " " + words(ended.outcome()) + " " + ended.reason()).strip());
        if (ended.isDone() && returning.containsKey(ended.operation())) {
          assignments.onReturned(returning.get(ended.operation()), ended.answer().number("revision"));
        }
      } else if (event instanceof Event.ClaimLost lost) {
        told.add(labelOf(lost.operation()) + " revoked " + lost.reason());
      } else if (event instanceof Event.ReleaseWanted wanted) {
        told.add(labelOf(wanted.operation()) + " wanted");
      } else if (event instanceof Event.ItemsUpdated update) {
        Assignments.Changes changes = assignments.apply(update);
        running.addAll(changes.assigned().keySet());
        items.addAll(describe(changes.assigned().keySet(), " assigned"));
        items.addAll(describe(changes.wanted(), " wanted"));
        items.addAll(describe(changes.lost(), " lost"));
        changes.lost().forEach(running::remove);
      }
    }

    private List<String> describe(Collection<Assignments.Id> ids, String suffix) {
      return running.stream().filter(ids::contains).map(id -> id.key() + " " + id.token() + suffix).sorted().toList();
    }

    private String labelOf(Operation operation) {
      return calls.entrySet().stream().filter(each -> each.getValue().equals(operation)).findFirst().orElseThrow().getKey();
    }

    private static String words(Enum<?> constant) {
      return constant.name().toLowerCase(Locale.ROOT).replace('_', ' ');
    }
  }
}
