package conclave.client.transport;

import static conclave.client.runtime.Clock.now;
import static conclave.client.runtime.Threads.LOG;
import static java.lang.System.Logger.Level.WARNING;
import static java.util.stream.Collectors.joining;

import conclave.client.RejectedException;
import conclave.client.core.Operations;
import conclave.client.wire.Reasons;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BiFunction;
import java.util.function.Supplier;

/**
 * Moves to a server that the inquiry has found with a leader, and warns once per outage. Without such news, it goes through the endpoints
 * until one works. Learned addresses then get a turn whenever all given ones have failed, and that turn is short, because a load balancer
 * or a firewall may keep them out of reach.
 */
public final class Failover {
  /** One stay with an endpoint. */
  public record Target(Endpoint endpoint, long number) {}

  private record Cause(String reason, String message) {}

  /** What the failovers of one client share, since each watch and session has its own. */
  static final class Outage {
    /** The given endpoints that have not worked since they failed. */
    private final Set<Endpoint> failed = ConcurrentHashMap.newKeySet();
    private final AtomicBoolean isReported = new AtomicBoolean();

    /** Makes a random order, with those that are known to fail last. */
    private void shuffle(List<Endpoint> endpoints) {
      Collections.shuffle(endpoints, ThreadLocalRandom.current());
      endpoints.sort(Comparator.comparing(Set.copyOf(failed)::contains));
    }
  }

  private final Settings settings;
  private final Outage outage;
  private final Supplier<List<Endpoint>> learned;
  /** Returns where the inquiry would go from an endpoint that has failed, given the time of the last success, or null. */
  private final BiFunction<Endpoint, Double, Endpoint> successorOf;

  private final Map<Endpoint, Cause> causes = new LinkedHashMap<>();
  /** The given endpoints, beginning with the one that was used last. */
  private final List<Endpoint> order;

  private volatile Target target;
  private int learnedIndex = ThreadLocalRandom.current().nextInt();
  /** How often a given endpoint has failed in this outage, and how often since the learned ones last had their turn. */
  private long failures;
  private long failuresInRound;

  private int learnedLeft;
  private double learnedUntil;
  private double workedAt = Double.NEGATIVE_INFINITY;

  Failover(Settings settings, Outage outage, Supplier<List<Endpoint>> learned, BiFunction<Endpoint, Double, Endpoint> successorOf) {
    this.settings = settings;
    this.learned = learned;
    this.successorOf = successorOf;
    this.outage = outage;
    order = new ArrayList<>(settings.endpoints());
    outage.shuffle(order);
    target = new Target(order.get(0), 0);
  }

  public Target target() {
    return target;
  }

  /** Moves on from a server that may well be working. A learned one is kept, because the given ones have failed. */
  public synchronized void advance() {
    if (!target.endpoint().isLearned()) {
      moveToGiven();
    }
  }

  /** Goes to a server that is known to work. This counts as no failure. */
  public synchronized void turnTo(Endpoint endpoint) {
    Collections.rotate(order, endpoint.isLearned() ? 0 : -order.indexOf(endpoint));
    moveTo(endpoint);
  }

  public synchronized void onSuccess() {
    workedAt = now();
    failures = 0;
    failuresInRound = 0;
    learnedLeft = 0;
    causes.clear();
    outage.failed.remove(target.endpoint());
    outage.isReported.set(false);
  }

  /** Moves to the next server, and returns how many seconds to wait before trying it. */
  public synchronized double onFailure(Target failed, Exception error) {
    int servers = settings.endpoints().size();
    // Concurrent calls fail together, and only the first of them counts.
    if (failed.number() == target.number()) {
      causes.put(failed.endpoint(),
          error instanceof RejectedException refusal
              ? new Cause(refusal.reason(), refusal.detail()) : new Cause("NO_SERVER", error.getMessage()));
      List<Endpoint> known = learned.get();
      causes.keySet().removeIf(endpoint -> endpoint.isLearned() && !known.contains(endpoint));
      // In one fixed order, all clients of a server would go to the same one, and a rolling restart would gather them all.
      if (failures == 0) {
        outage.shuffle(order.subList(1, servers));
      }
      if (!failed.endpoint().isLearned()) {
        outage.failed.add(failed.endpoint());
        if (++failures == servers + 2L && !outage.isReported.getAndSet(true)) {
          LOG.log(WARNING, "Conclave: " + trouble() + "; still trying");
        }
        // A lone endpoint is often a load balancer, which may only have dropped a connection.
        boolean getsSecondTry = failures == 1 && !(error instanceof NoAnswer silence && silence.isTimeout());
        if (++failuresInRound >= servers && !getsSecondTry) {
          failuresInRound = 0;
          learnedLeft = known.size();
          learnedUntil = now() + settings.detourTimeout() / 2;
        }
      }
      Endpoint found = successorOf.apply(failed.endpoint(), workedAt);
      if (found != null) {
        turnTo(found);
      } else if (learnedLeft > 0 && now() < learnedUntil && !known.isEmpty()) {
        learnedLeft--;
        moveTo(known.get(Math.floorMod(learnedIndex++, known.size())));
      } else {
        learnedLeft = 0;
        moveToGiven();
      }
    }
    return failures <= servers || target.endpoint().isLearned() ? 0 : Math.min(Operations.RETRY_DELAY, settings.ttl() / 10);
  }

  private void moveToGiven() {
    Collections.rotate(order, -1);
    moveTo(order.get(0));
  }

  private void moveTo(Endpoint endpoint) {
    target = new Target(endpoint, target.number() + 1);
  }

  /** A server that refuses says more about the cluster than one that does not answer. */
  public synchronized String reason() {
    return causes.values().stream().map(Cause::reason).filter(Reasons.TRANSIENT::contains).findFirst().orElse("NO_SERVER");
  }

  public synchronized String trouble() {
    String listed = causes.entrySet().stream().map(each -> each.getKey() + ": " + each.getValue().message()).collect(joining("; "));
    // A server's refusal of the certificate may look like any broken connection.
    ClientCertificate certificate = settings.certificate();
    String expiry = certificate != null && certificate.hasExpired() ? "; " + certificate.complaint() : "";
    return "no server is available: " + (causes.isEmpty() ? target().endpoint() + ": no answer in time" : listed) + expiry;
  }
}
