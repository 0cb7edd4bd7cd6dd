package conclave.client;

import conclave.client.runtime.Monitor;
import conclave.client.wire.Message;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.Function;

/** Follows the changes of a group, and joins those that come in several messages. */
abstract class GroupFollower<T> extends Follower<T> {
  private final String group;
  private final List<Message> parts = new ArrayList<>();
  private long number;

  GroupFollower(Engine engine, String group, Monitor.Signal changed) {
    super(engine, changed);
    this.group = group;
  }

  /** If the change is whole, the earlier members must be forgotten. */
  abstract void onChange(boolean isWhole, long viewNumber);

  /** Applies the change for which onChange() is called. */
  final <M> void applyTo(Map<String, M> members, Function<Message, M> memberOf) {
    for (Message part : parts) {
      part.messages("left").forEach(left -> members.remove(left.text("name")));
      for (String kind : List.of("joined", "changed")) {
        part.messages(kind).forEach(member -> members.put(member.text("name"), memberOf.apply(member)));
      }
    }
  }

  @Override
  final void begin() {
    parts.clear();
    listen("/v1/group/watch", Message.of("group", group, "number", number));
  }

  @Override
  final boolean startOver() {
    number = 0;
    return true;
  }

  @Override
  final void onMessage(Message change) {
    onServed();
    parts.add(change);
    if (change.flag("more")) {
      return;
    }
    // If a full heap cuts this short, the watch begins again with the whole list.
    number = 0;
    onChange(parts.get(0).flag("whole"), change.number("number"));
    parts.clear();
    number = change.number("number");
  }
}
