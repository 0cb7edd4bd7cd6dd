package conclave.client.transport;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;

/** Holds a stream's requests back while too much is unanswered. Their owner limits how many there are. */
final class Outbox {
  /** A stream is first in, first out. So this much, or one larger request, is the most that can be ahead of an urgent one. */
  private static final int UNANSWERED_BYTES_MAX = 64 << 10;
  /** A request counts as at least this large, because a server also limits the number of those that wait. */
  private static final int REQUEST_BYTES_MIN = 256;

  private static final class Request {
    final long id;
    final byte[] message;
    final int cost;

    Request(long id, byte[] message, int cost) {
      this.id = id;
      this.message = message;
      this.cost = cost;
    }
  }

  private final Queue<Request> held = new ArrayDeque<>();
  /** What each request counts, by its id. */
  private final Map<Long, Integer> unanswered = new HashMap<>();
  private List<byte[]> ready = new ArrayList<>();
  private int bytes;

  void add(long id, byte[] message, boolean isUrgent) {
    if (isUrgent) {
      pass(new Request(id, message, 0));
    } else {
      held.add(new Request(id, message, Math.max(message.length, REQUEST_BYTES_MIN)));
      passWhatFits();
    }
  }

  void onAnswered(long id) {
    Integer cost = unanswered.remove(id);
    bytes -= cost == null ? 0 : cost;
    passWhatFits();
  }

  /** Drops a request if it is still held back. */
  void withdraw(long id) {
    held.removeIf(request -> request.id == id);
  }

  boolean awaitsAnswer() {
    return !unanswered.isEmpty();
  }

  boolean hasReady() {
    return !ready.isEmpty();
  }

  List<byte[]> takeReady() {
    List<byte[]> taken = ready;
    ready = new ArrayList<>();
    return taken;
  }

  private void passWhatFits() {
    while (!held.isEmpty() && (bytes == 0 || bytes + held.element().cost <= UNANSWERED_BYTES_MAX)) {
      pass(held.remove());
    }
  }

  private void pass(Request request) {
    ready.add(request.message);
    Integer before = unanswered.put(request.id, request.cost);
    bytes += request.cost - (before == null ? 0 : before);
  }
}
