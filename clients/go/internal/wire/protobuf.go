package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strconv"
	"strings"
)

// This file has protobuf's binary format, as far as the generated messages need it.

const (
	varintType    = 0
	fixed64Type   = 1
	delimitedType = 2
	fixed32Type   = 5
)

// A Request can append its binary form to a buffer.
type Request interface{ Append(b []byte) []byte }

// A Response can be read by Decode.
type Response interface{ read(r reader) }

type integer interface {
	Int | Uint | int32 | uint32
}

type pointerTo[T any] interface {
	*T
	Request
}

func appendHead(b []byte, field, wireType, value uint64) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, field<<3|wireType), value)
}

func appendNumber[T integer](b []byte, field uint64, value T) []byte {
	if value == 0 {
		return b
	}
	return appendHead(b, field, varintType, uint64(value))
}

func appendOptionalNumber[T integer](b []byte, field uint64, value *T) []byte {
	if value == nil {
		return b
	}
	return appendHead(b, field, varintType, uint64(*value))
}

func appendNumbers[T integer](b []byte, field uint64, values []T) []byte {
	var packed []byte
	for _, value := range values {
		packed = binary.AppendUvarint(packed, uint64(value))
	}
	return appendBytes(b, field, packed)
}

func appendBool(b []byte, field uint64, value bool) []byte {
	if !value {
		return b
	}
	return appendHead(b, field, varintType, 1)
}

func appendBytes(b []byte, field uint64, value []byte) []byte {
	if len(value) == 0 {
		return b
	}
	return append(appendHead(b, field, delimitedType, uint64(len(value))), value...)
}

func appendString(b []byte, field uint64, value string) []byte {
	if value == "" {
		return b
	}
	return appendStrings(b, field, []string{value})
}

func appendStrings(b []byte, field uint64, values []string) []byte {
	for _, value := range values {
		// A server ends the whole stream at a string that is not UTF-8, and would do so again for each retry.
		value = strings.ToValidUTF8(value, "\uFFFD")
		b = append(appendHead(b, field, delimitedType, uint64(len(value))), value...)
	}
	return b
}

// appendMessage leaves one byte for the length, which is enough for most messages.
func appendMessage(b []byte, field uint64, message Request) []byte {
	b = appendHead(b, field, delimitedType, 0)
	start := len(b)
	b = message.Append(b)
	var length [binary.MaxVarintLen64]byte
	return slices.Replace(b, start-1, start, binary.AppendUvarint(length[:0], uint64(len(b)-start))...)
}

func appendOptionalMessage[T any, P pointerTo[T]](b []byte, field uint64, message P) []byte {
	if message == nil {
		return b
	}
	return appendMessage(b, field, message)
}

func appendMessages[T any, P pointerTo[T]](b []byte, field uint64, messages []T) []byte {
	for i := range messages {
		b = appendMessage(b, field, P(&messages[i]))
	}
	return b
}

// Decode skips the fields that it does not know. The message shares no memory with the input.
func Decode(input []byte, message Response) error {
	isMalformed := false
	if message.read(reader{rest: input, isMalformed: &isMalformed}); isMalformed {
		return errors.New("it is not the protobuf message that was expected")
	}
	return nil
}

// A reader goes through the fields of one message. No message contains its own type, so the depth is limited.
type reader struct {
	rest        []byte
	isMalformed *bool // shared with the readers of the messages around and inside this one

	field, wireType, value uint64
	content                []byte
}

func (r *reader) require(holds bool) bool {
	*r.isMalformed = *r.isMalformed || !holds
	return !*r.isMalformed
}

func (r *reader) varint() uint64 {
	value, length := binary.Uvarint(r.rest)
	if r.require(length > 0) {
		r.rest = r.rest[length:]
	}
	return value
}

func (r *reader) next() bool {
	if len(r.rest) == 0 {
		return false
	}
	tag, length := r.varint(), uint64(0)
	switch r.field, r.wireType = tag>>3, tag&7; r.wireType {
	case varintType:
		r.value = r.varint()
	case delimitedType:
		length = r.varint()
	case fixed64Type:
		length = 8
	case fixed32Type:
		length = 4
	default:
		r.require(false)
	}
	if !r.require(r.field != 0 && length <= uint64(len(r.rest))) {
		return false
	}
	r.content, r.rest = r.rest[:length], r.rest[length:]
	return true
}

func (r *reader) number() uint64 {
	r.require(r.wireType == varintType)
	return r.value
}

func (r *reader) delimited() []byte {
	r.require(r.wireType == delimitedType)
	return r.content
}

func (r *reader) bool() bool      { return r.number() != 0 }
func (r *reader) string() string  { return string(r.delimited()) }
func (r *reader) bytes() []byte   { return bytes.Clone(r.delimited()) }
func (r *reader) message() reader { return reader{rest: r.delimited(), isMalformed: r.isMalformed} }

// numbers reads a list that may be packed or not.
func (r *reader) numbers(add func(uint64)) {
	if r.wireType == varintType {
		add(r.value)
		return
	}
	for packed := r.message(); len(packed.rest) > 0 && !*r.isMalformed; {
		add(packed.varint())
	}
}

// nameOf returns the digits of a value that a newer server has added to an enum.
func nameOf(value uint64, names ...string) string {
	if value < uint64(len(names)) {
		return names[value]
	}
	return strconv.FormatInt(int64(value), 10)
}

func added[T any](list *[]T) *T {
	*list = append(*list, *new(T))
	return &(*list)[len(*list)-1]
}

func made[T any](field **T) *T {
	if *field == nil {
		*field = new(T)
	}
	return *field
}
