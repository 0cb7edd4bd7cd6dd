package conclave.client.transport;

import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Names one history of a cluster. The generation zero stands for any. */
public record ClusterName(long id, long generation) {
  private static final Pattern FORM = Pattern.compile("(?:0x)?([0-9a-f]{1,16})(?:-(?:0x)?([0-9a-f]{1,16}))?");

  /** Returns null if the text is no name. */
  public static ClusterName parse(String text) {
    Matcher found = FORM.matcher(text.strip().toLowerCase(Locale.ROOT));
    long id = found.matches() ? Long.parseUnsignedLong(found.group(1), 16) : 0;
    return id == 0 ? null : new ClusterName(id, found.group(2) == null ? 0 : Long.parseUnsignedLong(found.group(2), 16));
  }

  boolean matches(ClusterName other) {
    return id == other.id && (generation == other.generation || generation == 0 || other.generation == 0);
  }

  @Override
  public String toString() {
    return Long.toHexString(id) + (generation == 0 ? "" : "-" + Long.toHexString(generation));
  }
}
