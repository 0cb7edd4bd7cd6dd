package conclave.client.transport;

import conclave.client.RejectedException;
import conclave.client.wire.Message;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** Reads the errors of the JSON API. */
public final class Refusals {
  static final String ANSWER_TOO_LARGE = "APPLIED_BUT_ANSWER_TOO_LARGE";

  /** etcd's methods identify their errors only by text. */
  private static final Map<String, String> REASON_BY_TEXT = Map.of(
      "etcdserver: authentication failed, invalid user ID or password", "UNAUTHENTICATED",
      "etcdserver: authentication is not enabled", "AUTH_NOT_ENABLED",
      "etcdserver: corrupt cluster", "CORRUPT",
      "etcdserver: invalid auth token", "UNAUTHENTICATED",
      "etcdserver: mvcc: database space exceeded", "NO_SPACE",
      "etcdserver: no leader", "NO_QUORUM",
      "etcdserver: permission denied", "PERMISSION_DENIED",
      "etcdserver: revision of auth store is old", "UNAUTHENTICATED",
      "etcdserver: too many requests", "OVERLOADED",
      "etcdserver: user name is empty", "UNAUTHENTICATED");
  /** These came with feature level 6. A server that lacks them keeps the cluster below that level, so no other one would help. */
  private static final Set<String> NEWER_PATHS = Set.of("/v1/pool/update", "/v1/pool/retry", "/v1/queue/enqueue_many", "/v1/queue/create",
      "/v1/queue/update", "/v1/queue/task", "/v1/queue/cancel", "/v1/queue/purge");

  private Refusals() {}

  /** Returns whether another server may be able to handle the request. */
  public static boolean isServerTrouble(RejectedException refusal) {
    return refusal.reason().equals("NO_QUORUM") || refusal.reason().equals("OVERLOADED");
  }

  public static boolean isDenial(RejectedException refusal) {
    return refusal.reason().equals("PERMISSION_DENIED") || refusal.reason().equals("NAMESPACE_CLOSED");
  }

  /** Throws if the response is no refusal by Conclave, and so says nothing about the outcome. */
  static RejectedException read(String path, long status, Message response) throws NoAnswer {
    // A stream reports its error in its last line.
    if (response.message("error").has("http_code")) {
      return read(path, response.message("error").number("http_code"), response.message("error"));
    }
    String text = response.text("message", "HTTP " + status);
    List<Object> details = response.list("details", Object.class);
    if (!details.isEmpty() && details.get(0) instanceof Message detail && detail.has("reason")) {
      return new RejectedException(detail.text("reason"), withoutPrefix(text, detail.text("reason") + ": "));
    }
    if (text.startsWith(ANSWER_TOO_LARGE)) {
      return new RejectedException(ANSWER_TOO_LARGE, "the answer is too large: read fewer keys in one request");
    }
    String plain = withoutPrefix(text, "etcdserver: ");
    if (REASON_BY_TEXT.containsKey(text)) {
      return new RejectedException(REASON_BY_TEXT.get(text), plain);
    }
    boolean hasCode = response.has("code");
    if (status == 404 && !hasCode) {
      if (NEWER_PATHS.contains(path)) {
        return new RejectedException("NOT_YET", "the server is too old for " + path + "; upgrade all servers of the cluster");
      }
      throw new NoAnswer("it does not serve " + path + ", so it is an older Conclave or another program");
    }
    if (status < 400 || status >= 499 || status == 408 || (status == 429 && !hasCode)) {
      throw new NoAnswer(text);
    }
    return new RejectedException(hasCode ? "GRPC_" + response.text("code") : "HTTP_" + status, plain);
  }

  private static String withoutPrefix(String text, String prefix) {
    return text.startsWith(prefix) ? text.substring(prefix.length()) : text;
  }
}
