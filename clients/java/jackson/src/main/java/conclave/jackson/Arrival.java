package conclave.jackson;

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.ser.std.BeanSerializerBase;
import java.io.IOException;
import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.stream.IntStream;

/** Compares what a sender has passed with what the receiver would get. Constructors run on both sides, and may change it. */
final class Arrival {
  private final ObjectMapper mapper;
  /** An object may refer back to its owner. */
  private final Set<Object> open = Collections.newSetFromMap(new IdentityHashMap<>());

  Arrival(ObjectMapper mapper) {
    this.mapper = mapper;
  }

  void check(Object sent, Object arrived) {
    changeOf(sent, arrived).ifPresent(path -> {
      throw new IllegalArgumentException(
          (path.isEmpty() ? "the value" : "the field '" + path.replaceFirst("^\\.", "") + "'") + " would not arrive as it is");
    });
  }

  /** Returns the path of the first difference that matters. */
  private Optional<String> changeOf(Object sent, Object arrived) {
    if (sent == null || arrived == null) {
      // A mapper may leave out what is empty.
      return changedUnless(isEmpty(sent) && isEmpty(arrived));
    }
    if (sent instanceof byte[] || !open.add(sent)) {
      return Optional.empty();
    }
    try {
      if (sent instanceof Map<?, ?> map && arrived instanceof Map<?, ?> other) {
        return map.size() == other.size() ? changeInMap(map, other) : Optional.of("");
      }
      if (elementsOf(sent) != null && elementsOf(arrived) != null) {
        return changeInElements(elementsOf(sent), elementsOf(arrived));
      }
      if (isBean(sent)) {
        // What an Object holds arrives as plain JSON values, as its receiver expects.
        return sent.getClass() == arrived.getClass() ? changeInFields(sent, arrived) : changedUnless(arrived instanceof Map);
      }
      return changedUnless(isSame(sent, arrived));
    } finally {
      open.remove(sent);
    }
  }

  private Optional<String> changeInMap(Map<?, ?> sent, Map<?, ?> arrived) {
    // A sorted map would refuse to look for a key of another class.
    Map<?, ?> others = new HashMap<>(arrived);
    return sent.entrySet().stream().filter(entry -> others.containsKey(entry.getKey()))
        .flatMap(entry -> changeOf(entry.getValue(), others.get(entry.getKey())).stream()).findFirst().map(path -> "[...]" + path);
  }

  private Optional<String> changeInElements(Collection<?> sent, Collection<?> arrived) {
    if (sent.size() != arrived.size()) {
      return Optional.of("");
    }
    if (arrived instanceof Set) {
      Set<?> others = new HashSet<>(arrived);
      return changedUnless(
          sent.stream().allMatch(each -> others.contains(each) || others.stream().anyMatch(other -> changeOf(each, other).isEmpty())));
    }
    Iterator<?> others = arrived.iterator();
    int index = 0;
    for (Object each : sent) {
      Optional<String> change = changeOf(each, others.next());
      if (change.isPresent()) {
        return Optional.of("[" + index + "]" + change.get());
      }
      index++;
    }
    return Optional.empty();
  }

  private Optional<String> changeInFields(Object sent, Object arrived) {
    for (Class<?> type = sent.getClass(); type != null; type = type.getSuperclass()) {
      for (Field field : type.getDeclaredFields()) {
        if ((field.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) == 0 && !field.isSynthetic() && field.trySetAccessible()) {
          Object value = valueOf(field, sent);
          // A constructor may give a field that is null its default.
          Optional<String> change = value == null ? Optional.empty() : changeOf(value, valueOf(field, arrived));
          if (change.isPresent()) {
            return Optional.of("." + field.getName() + change.get());
          }
        }
      }
    }
    return Optional.empty();
  }

  private boolean isSame(Object sent, Object arrived) {
    if (sent instanceof ZonedDateTime time && arrived instanceof ZonedDateTime other) {
      return time.isEqual(other);
    }
    if (sent instanceof OffsetDateTime time && arrived instanceof OffsetDateTime other) {
      return time.isEqual(other);
    }
    if (sent.equals(arrived) || sent.getClass() == Object.class) {
      return true;
    }
    if ((sent instanceof Double || sent instanceof Float) && arrived instanceof String) {
      // NaN in an Object.
      return false;
    }
    try {
      return mapper.readTree(mapper.writeValueAsBytes(sent)).equals(mapper.readTree(mapper.writeValueAsBytes(arrived)));
    } catch (IOException error) {
      // It is no part of the JSON, as a lock is not.
      return true;
    }
  }

  private boolean isBean(Object value) {
    try {
      return !(value instanceof Enum)
          && mapper.getSerializerProviderInstance().findValueSerializer(value.getClass()) instanceof BeanSerializerBase;
    } catch (JsonProcessingException error) {
      return false;
    }
  }

  private static Object valueOf(Field field, Object owner) {
    try {
      return field.get(owner);
    } catch (IllegalAccessException error) {
      throw new IllegalStateException(error);
    }
  }

  private static Collection<?> elementsOf(Object value) {
    if (value.getClass().isArray()) {
      return IntStream.range(0, Array.getLength(value)).mapToObj(index -> Array.get(value, index)).toList();
    }
    return value instanceof Collection<?> elements ? elements : null;
  }

  private static boolean isEmpty(Object value) {
    return value == null || List.of(List.of(), Set.of(), Map.of(), Optional.empty()).contains(value);
  }

  private static Optional<String> changedUnless(boolean isSame) {
    return isSame ? Optional.empty() : Optional.of("");
  }
}
