package conclave.jackson;

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.deser.DeserializationProblemHandler;
import conclave.client.Bytes;
import java.io.IOException;
import java.util.Collection;
import java.util.HashMap;
import java.util.Map;

/** A missing field and an unknown one are normal in a rolling deploy, but not if they are one name in two styles. Serves one value. */
final class Spellings extends DeserializationProblemHandler {
  /** For each unknown field, the known one that it resembles. */
  private final Map<String, String> resembled = new HashMap<>();

  @Override
  public boolean handleUnknownProperty(DeserializationContext context, JsonParser parser, JsonDeserializer<?> reader, Object bean,
      String unknown) {
    Collection<Object> names = reader == null ? null : reader.getKnownPropertyNames();
    if (names != null) {
      names.stream().map(String::valueOf).filter(name -> !name.equals(unknown) && lettersOf(name).equalsIgnoreCase(lettersOf(unknown)))
          .forEach(name -> resembled.put(unknown, name));
    }
    return false;
  }

  /** Call this after the value was read. A sender that is renaming a field may write it in both spellings. */
  void check(ObjectMapper mapper, Bytes json) throws IOException {
    if (!resembled.isEmpty()) {
      check(mapper.readTree(json.toArray()));
    }
  }

  private void check(JsonNode node) {
    resembled.forEach((unknown, name) -> {
      if (node.has(unknown) && !node.has(name)) {
        throw new IllegalArgumentException(
            "the field '" + name + "' is missing, but there is '" + unknown + "', which is spelled differently");
      }
    });
    node.forEach(this::check);
  }

  private static String lettersOf(String name) {
    return name.replace("_", "").replace("-", "");
  }
}
