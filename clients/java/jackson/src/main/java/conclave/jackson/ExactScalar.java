package conclave.jackson;

import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.databind.BeanProperty;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.deser.std.DelegatingDeserializer;
import com.fasterxml.jackson.databind.deser.std.EnumDeserializer;
import com.fasterxml.jackson.databind.util.ClassUtil;
import java.io.IOException;
import java.math.BigDecimal;
import java.math.MathContext;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.util.Set;
import java.util.regex.Pattern;

/** Reads a number, an enum or a local time as Jackson does, and refuses it if the result is not what the JSON says. */
final class ExactScalar extends DelegatingDeserializer {
  /** Its message quotes no value. */
  static final class Inexact extends JsonMappingException {
    private static final long serialVersionUID = 1;

    Inexact(JsonParser parser, String problem) {
      super(parser, problem);
    }
  }

  private static final long serialVersionUID = 1;
  private static final Pattern TIME_OF_DAY = Pattern.compile("\\d{4}-\\d\\d-\\d\\dT.*[1-9].*");

  private final ObjectMapper mapper;
  private final Class<?> type;
  private final JsonFormat.Shape shape;

  ExactScalar(ObjectMapper mapper, Class<?> type, JsonDeserializer<?> reader, JsonFormat.Shape shape) {
    super(reader);
    this.mapper = mapper;
    this.type = type;
    this.shape = shape;
  }

  /** Jackson reads the numbers in an {@code Object} with the deserializer of {@code Number}. */
  static boolean covers(Class<?> type) {
    return type.isPrimitive() || ClassUtil.primitiveType(type) != null
        || Set.of(Number.class, LocalDate.class, LocalDateTime.class).contains(type);
  }

  @Override
  protected JsonDeserializer<?> newDelegatingInstance(JsonDeserializer<?> reader) {
    return new ExactScalar(mapper, type, reader, shape);
  }

  @Override
  public JsonDeserializer<?> createContextual(DeserializationContext context, BeanProperty property) throws JsonMappingException {
    return new ExactScalar(mapper, type, context.handleSecondaryContextualization(_delegatee, property, context.constructType(type)),
        findFormatOverrides(context, property, type).getShape());
  }

  /** A field that a rolling deploy has added or removed is zero, although null is refused. */
  @Override
  public Object getAbsentValue(DeserializationContext context) throws JsonMappingException {
    return type.isPrimitive() ? ClassUtil.defaultValue(type) : _delegatee.getAbsentValue(context);
  }

  @Override
  public Object deserialize(JsonParser parser, DeserializationContext context) throws IOException {
    JsonToken token = parser.currentToken();
    if (token == null || !token.isScalarValue()) {
      return _delegatee.deserialize(parser, context);
    }
    String text = parser.getText();
    Object value = _delegatee.deserialize(parser, context);
    if (value instanceof Double || value instanceof Float) {
      // A mapper may allow NaN without quotes.
      if (token.isNumeric() && Character.isDigit(text.charAt(text.length() - 1)) && !fits((Number) value, new BigDecimal(text))) {
        if (type == Number.class) {
          return new BigDecimal(text);
        }
        // A fraction is rounded to the precision that the field asks for.
        if (token == JsonToken.VALUE_NUMBER_INT || Double.isInfinite(((Number) value).doubleValue())) {
          throw new Inexact(parser, "has more digits than a " + type.getSimpleName() + " can hold");
        }
      }
    } else if (value instanceof Enum<?> constant && isPosition(constant, text)) {
      throw new Inexact(parser, "is a number, which would be read as a position in " + type.getSimpleName()
          + "; send the constant's name, or give the enum its numbers with @JsonValue");
    }
    if (isChanged(value, token, text)) {
      throw new Inexact(parser, "is not a valid " + type.getSimpleName());
    }
    return value;
  }

  /** Python's enums count from 1 and Java's from 0. A position is right only for an enum that is also written as one. */
  @SuppressWarnings("EnumOrdinal")
  private boolean isPosition(Enum<?> constant, String text) throws IOException {
    if (!(_delegatee instanceof EnumDeserializer) || !text.trim().equals(String.valueOf(constant.ordinal()))
        || (shape != null && (shape.isNumeric() || shape == JsonFormat.Shape.ARRAY))) {
      return false;
    }
    return !mapper.writeValueAsString(constant).replace("\"", "").equals(text);
  }

  private boolean isChanged(Object value, JsonToken token, String text) {
    if (value instanceof LocalDateTime) {
      return text.endsWith("Z");
    }
    if (value instanceof LocalDate) {
      return TIME_OF_DAY.matcher(text).matches();
    }
    if (value instanceof Boolean && token.isNumeric()) {
      return !text.equals("0") && !text.equals("1");
    }
    if (token == JsonToken.VALUE_NUMBER_FLOAT && type != Number.class && value instanceof Number number
        && !(value instanceof Double || value instanceof Float)) {
      return new BigDecimal(text).compareTo(BigDecimal.valueOf(number.longValue())) != 0;
    }
    // Jackson takes 200 for the byte -56, and an empty text for zero.
    return (value instanceof Byte number && number < 0 && !text.startsWith("-"))
        || (token == JsonToken.VALUE_STRING && text.isBlank() && type.isPrimitive() && type != char.class);
  }

  /** Returns whether the float prints as this number, in its shortest form or with as many digits. */
  private static boolean fits(Number nearest, BigDecimal exact) {
    return Double.isFinite(nearest.doubleValue()) && (new BigDecimal(nearest.toString()).compareTo(exact) == 0
        || new BigDecimal(nearest.doubleValue()).round(new MathContext(exact.stripTrailingZeros().precision())).compareTo(exact) == 0);
  }
}
