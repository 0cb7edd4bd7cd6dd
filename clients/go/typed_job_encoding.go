package conclave

import (
	"encoding"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"strings"
	"time"
	"unicode/utf8"
)

// This file encodes the arguments and results of typed jobs, and refuses what encoding/json would lose without an error.

// encodeJSON names the field in its error where it can.
func encodeJSON[T any](value T, whole string) ([]byte, error) {
	// The pointer lets the encoder find methods with pointer receivers, as the decoder does.
	text, err := json.Marshal(&value)
	var arrived T
	if err != nil || json.Unmarshal(text, &arrived) != nil {
		// A type that only encodes may be meant for a worker in another language.
		arrived = value
	}
	if change := changeInEncoding(reflect.ValueOf(&value).Elem(), reflect.ValueOf(&arrived).Elem(), 0); change != nil {
		return nil, change.describe(whole)
	}
	return text, err
}

// A value that is nested more deeply than this probably contains itself.
const nestingMax = 30_000

// changeInEncoding compares a value with what was decoded from its JSON. An empty slice or map equals nil.
func changeInEncoding(sent, arrived reflect.Value, depth int) *valueChange {
	changed := &valueChange{problem: "would not arrive as it is"}
	switch {
	case depth > nestingMax:
		return &valueChange{problem: "contains itself, or is nested too deeply"}
	case !sent.IsValid():
		return nil
	case !arrived.IsValid():
		// A pointer to nil is written as null.
		if kind := sent.Kind(); sent.IsZero() && (kind == reflect.Pointer || kind == reflect.Interface || kind == reflect.Map ||
			kind == reflect.Slice) || implements[json.Marshaler](sent.Type()) {
			return nil
		}
		return changed
	case sent.Type() == reflect.TypeFor[time.Time]() && sent.CanInterface():
		instant, _ := sent.Interface().(time.Time)
		other, _ := arrived.Interface().(time.Time)
		if _, err := instant.MarshalJSON(); err != nil || !instant.Equal(other) {
			return changed
		}
		return nil
	case implements[json.Marshaler](sent.Type()) || implements[encoding.TextMarshaler](sent.Type()):
		return nil // The type itself decides what its value is.
	}
	switch sent.Kind() {
	case reflect.Interface:
		// What an `any` holds arrives as plain JSON values, as its receiver expects.
		return changeInEncoding(sent.Elem(), sent.Elem(), depth+1)
	case reflect.Pointer:
		return changeInEncoding(sent.Elem(), arrived.Elem(), depth+1)
	case reflect.Struct:
		return changeInStruct(sent, arrived, depth+1)
	case reflect.Slice, reflect.Array, reflect.Map:
		if sent.Len() != arrived.Len() {
			return changed
		}
		return changeInElements(sent, arrived, depth+1)
	case reflect.Float32, reflect.Float64:
		if math.IsNaN(sent.Float()) || math.IsInf(sent.Float(), 0) {
			return &valueChange{problem: "must be a finite number"}
		}
	case reflect.String:
		if !utf8.ValidString(sent.String()) {
			return &valueChange{problem: "has text that is not valid UTF-8; use []byte"}
		}
		if sent.Type() == reflect.TypeFor[json.Number]() {
			return nil // An empty one is written as 0.
		}
	case reflect.Func, reflect.Chan, reflect.Complex64, reflect.Complex128, reflect.UnsafePointer:
		return &valueChange{problem: fmt.Sprintf("is a %v, which JSON cannot carry", sent.Kind())}
	default:
	}
	if !sent.Equal(arrived) {
		return changed
	}
	return nil
}

func changeInStruct(sent, arrived reflect.Value, depth int) *valueChange {
	// The hidden fields of a protobuf message are caches.
	_, isMessage := reflect.PointerTo(sent.Type()).MethodByName("ProtoReflect")
	for index := range sent.NumField() {
		field := sent.Type().Field(index)
		inner := field.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		if field.Tag.Get("json") != "-" && (field.IsExported() || field.Anonymous && inner.Kind() == reflect.Struct) {
			if change := changeInEncoding(sent.Field(index), arrived.Field(index), depth); change != nil {
				return change.within(field.Name, depth)
			}
		} else if !sent.Field(index).IsZero() && !isMessage && !strings.HasPrefix(inner.PkgPath()+"/", "sync/") {
			return &valueChange{"." + field.Name, `would not arrive, because it is not exported or has the tag json:"-"`}
		}
	}
	return nil
}

func changeInElements(sent, arrived reflect.Value, depth int) *valueChange {
	if sent.Kind() == reflect.Map {
		for entry := sent.MapRange(); entry.Next(); {
			if change := changeInEncoding(entry.Key(), entry.Key(), depth); change != nil {
				return change.within("keys()", depth)
			}
			// A key such as a time may be another map key once it is decoded.
			if other := arrived.MapIndex(entry.Key()); other.IsValid() {
				if change := changeInEncoding(entry.Value(), other, depth); change != nil {
					return change.within("[...]", depth)
				}
			}
		}
	} else if sent.Type().Elem().Kind() != reflect.Uint8 {
		for index := range sent.Len() {
			if change := changeInEncoding(sent.Index(index), arrived.Index(index), depth); change != nil {
				return change.within(fmt.Sprintf("[%d]", index), depth)
			}
		}
	}
	return nil
}

// within adds a field or an index to the path. It keeps only the beginning of the path of a value that contains itself.
func (c *valueChange) within(step string, depth int) *valueChange {
	const depthMax = 32
	if depth > depthMax {
		return c
	}
	if !strings.HasPrefix(step, "[") {
		step = "." + step
	}
	return c.below(step)
}
