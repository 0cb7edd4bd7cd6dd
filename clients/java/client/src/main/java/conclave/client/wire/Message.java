package conclave.client.wire;

import java.util.ArrayList;
import java.util.Base64;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** A protobuf message in its JSON mapping. Fields with their default value are absent, and 64-bit integers arrive as strings. */
public final class Message {
  private final Map<String, Object> fields = new LinkedHashMap<>();

  /** Takes names and values in turns. */
  public static Message of(Object... namesAndValues) {
    Message message = new Message();
    for (int i = 0; i < namesAndValues.length; i += 2) {
      message.set((String) namesAndValues[i], namesAndValues[i + 1]);
    }
    return message;
  }

  /** The value is a String, Number, Boolean, byte array or Message, or a List of those. */
  public Message set(String name, Object value) {
    fields.put(name, value instanceof byte[] bytes ? Base64.getEncoder().encodeToString(bytes) : value);
    return this;
  }

  /** Returns a copy that also has the fields of the other message. */
  public Message with(Message other) {
    Message copy = new Message();
    copy.fields.putAll(fields);
    copy.fields.putAll(other.fields);
    return copy;
  }

  /** Returns a copy that lacks the field. */
  public Message without(String name) {
    Message copy = new Message().with(this);
    copy.fields.remove(name);
    return copy;
  }

  public Map<String, Object> fields() {
    return Collections.unmodifiableMap(fields);
  }

  public boolean has(String name) {
    return fields.get(name) != null;
  }

  public boolean flag(String name) {
    return fields.get(name) instanceof Boolean value && value;
  }

  public String text(String name) {
    return text(name, "");
  }

  public String text(String name, String ifAbsent) {
    return has(name) ? fields.get(name).toString() : ifAbsent;
  }

  public long number(String name) {
    return fields.get(name) instanceof Number value ? value.longValue() : Long.parseLong(text(name, "0"));
  }

  public byte[] bytes(String name) {
    return Base64.getDecoder().decode(text(name));
  }

  public Message message(String name) {
    return fields.get(name) instanceof Message value ? value : new Message();
  }

  public <T> List<T> list(String name, Class<T> type) {
    List<T> elements = new ArrayList<>();
    if (fields.get(name) instanceof List<?> values) {
      values.forEach(value -> elements.add(type.cast(value)));
    }
    return elements;
  }

  public List<Message> messages(String name) {
    return list(name, Message.class);
  }

  @Override
  public String toString() {
    return Json.write(this);
  }
}
