package conclave.client.transport;

import static conclave.client.runtime.Clock.now;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import conclave.client.RejectedException;
import conclave.client.runtime.Clock;
import conclave.client.runtime.Threads;
import conclave.client.wire.Limits;
import conclave.client.wire.Message;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;

/**
 * Makes a client talk to one cluster, although its endpoints may belong to several (safety rule 10).
 *
 * <p>Before the first call, all endpoints are asked which cluster they belong to. The client chooses the one live cluster, and refuses to
 * choose between two. Every call then names that cluster, so a server of another one refuses it. Such a refusal starts a new discovery, and
 * the client moves on only if its cluster is no longer live, as after a restore.
 */
final class ClusterChoice {
  /** The status is zero if the endpoint could not be reached. */
  record Answer(Endpoint endpoint, int status, ClusterName name, boolean hasLeader, String voter, long voters,
      String replacedLeader, boolean takesBusySessions) {
    Answer(Endpoint endpoint, int status) {
      this(endpoint, status, null, false, "", 0, "", false);
    }
  }

  private record Found(List<Answer> answers) {
    ClusterName name() {
      return answers.stream().map(Answer::name).filter(name -> name.generation() != 0).findFirst().orElse(answers.get(0).name());
    }

    boolean hasLeader() {
      return answers.stream().anyMatch(Answer::hasLeader);
    }

    /** It has a leader, or a majority of its voters answer and will elect one. */
    boolean isLive() {
      long answering = answers.stream().map(Answer::voter).filter(voter -> !voter.isEmpty()).distinct().count();
      return hasLeader() || answering > answers.stream().mapToLong(Answer::voters).max().orElse(0) / 2;
    }

    @Override
    public String toString() {
      return answers.get(0).endpoint() + " belongs to " + name();
    }
  }

  volatile boolean hasFoundCluster;

  private final Settings settings;
  private final Http http;
  private final Threads threads;
  private final Map<Endpoint, String> skipped = new HashMap<>();
  private final Map<Endpoint, Answer> lastAnswers = new HashMap<>();
  private final CompletableFuture<String> noDiscovery = CompletableFuture.completedFuture("");
  private ClusterName chosen;
  private boolean isMade;
  private CompletableFuture<String> discovery;
  private double discoveredAt = Double.NEGATIVE_INFINITY;

  ClusterChoice(Settings settings, Http http, Threads threads) {
    this.settings = settings;
    this.http = http;
    this.threads = threads;
    chosen = settings.cluster();
    // A single endpoint leaves nothing to choose.
    isMade = settings.endpoints().size() == 1;
  }

  /** Returns the discovery that a call must wait for, which is mostly done. A learned address has no part in the choice. */
  synchronized CompletableFuture<String> awaitedDiscovery(Endpoint endpoint) {
    return isMade || endpoint.isLearned() ? noDiscovery : startDiscovery();
  }

  /** Returns the cluster's name for a call, which may be empty. If no cluster is live, the call gets the server's own explanation. */
  synchronized String headerFor(Endpoint endpoint, CompletableFuture<String> awaited) throws NoAnswer {
    if (awaited.isCompletedExceptionally()) {
      throw NoAnswer.notSent("an error in this process has ended the search for its cluster");
    }
    if (!awaited.join().isEmpty()) {
      throw new RejectedException("CLUSTERS_DIFFER", awaited.join());
    }
    if (endpoint.isLearned()) {
      if (!allows(endpoint.learnedFrom())) {
        throw NoAnswer.notSent("it belongs to a cluster that this client has left");
      }
      return endpoint.learnedFrom().toString();
    }
    if (!skipped.isEmpty() && skipped.containsKey(endpoint) && now() < discoveredAt + Limits.SKIP_FOR) {
      throw NoAnswer.notSent(skipped.get(endpoint));
    }
    return chosen == null ? "" : chosen.toString();
  }

  synchronized boolean allows(ClusterName cluster) {
    return chosen == null || chosen.matches(cluster);
  }

  synchronized void onWrongCluster(Endpoint endpoint) {
    if (!endpoint.isLearned() && settings.endpoints().size() > 1 && now() >= discoveredAt + Limits.DISCOVERY_INTERVAL_MIN) {
      startDiscovery();
    }
  }

  /** Returns an empty string unless the endpoint is known to be a voter of the chosen cluster. */
  synchronized String voterAt(Endpoint endpoint) {
    Answer known = lastAnswers.get(endpoint);
    return known != null && chosen != null && chosen.matches(known.name()) ? known.voter() : "";
  }

  synchronized void remember(Answer answer) {
    if (answer.name() != null && !answer.endpoint().isLearned()) {
      lastAnswers.put(answer.endpoint(), answer);
    }
  }

  /** Concurrent calls share one discovery, which continues even if they give up. */
  private CompletableFuture<String> startDiscovery() {
    if (discovery == null || discovery.isDone()) {
      discovery = threads.async(() -> choose(askAll()));
    }
    return discovery;
  }

  /** Returns why no choice may be made, or an empty string. */
  private synchronized String choose(Map<Endpoint, Answer> answers) {
    List<Found> live = liveClusters(answers);
    List<Found> own = live.stream().filter(cluster -> isMade && cluster.name().equals(chosen)).toList();
    List<Found> candidates = own.isEmpty() ? live : own;
    answers.values().forEach(this::remember);
    discoveredAt = now();
    skipped.clear();
    settings.endpoints().stream().filter(each -> !answers.containsKey(each)).forEach(each -> skipped.put(each, "no answer in time"));
    if (candidates.size() > 1) {
      return "the endpoints belong to different clusters, which could both grant a lock: " + candidates.get(0) + ", and "
          + candidates.get(1) + ". Stop the wrong cluster, or name the right one in CONCLAVE_CLUSTER_ID";
    }
    isMade |= !candidates.isEmpty();
    for (Found cluster : candidates) {
      chosen = cluster.name();
      hasFoundCluster = true;
      for (Answer answer : answers.values()) {
        if (cluster.hasLeader() && !(answer.hasLeader() && cluster.answers().contains(answer))) {
          skipped.put(answer.endpoint(), "it has no quorum, or belongs to another cluster");
        }
      }
    }
    return "";
  }

  /** Leaves out the endpoints that are silent. */
  private Map<Endpoint, Answer> askAll() throws InterruptedException {
    List<Endpoint> endpoints = settings.endpoints().stream().distinct().toList();
    BlockingQueue<Answer> arrived = new LinkedBlockingQueue<>();
    List<Future<?>> questions = new ArrayList<>();
    endpoints.forEach(endpoint -> questions.add(threads.start(() -> arrived.add(identify(endpoint, Clock.NEVER)))));
    Map<Endpoint, Answer> answers = new LinkedHashMap<>();
    double deadline = now() + settings.timeout() / 3;
    while (answers.size() < endpoints.size()) {
      Answer answer = arrived.poll(Clock.nanosUntil(deadline), NANOSECONDS);
      if (answer == null) {
        break;
      }
      answers.put(answer.endpoint(), answer);
      if (answer.status() != 0) {
        boolean hasMajority = liveClusters(answers).stream().anyMatch(cluster -> cluster.answers().size() > endpoints.size() / 2);
        deadline = Math.min(deadline, now() + (hasMajority ? Limits.DISCOVERY_SILENCE_BESIDE_MAJORITY : Limits.DISCOVERY_SILENCE_MAX));
      }
    }
    questions.forEach(question -> question.cancel(true));
    return answers;
  }

  Answer identify(Endpoint endpoint, double timeout) {
    try {
      Exchange.Reply reply = http.ask(endpoint, Identity.question(timeout), "", "");
      if (reply.status() != 200) {
        return new Answer(endpoint, reply.status());
      }
      Message answer = reply.message();
      ClusterName name = Identity.clusterIn(answer);
      return new Answer(endpoint, 200, name, answer.flag("has_leader"), answer.text("voter_id"), answer.number("voters"),
          answer.text("replaced_leader_id"), answer.flag("takes_busy_sessions"));
    } catch (NoAnswer | InterruptedException | NumberFormatException error) {
      return new Answer(endpoint, 0);
    }
  }

  private List<Found> liveClusters(Map<Endpoint, Answer> answers) {
    List<Found> clusters = new ArrayList<>();
    for (Answer answer : answers.values()) {
      if (answer.name() != null && (settings.cluster() == null || settings.cluster().matches(answer.name()))) {
        clusters.stream().filter(known -> known.name().matches(answer.name())).findFirst()
            .ifPresentOrElse(known -> known.answers().add(answer), () -> clusters.add(new Found(new ArrayList<>(List.of(answer)))));
      }
    }
    return clusters.stream().filter(Found::isLive).toList();
  }
}
