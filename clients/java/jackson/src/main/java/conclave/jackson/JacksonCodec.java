package conclave.jackson;

import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.exc.InvalidDefinitionException;
import com.fasterxml.jackson.databind.exc.MismatchedInputException;
import com.fasterxml.jackson.databind.exc.ValueInstantiationException;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;
import conclave.client.Bytes;
import conclave.client.JsonCodec;
import java.io.IOException;
import java.util.Map;
import java.util.Objects;

/** Converts the arguments and results of jobs with Jackson 2. Its errors name the field, and never quote a value. */
public final class JacksonCodec implements JsonCodec {
  private final ObjectMapper mapper;

  /** Writes dates and times in ISO 8601 and durations in seconds, as Python's library does, and refuses a fraction for an integer. */
  public JacksonCodec() {
    this(JsonMapper.builder().addModule(new JavaTimeModule()).disable(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS)
        .disable(DeserializationFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE, DeserializationFeature.ACCEPT_FLOAT_AS_INT).build());
  }

  /** Uses a copy of your mapper, which always ignores unknown fields, and refuses what Jackson would change without an error. */
  public JacksonCodec(ObjectMapper mapper) {
    this.mapper = new ExactMapper(Objects.requireNonNull(mapper));
  }

  @Override
  public Bytes encode(Object value) {
    try {
      return Bytes.of(mapper.writeValueAsBytes(value));
    } catch (IOException error) {
      throw refusal(error, "cannot be written as JSON");
    }
  }

  @Override
  public <T> T decode(Bytes json, Class<T> type) {
    try {
      Spellings spellings = new Spellings();
      T value = mapper.readerFor(type).withHandler(spellings).readValue(json.toArray());
      spellings.check(mapper, json);
      return value;
    } catch (IOException error) {
      throw refusal(error, "is not valid JSON, or is out of range");
    }
  }

  @Override
  public void checkArrival(Object sent, Object arrived) {
    new Arrival(mapper).check(sent, arrived);
  }

  /** Jackson's own messages quote values, which must stay out of lists and logs. So its exception is not the cause either. */
  private static IllegalArgumentException refusal(IOException error, String otherwise) {
    String problem = otherwise;
    if (error instanceof ExactScalar.Inexact inexact) {
      problem = inexact.getOriginalMessage();
    } else if (error instanceof InvalidDefinitionException definition) {
      problem = "has a type that Jackson cannot convert: " + definition.getOriginalMessage();
    } else if (error instanceof ValueInstantiationException refused && refused.getCause() != null) {
      problem = "is refused by the constructor of " + refused.getType().getRawClass().getSimpleName() + " with "
          + refused.getCause().getClass().getSimpleName();
    } else if (error instanceof MismatchedInputException mismatch && mismatch.getTargetType() != null) {
      problem = "is not a valid " + mismatch.getTargetType().getSimpleName();
    }
    String path = error instanceof JsonMappingException mapping ? pathOf(mapping) : "";
    return new IllegalArgumentException((path.isEmpty() ? "the value " : "the field '" + path + "' ") + problem);
  }

  private static String pathOf(JsonMappingException error) {
    StringBuilder path = new StringBuilder();
    for (JsonMappingException.Reference step : error.getPath()) {
      if (step.getFieldName() == null) {
        path.append('[').append(step.getIndex()).append(']');
      } else if (step.getFrom() instanceof Map) {
        // The keys of a map are data too.
        path.append("[...]");
      } else {
        path.append(path.isEmpty() ? "" : ".").append(step.getFieldName());
      }
    }
    return path.toString();
  }
}
