package conclave.client.transport;

import static conclave.client.runtime.Clock.now;

import conclave.client.wire.Limits;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/**
 * The connections to one endpoint, and the exchanges that wait for them. An exchange goes at once if its lane has a connection to spare.
 * Otherwise it waits for one, and goes in a batch with those that have come meanwhile. Only the thread of the connections uses this.
 */
final class ConnectionPool {
  /** Calls that a server holds share this many connections. */
  private static final int HELD_CONNECTIONS = 8;
  /** Beyond the usual connections of a lane, their batches begin this far apart, so that the first has ended before all are in use. */
  private static final double HELD_INTERVAL = Cluster.HOLD_MAX / (HELD_CONNECTIONS - Limits.LANE_CONNECTIONS - 1);

  /** Exchanges of one sort, which share a number of connections. */
  final class Lane {
    private final Deque<Exchange> waiting = new ArrayDeque<>();
    private int busy;
    private int opening;
    private double sentAt = Double.NEGATIVE_INFINITY;
    /** When one of its exchanges last advanced. */
    double heardAt = Double.NEGATIVE_INFINITY;

    /** A server is not silent while it answers the exchanges ahead of this one. */
    double deadlineOf(Exchange exchange) {
      if (endpoint.isLearned() && !wasReached) {
        // The connection is still opened after that, and serves the next attempt.
        return exchange.begunAt + Math.min(exchange.timeout, http.settings.detourTimeout());
      }
      return Math.min(silentSince(exchange) + exchange.timeout, Math.max(exchange.post.endBy(), exchange.begunAt + exchange.timeout));
    }

    private double silentSince(Exchange exchange) {
      return this == alone ? exchange.begunAt : Math.max(exchange.begunAt, heardAt);
    }

    private boolean takesBatches() {
      return this != alone && http.takesBatches();
    }

    private void dispatch() {
      int withBatches = this == held ? HELD_CONNECTIONS : Limits.LANE_CONNECTIONS;
      int shared = takesBatches() ? withBatches : Limits.LANE_CONNECTIONS_WITHOUT_BATCHES;
      int limit = this == alone ? Integer.MAX_VALUE : shared;
      while (next() != null && busy < limit) {
        if (isGathering()) {
          http.checkBy(sentAt + HELD_INTERVAL);
          return;
        } else if (!idle.isEmpty() && idle.peek().isSuperseded()) {
          // The server closes it when its certificate ends, and a write that is sent at that moment would have an unknown outcome.
          idle.peek().close();
        } else if (!idle.isEmpty()) {
          List<Exchange> taken = take();
          if (!taken.isEmpty()) {
            busy++;
            sentAt = now();
            idle.pop().send(this, taken);
          }
        } else if (busy + opening < limit && opening < (takesBatches() ? 1 : waiting.size())) {
          Connection connection = new Connection(http, ConnectionPool.this, this, new Link(http, endpoint, host));
          connections.add(connection);
          opening++;
          connection.advance();
        } else {
          return;
        }
      }
    }

    /** Held calls that each took a connection at once would leave none for the next caller. */
    private boolean isGathering() {
      return this == held && takesBatches() && busy >= Limits.LANE_CONNECTIONS && waiting.size() < Limits.BATCH_CALLS_MAX
          && now() < sentAt + HELD_INTERVAL;
    }

    /** Returns the first exchange that is still to be sent, or null. */
    private Exchange next() {
      while (!waiting.isEmpty() && !waiting.peek().isWanted()) {
        waiting.remove();
      }
      return waiting.peek();
    }

    private List<Exchange> take() {
      List<Exchange> taken = new ArrayList<>();
      long bytes = 0;
      for (Exchange next; (next = next()) != null; taken.add(waiting.remove())) {
        bytes += next.post.path().length() + next.body.length + 2;
        boolean isFull = !takesBatches() || taken.size() == Limits.BATCH_CALLS_MAX || bytes > Limits.BATCH_BYTES_MAX;
        if (!taken.isEmpty() && (isFull || !next.headers.equals(taken.get(0).headers))) {
          break;
        }
        next.heardAt = silentSince(next);
      }
      return taken;
    }

    private void failWaiting(NoAnswer failure) {
      while (next() != null) {
        http.end(waiting.remove(), failure);
      }
    }
  }

  final Endpoint endpoint;

  private final Http http;
  private final Host host;
  private final Lane alone = new Lane();
  // Releases and completions have lanes of their own, because other writes may wait at the server for their namespace's rate.
  private final Lane releases = new Lane();
  private final Lane completions = new Lane();
  private final Lane operations = new Lane();
  private final Lane calls = new Lane();
  private final Lane values = new Lane();
  private final Lane held = new Lane();
  /** In the order in which they get an idle connection. */
  private final List<Lane> lanes = List.of(alone, releases, completions, operations, calls, values, held);

  private final Set<Connection> connections = new HashSet<>();
  /** The one that was used last comes first, so that spare ones time out. */
  private final Deque<Connection> idle = new ArrayDeque<>();

  private boolean wasReached;

  ConnectionPool(Http http, Endpoint endpoint, Host host) {
    this.http = http;
    this.endpoint = endpoint;
    this.host = host;
  }

  void add(Exchange exchange) {
    // Base64 makes a merged operation a third larger, and it must not wait behind large values for that.
    boolean isLarge = exchange.body.length > 2 * Limits.MERGED_BYTES_MAX || exchange.post.path().equals(Cluster.RANGE_PATH);
    exchange.lane = switch (exchange.post.kind()) {
      case RELEASE -> isLarge ? values : releases;
      case COMPLETION -> isLarge ? values : completions;
      case OPERATION -> isLarge ? values : operations;
      case CALL -> isLarge ? values : calls;
      case HELD -> held;
      default -> alone;
    };
    exchange.lane.waiting.add(exchange);
  }

  /** Sends what can be sent. Returns false if the pool has no connection left, and so can be forgotten. */
  boolean dispatch() {
    lanes.forEach(Lane::dispatch);
    return !connections.isEmpty();
  }

  void advance() {
    List.copyOf(connections).forEach(Connection::advance);
  }

  void checkDeadlines(double moment) {
    List.copyOf(connections).forEach(connection -> connection.checkDeadline(moment));
  }

  void close() {
    connections.forEach(Connection::closeLink);
  }

  void closeIdle() {
    List.copyOf(idle).forEach(Connection::close);
  }

  // ---- What connections report ----

  void onOpened(Connection connection, Lane lane) {
    wasReached = true;
    lane.opening--;
    idle.push(connection);
  }

  void onNotOpened(Connection connection, Lane lane, NoAnswer failure) {
    connections.remove(connection);
    lane.opening--;
    lane.failWaiting(failure);
  }

  void onIdle(Connection connection, Lane lane) {
    lane.busy--;
    idle.push(connection);
  }

  /** The lane is null if the connection was idle. */
  void onClosed(Connection connection, Lane lane) {
    connections.remove(connection);
    if (lane == null) {
      idle.remove(connection);
    } else {
      lane.busy--;
    }
  }

  /** Where one connection has fallen silent, the idle ones are probably dead too. What waits behind it can still go to another server. */
  void onSilence(Lane lane) {
    closeIdle();
    if (lane != alone && lane.heardAt < now() - http.settings.detourTimeout()) {
      lane.failWaiting(NoAnswer.late(false));
    }
  }

  /** A proxy has refused a batch as such. Its calls and later ones go to their own routes. */
  void onNoBatches(Lane lane, List<Exchange> refused) {
    http.pauseBatches();
    for (int i = refused.size() - 1; i >= 0; i--) {
      refused.get(i).connection = null;
      lane.waiting.push(refused.get(i));
      http.checkBy(lane.deadlineOf(refused.get(i)));
    }
  }
}
