package conclave.client.transport;

import conclave.client.RejectedException;
import conclave.client.wire.Message;
import conclave.client.wire.Reasons;
import java.util.List;
import java.util.Set;
import java.util.regex.Pattern;

/** Reads the errors of the JSON API. */
public final class Refusals {
  static final String ANSWER_TOO_LARGE = "APPLIED_BUT_ANSWER_TOO_LARGE";

  /** How a server answers a route that it lacks, alone and in a batch. A proxy that has lost its route uses other words. */
  private static final Set<String> UNKNOWN_ROUTE = Set.of("HTTP 404: not found", "no such route");

  /** A proxy's page has no code, or none of gRPC's. A request that is too large for it will always be. */
  static final Pattern ERROR_PAGE = Pattern.compile("HTTP_(?!413$)|GRPC_(?!([1-9]|1[0-6])$)");

  private Refusals() {}

  /** Returns whether another server may be able to handle the request. */
  public static boolean isServerTrouble(RejectedException refusal) {
    return Reasons.SERVER_TROUBLE.contains(refusal.reason());
  }

  public static boolean isDenial(RejectedException refusal) {
    return Reasons.DENIAL.contains(refusal.reason());
  }

  /** Throws if the response is no refusal by Conclave, and so says nothing about the outcome. */
  static RejectedException read(String path, long status, Message response) throws NoAnswer {
    // A stream reports its error in its last line.
    if (response.message("error").has("http_code")) {
      return read(path, response.message("error").number("http_code"), response.message("error"));
    }
    String text = response.text("message", "HTTP " + status);
    String sent = sentReason(response);
    if (!sent.isEmpty()) {
      return new RejectedException(sent, withoutPrefix(text, sent + ": "));
    }
    String listed = Reasons.ofText(text);
    if (listed.equals(ANSWER_TOO_LARGE)) {
      return new RejectedException(ANSWER_TOO_LARGE, "the answer is too large: read fewer keys in one request");
    }
    String plain = withoutPrefix(text, "etcdserver: ");
    if (!listed.isEmpty()) {
      return new RejectedException(listed, plain);
    }
    boolean hasCode = response.has("code");
    if (status == 404 && !hasCode) {
      if (UNKNOWN_ROUTE.contains(text) && path.startsWith("/v1/")) {
        return new RejectedException("NOT_YET", "the server is too old for " + path + "; upgrade all servers of the cluster");
      }
      throw new NoAnswer("it does not serve " + path + ", so it is a proxy without that route, or another program");
    }
    if (status < 400 || status >= 499 || status == 408 || (status == 429 && !hasCode)) {
      throw new NoAnswer(text);
    }
    return new RejectedException(hasCode ? "GRPC_" + response.text("code") : "HTTP_" + status, plain);
  }

  /** The cause is formatted as Go formats a status. It throws if the watch should begin again, which logs in first. */
  public static RejectedException ofCancelledWatch(String cause) throws NoAnswer {
    String text = textOfStatus(cause);
    String reason = Reasons.ofText(text);
    if (text.isEmpty() || reason.equals("UNAUTHENTICATED")) {
      throw new NoAnswer("it has cancelled the watch: " + text);
    }
    // Otherwise a namespace has all the watches that it may have, or the request is invalid.
    String unlisted = cause.contains("ResourceExhausted") ? "GRPC_8" : "GRPC_3";
    return new RejectedException(reason.isEmpty() ? unlisted : reason, withoutPrefix(text, "etcdserver: "));
  }

  static String reasonOfCancelledWatch(String cause) {
    return Reasons.ofText(textOfStatus(cause));
  }

  private static String textOfStatus(String cause) {
    return cause.replaceFirst("^rpc error: code = \\w+ desc = ", "");
  }

  /** Returns the reason in the details of an error, also of a stream's, or an empty string. */
  static String sentReason(Message response) {
    Message error = response.message("error").has("http_code") ? response.message("error") : response;
    List<Object> details = error.list("details", Object.class);
    return !details.isEmpty() && details.get(0) instanceof Message detail ? detail.text("reason") : "";
  }

  private static String withoutPrefix(String text, String prefix) {
    return text.startsWith(prefix) ? text.substring(prefix.length()) : text;
  }
}
