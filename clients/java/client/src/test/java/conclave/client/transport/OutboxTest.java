package conclave.client.transport;

import static java.util.stream.Collectors.joining;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.Arrays;
import org.junit.jupiter.api.Test;

class OutboxTest {
  private final Outbox outbox = new Outbox();

  @Test
  void holdsBackAllButUrgentRequests() {
    add('a', 40 << 10, false);
    add('b', 24 << 10, false);
    add('c', 70 << 10, false);
    add('d', 1, false);
    add('e', 1, true);
    assertEquals("abe", sent());
    outbox.onAnswered('a');
    outbox.onAnswered('a');
    add('f', 1, false);
    assertEquals("", sent());
    outbox.onAnswered('b');
    assertEquals("c", sent());
    outbox.withdraw('d');
    outbox.onAnswered('c');
    assertEquals("f", sent());
  }

  private void add(char id, int size, boolean isUrgent) {
    outbox.add(id, Arrays.copyOf(new byte[] {(byte) id}, size), isUrgent);
  }

  private String sent() {
    return outbox.takeReady().stream().map(message -> Character.toString(message[0])).collect(joining());
  }
}
