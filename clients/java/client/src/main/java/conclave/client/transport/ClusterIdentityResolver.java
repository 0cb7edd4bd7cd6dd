package conclave.client.transport;

import conclave.client.wire.Message;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/** Finds the cluster's id and generation where no discovery has, as with a single endpoint. */
final class ClusterIdentityResolver {
  private final Http http;
  private final Map<Endpoint, CompletableFuture<String>> questions = new HashMap<>();
  /** This is kept until a server refuses it. */
  private volatile ClusterName known;

  ClusterIdentityResolver(Http http) {
    this.http = http;
  }

  /** Completes the chosen name, which may be empty. It stays as it is if a proxy refuses the question. */
  CompletableFuture<String> complete(Endpoint endpoint, String header) {
    ClusterName chosen = ClusterName.parse(header);
    if (chosen != null && chosen.generation() != 0) {
      return CompletableFuture.completedFuture(header);
    }
    return find(endpoint).thenApply(found -> chosen == null || (!found.isEmpty() && chosen.matches(ClusterName.parse(found)))
        ? found : header);
  }

  void onWrongCluster() {
    known = null;
  }

  /** Concurrent calls share one question, which continues even if they give up. */
  private synchronized CompletableFuture<String> find(Endpoint endpoint) {
    ClusterName name = known;
    if (name != null) {
      return CompletableFuture.completedFuture(name.toString());
    }
    questions.values().removeIf(CompletableFuture::isDone);
    return questions.computeIfAbsent(endpoint, absent -> http.threads.async(() -> ask(endpoint)));
  }

  private String ask(Endpoint endpoint) throws NoAnswer, InterruptedException {
    Exchange.Reply reply = http.ask(endpoint, Identity.question(http.settings.timeout() / 3), "", "");
    Message answer = reply.status() == 200 ? reply.message() : new Message();
    ClusterName name = Identity.clusterIn(answer);
    if (answer.flag("has_leader")) {
      known = name;
    }
    return name == null ? "" : name.toString();
  }
}
