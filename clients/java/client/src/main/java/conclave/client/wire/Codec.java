package conclave.client.wire;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * Converts messages of one type to and from protobuf's binary format. Malformed input is an IllegalArgumentException. No message contains
 * its own type, so the depth is limited.
 */
public final class Codec {
  private static final int VARINT = 0;
  private static final int FIXED64 = 1;
  private static final int DELIMITED = 2;
  private static final int FIXED32 = 5;

  enum FieldType {
    INT64,
    UINT64,
    INT32,
    UINT32,
    BOOL,
    ENUM,
    STRING,
    BYTES,
    MESSAGE
  }

  enum Label {
    /** It is left out if it has its default value. */
    PLAIN,
    OPTIONAL,
    REPEATED
  }

  record Field(int number, String name, Label label, FieldType type, Codec inner, List<String> values) {
    Field(int number, String name, Label label, FieldType type) {
      this(number, name, label, type, null, null);
    }

    Field(int number, String name, Label label, Codec inner) {
      this(number, name, label, FieldType.MESSAGE, inner, null);
    }

    Field(int number, String name, Label label, List<String> values) {
      this(number, name, label, FieldType.ENUM, null, values);
    }

    int wireType() {
      return type == FieldType.STRING || type == FieldType.BYTES || type == FieldType.MESSAGE ? DELIMITED : VARINT;
    }
  }

  private final Map<String, Field> byName = new HashMap<>();
  private final Field[] byNumber;

  /** The fields are in the order of their numbers. */
  Codec(Field... fields) {
    byNumber = new Field[fields.length == 0 ? 0 : fields[fields.length - 1].number() + 1];
    for (Field field : fields) {
      byName.put(field.name(), field);
      byNumber[field.number()] = field;
    }
  }

  public byte[] encode(Message message) {
    Writer writer = new Writer();
    writer.message(this, message);
    return Arrays.copyOf(writer.bytes, writer.size);
  }

  /** Skips the fields that it does not know. */
  public Message decode(byte[] bytes) {
    return new Reader(bytes, 0, bytes.length).message(this);
  }

  private static final class Writer {
    byte[] bytes = new byte[128];
    int size;

    void message(Codec codec, Message message) {
      message.fields().forEach((name, value) -> {
        Field field = codec.byName.get(name);
        if (field == null) {
          throw new IllegalArgumentException("the message has no field " + name);
        } else if (value instanceof List<?> elements) {
          elements.forEach(element -> field(field, element));
        } else if (value != null) {
          field(field, value);
        }
      });
    }

    private void field(Field field, Object value) {
      int start = size;
      varint((long) field.number() << 3 | field.wireType());
      int content = size;
      switch (field.type()) {
        case MESSAGE -> delimited(field.inner().encode((Message) value));
        case STRING -> delimited(((String) value).getBytes(UTF_8));
        case BYTES -> delimited(Base64.getDecoder().decode((String) value));
        case BOOL -> varint((Boolean) value ? 1 : 0);
        case ENUM -> varint(field.values().indexOf((String) value));
        default -> varint(((Number) value).longValue());
      }
      if (bytes[content] == 0 && field.label() == Label.PLAIN && field.type() != FieldType.MESSAGE) {
        size = start;
      }
    }

    private void delimited(byte[] content) {
      varint(content.length);
      reserve(content.length);
      System.arraycopy(content, 0, bytes, size, content.length);
      size += content.length;
    }

    private void varint(long value) {
      reserve(10);
      long rest = value;
      for (; (rest >>> 7) != 0; rest >>>= 7) {
        bytes[size++] = (byte) (rest | 0x80);
      }
      bytes[size++] = (byte) rest;
    }

    private void reserve(int count) {
      if (size + count > bytes.length) {
        bytes = Arrays.copyOf(bytes, Math.max(2 * bytes.length, size + count));
      }
    }
  }

  private static final class Reader {
    private final byte[] bytes;
    private final int end;
    private int at;

    Reader(byte[] bytes, int at, int end) {
      this.bytes = bytes;
      this.at = at;
      this.end = end;
    }

    Message message(Codec codec) {
      Message message = new Message();
      Map<String, List<Object>> lists = new HashMap<>();
      while (at < end) {
        long tag = varint();
        long number = tag >>> 3;
        int wireType = (int) (tag & 7);
        require(number != 0);
        Field field = number < codec.byNumber.length ? codec.byNumber[(int) number] : null;
        if (field == null) {
          skip(wireType);
        } else if (field.label() == Label.REPEATED) {
          elements(field, wireType, lists.computeIfAbsent(field.name(), absent -> new ArrayList<>()));
        } else {
          message.set(field.name(), value(field, wireType));
        }
      }
      lists.forEach(message::set);
      return message;
    }

    /** Numbers may be packed or not. */
    private void elements(Field field, int wireType, List<Object> list) {
      if (wireType == DELIMITED && field.wireType() == VARINT) {
        for (Reader packed = take(varint()); packed.at < packed.end; ) {
          list.add(packed.value(field, VARINT));
        }
      } else {
        list.add(value(field, wireType));
      }
    }

    private Object value(Field field, int wireType) {
      require(wireType == field.wireType());
      long number = varint();
      return switch (field.type()) {
        case MESSAGE -> take(number).message(field.inner());
        case STRING -> new String(bytes, take(number).at, (int) number, UTF_8);
        case BYTES -> Base64.getEncoder().encodeToString(Arrays.copyOfRange(bytes, take(number).at, at));
        case BOOL -> number != 0;
        case ENUM -> number >= 0 && number < field.values().size() ? field.values().get((int) number) : Long.toString(number);
        default -> number;
      };
    }

    private void skip(int wireType) {
      switch (wireType) {
        case VARINT -> varint();
        case DELIMITED -> take(varint());
        case FIXED64 -> take(8);
        case FIXED32 -> take(4);
        default -> require(false);
      }
    }

    private Reader take(long length) {
      require(length >= 0 && length <= end - at);
      at += (int) length;
      return new Reader(bytes, at - (int) length, at);
    }

    private long varint() {
      long value = 0;
      for (int shift = 0; ; shift += 7) {
        require(at < end && shift < Long.SIZE);
        value |= (bytes[at] & 0x7fL) << shift;
        if (bytes[at++] >= 0) {
          return value;
        }
      }
    }

    private static void require(boolean holds) {
      if (!holds) {
        throw new IllegalArgumentException("it is not the protobuf message that was expected");
      }
    }
  }
}
