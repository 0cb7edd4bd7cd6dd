package conclave.jackson;

import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.deser.BeanDeserializerBuilder;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.module.SimpleModule;

/** A copy of a mapper that refuses what Jackson would change without an error. {@code copy()} fails for most subclasses of a mapper. */
final class ExactMapper extends ObjectMapper {
  private static final long serialVersionUID = 1;

  ExactMapper(ObjectMapper original) {
    super(original);
    disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES);
    enable(DeserializationFeature.FAIL_ON_TRAILING_TOKENS, DeserializationFeature.FAIL_ON_NULL_FOR_PRIMITIVES);
    registerModule(new SimpleModule(ExactMapper.class.getName()).setDeserializerModifier(new Modifier()));
  }

  private final class Modifier extends BeanDeserializerModifier {
    private static final long serialVersionUID = 1;

    /** With {@code ignoreUnknown}, {@link Spellings} would not hear of an unknown field. It is ignored all the same. */
    @Override
    public BeanDeserializerBuilder updateBuilder(DeserializationConfig config, BeanDescription bean, BeanDeserializerBuilder builder) {
      builder.setIgnoreUnknownProperties(false);
      return builder;
    }

    @Override
    public JsonDeserializer<?> modifyDeserializer(DeserializationConfig config, BeanDescription bean, JsonDeserializer<?> reader) {
      // The bean's class is long for a Long too.
      Class<?> type = reader.handledType();
      return type != null && ExactScalar.covers(type) ? exact(type, reader) : reader;
    }

    @Override
    public JsonDeserializer<?> modifyEnumDeserializer(DeserializationConfig config, JavaType type, BeanDescription bean,
        JsonDeserializer<?> reader) {
      return exact(type.getRawClass(), reader);
    }

    /** The application's own deserializer decides for itself. */
    private JsonDeserializer<?> exact(Class<?> type, JsonDeserializer<?> reader) {
      boolean isJacksons = reader.getClass().getName().startsWith("com.fasterxml.jackson.");
      return isJacksons ? new ExactScalar(ExactMapper.this, type, reader, null) : reader;
    }
  }
}
