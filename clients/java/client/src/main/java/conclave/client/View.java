package conclave.client;

import java.util.List;

/**
 * The members of a group at one moment.
 *
 * @param number views with equal numbers have equal members
 * @param members sorted by name
 */
public record View(long number, List<Member> members) {
  /**
   * A member of a group.
   *
   * @param name unique within the group
   * @param value what it has joined with, or its latest update
   * @param session the id of its session
   */
  public record Member(String name, Bytes value, long session) {}

  /** Copies the list. */
  public View {
    members = List.copyOf(members);
  }
}
