package conclave

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"
)

// This file decodes the arguments and results of typed jobs, and refuses what encoding/json would change without an error.

// withoutByteOrderMark returns UTF-8. Windows begins a file with the mark, and PowerShell writes UTF-16.
func withoutByteOrderMark(text []byte) []byte {
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if len(text) >= 2 && len(text)%2 == 0 && order.Uint16(text) == 0xfeff {
			var units []uint16
			for unit := range slices.Chunk(text[2:], 2) {
				units = append(units, order.Uint16(unit))
			}
			return []byte(string(utf16.Decode(units)))
		}
	}
	return bytes.TrimPrefix(text, []byte("\ufeff"))
}

// decodeJSON names the field in its error, and never a value, because the error ends up in lists and logs.
func decodeJSON[T any](text []byte, whole string) (T, error) {
	var decoded, zero T
	var data any
	if !utf8.Valid(text) || !json.Valid(text) || unmarshalExactly(text, &data) != nil {
		return zero, fmt.Errorf("%s is not JSON", whole)
	}
	if err := unmarshalExactly(text, &decoded); err != nil {
		return zero, explainMismatch[T](err, text, whole)
	}
	if change := changeInDecoding(data, reflect.TypeFor[T]()); change != nil {
		return zero, change.describe(whole)
	}
	restoreFloats(reflect.ValueOf(&decoded).Elem())
	return decoded, nil
}

func unmarshalExactly(text []byte, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	return decoder.Decode(into)
}

func explainMismatch[T any](err error, text []byte, whole string) error {
	var zero T
	if mismatch := new(json.UnmarshalTypeError); errors.As(err, &mismatch) && mismatch.Field != "" {
		found, _, _ := strings.Cut(mismatch.Value, " ") // A number follows its kind.
		return fmt.Errorf("the field %q of %s must be %v, which this JSON %s is not", mismatch.Field, whole, mismatch.Type, found)
	}
	// The error of a type that decodes itself, such as time.Time, names no field. So each is tried alone.
	var fields map[string]json.RawMessage
	if json.Unmarshal(text, &fields) == nil && reflect.TypeFor[T]().Kind() != reflect.Map {
		for _, name := range slices.Sorted(maps.Keys(fields)) {
			alone, err := json.Marshal(map[string]json.RawMessage{name: fields[name]})
			if err == nil && json.Unmarshal(alone, new(T)) != nil {
				return fmt.Errorf("the field %q of %s does not fit its type in %T", name, whole, zero)
			}
		}
	}
	return fmt.Errorf("%s does not fit the type %T", whole, zero)
}

// A valueChange says where and why a value would not arrive as it was sent.
type valueChange struct{ path, problem string }

func (c *valueChange) below(step string) *valueChange {
	c.path = step + c.path
	return c
}

func (c *valueChange) describe(whole string) error {
	if c.path == "" {
		return fmt.Errorf("%s %s", whole, c.problem)
	}
	return fmt.Errorf("the field %q of %s %s", strings.TrimPrefix(c.path, "."), whole, c.problem)
}

func implements[Interface any](kind reflect.Type) bool {
	return reflect.PointerTo(kind).Implements(reflect.TypeFor[Interface]())
}

// changeInDecoding takes JSON that has been decoded into the type without an error.
func changeInDecoding(data any, kind reflect.Type) *valueChange {
	if data == nil {
		canBeNil := slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Interface, reflect.Map, reflect.Slice}, kind.Kind())
		if canBeNil || implements[json.Unmarshaler](kind) && kind != reflect.TypeFor[time.Time]() {
			return nil
		}
		return &valueChange{problem: fmt.Sprintf("is null, which the type %v cannot hold; a pointer can", kind)}
	}
	for kind.Kind() == reflect.Pointer {
		kind = kind.Elem()
	}
	if implements[json.Unmarshaler](kind) || implements[encoding.TextUnmarshaler](kind) || kind.Kind() == reflect.Interface {
		return nil
	}
	switch data := data.(type) {
	case json.Number:
		if (kind.Kind() == reflect.Float32 || kind.Kind() == reflect.Float64) && isInteger(data) && !fitsFloat(data, kind.Bits()) {
			return &valueChange{problem: fmt.Sprintf("has more digits than a %v can hold", kind)}
		}
	case []any:
		if kind.Kind() == reflect.Array && kind.Len() != len(data) {
			return &valueChange{problem: fmt.Sprintf("must have %d elements, not %d", kind.Len(), len(data))}
		}
		for index, each := range data {
			if change := changeInDecoding(each, kind.Elem()); change != nil {
				return change.below(fmt.Sprintf("[%d]", index))
			}
		}
	case map[string]any:
		if kind.Kind() == reflect.Struct {
			return changeInFields(data, fieldsInJSON(kind))
		}
		for _, each := range data {
			if change := changeInDecoding(each, kind.Elem()); change != nil {
				return change.below("[...]") // The keys of a map are data too.
			}
		}
	}
	return nil
}

type fieldInJSON struct {
	name string
	kind reflect.Type
}

// fieldsInJSON lists a struct's own fields before those of the structs that it embeds, which they hide.
func fieldsInJSON(kind reflect.Type) (fields []fieldInJSON) {
	structs := []reflect.Type{kind}
	for next := 0; next < len(structs); next++ {
		for index := range structs[next].NumField() {
			field := structs[next].Field(index)
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			inner := field.Type
			if inner.Kind() == reflect.Pointer {
				inner = inner.Elem()
			}
			switch {
			case field.Tag.Get("json") == "-":
			case field.Anonymous && name == "" && inner.Kind() == reflect.Struct:
				if !slices.Contains(structs, inner) {
					structs = append(structs, inner)
				}
			case field.IsExported():
				fields = append(fields, fieldInJSON{cmp.Or(name, field.Name), field.Type})
			}
		}
	}
	return fields
}

var wordSeparators = strings.NewReplacer("_", "", "-", "")

// A missing field and an unknown one are normal in a rolling deploy, but not if they are one name in two styles.
func changeInFields(data map[string]any, fields []fieldInJSON) *valueChange {
	var unknown []string
	isGiven := map[string]bool{}
	for _, key := range slices.Sorted(maps.Keys(data)) {
		index := slices.IndexFunc(fields, func(field fieldInJSON) bool { return field.name == key })
		if index < 0 {
			index = slices.IndexFunc(fields, func(field fieldInJSON) bool { return strings.EqualFold(field.name, key) })
		}
		if index < 0 {
			unknown = append(unknown, key)
			continue
		}
		isGiven[fields[index].name] = true
		if change := changeInDecoding(data[key], fields[index].kind); change != nil {
			return change.below("." + fields[index].name)
		}
	}
	for _, key := range unknown {
		for _, field := range fields {
			if !isGiven[field.name] && strings.EqualFold(wordSeparators.Replace(key), wordSeparators.Replace(field.name)) {
				return &valueChange{"." + field.name, fmt.Sprintf("is missing, but there is %q, which is spelled differently", key)}
			}
		}
	}
	return nil
}

func isInteger(number json.Number) bool { return !strings.ContainsAny(string(number), ".eE") }

// fitsFloat says whether the nearest float prints as this number, in its shortest form or with as many digits.
func fitsFloat(number json.Number, bits int) bool {
	mantissa, _, _ := strings.Cut(strings.ToLower(string(number)), "e")
	digits := strings.Trim(strings.Replace(mantissa, ".", "", 1), "-0")
	nearest, err := strconv.ParseFloat(string(number), bits)
	return err == nil && (digits == "" || slices.ContainsFunc([]int{-1, len(digits) - 1}, func(precision int) bool {
		printed, _, _ := strings.Cut(strconv.FormatFloat(nearest, 'e', precision, bits), "e")
		return strings.Trim(strings.Replace(printed, ".", "", 1), "-0") == digits
	}))
}

// asFloat leaves an id of 64 bits alone even if a float prints like it, because converting that float to an integer would give another.
func asFloat(number json.Number) (float64, bool) {
	nearest, _ := number.Float64()
	if !fitsFloat(number, 64) {
		return 0, false
	}
	if integer, ok := new(big.Int).SetString(string(number), 10); ok && integer.BitLen() <= 64 {
		_, accuracy := integer.Float64()
		return nearest, accuracy == big.Exact
	}
	return nearest, true
}

// restoreFloats gives each number in an `any` its usual type float64, unless that would round it.
func restoreFloats(value reflect.Value) {
	switch value.Kind() {
	case reflect.Interface:
		if !value.CanSet() {
			return
		}
		if number, isNumber := value.Interface().(json.Number); !isNumber {
			restoreFloats(value.Elem())
		} else if nearest, fits := asFloat(number); fits && value.NumMethod() == 0 {
			value.Set(reflect.ValueOf(nearest))
		}
	case reflect.Pointer:
		restoreFloats(value.Elem())
	case reflect.Invalid:
	default:
		if !implements[json.Unmarshaler](value.Type()) && !implements[encoding.TextUnmarshaler](value.Type()) {
			restoreFloatsInside(value)
		}
	}
}

func restoreFloatsInside(value reflect.Value) {
	switch value.Kind() {
	case reflect.Struct:
		for index := range value.NumField() {
			if field := value.Type().Field(index); field.IsExported() || field.Anonymous && field.Type.Kind() != reflect.Map {
				restoreFloats(value.Field(index))
			}
		}
	case reflect.Slice, reflect.Array:
		if value.Type().Elem().Kind() != reflect.Uint8 {
			for index := range value.Len() {
				restoreFloats(value.Index(index))
			}
		}
	case reflect.Map:
		for _, key := range value.MapKeys() {
			element := reflect.New(value.Type().Elem()).Elem()
			element.Set(value.MapIndex(key))
			restoreFloats(element)
			value.SetMapIndex(key, element)
		}
	default:
	}
}
