package conclave

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
)

// This file converts the arguments and results of typed jobs to and from JSON.

// A worker of any language stores this, followed by the cause, in place of a result that it cannot encode.
const unencodable = "conclave: unencodable result: "

// checkArgumentsType refuses a type that is no JSON object, or that would always arrive empty.
func checkArgumentsType[Args any]() error {
	kind := reflect.TypeFor[Args]()
	if kind.Kind() == reflect.Pointer {
		kind = kind.Elem()
	}
	switch {
	case kind.Kind() == reflect.Map || reflect.PointerTo(kind).Implements(reflect.TypeFor[json.Marshaler]()):
		return nil
	case kind.Kind() != reflect.Struct:
		return fmt.Errorf("its arguments must be a struct, so that each has a name, and not %v", kind)
	case kind.NumField() == 0:
		return nil
	}
	for i := range kind.NumField() {
		if field := kind.Field(i); field.IsExported() || field.Anonymous {
			return nil
		}
	}
	return fmt.Errorf("JSON carries only exported fields, and %v has none", kind)
}

func encodeArguments[Args any](args Args) ([]byte, error) {
	if err := checkArgumentsType[Args](); err != nil {
		return nil, err
	}
	value, err := encodeJSON(args, "its arguments")
	if err == nil && !isObject(value) {
		return nil, errors.New("its arguments are nil, or do not encode as a JSON object")
	}
	return value, err
}

func isObject(value []byte) bool { return bytes.HasPrefix(bytes.TrimSpace(value), []byte("{")) }

func decodeArguments[Args any](value []byte) (args Args, err error) {
	if value = withoutByteOrderMark(value); len(value) == 0 {
		value = []byte("{}") // A schedule's runs have an empty value by default.
	}
	if !isObject(value) {
		return args, errors.New("the task's value is not a JSON object")
	}
	return decodeJSON[Args](value, "the task's value")
}

func isNothing[Result any]() bool { return reflect.TypeFor[Result]() == reflect.TypeFor[struct{}]() }

// encodeResult returns nil for a job that has no result.
func encodeResult[Result any](result Result) (encoded []byte, err error) {
	if isNothing[Result]() {
		return nil, nil
	}
	defer func() {
		if cause := recover(); cause != nil {
			err = newPanicError(cause)
		}
	}()
	return encodeJSON(result, "what its job has returned")
}

func decodeResult[Result any](encoded []byte) (result Result, err error) {
	switch {
	case isNothing[Result]():
		return result, nil
	case len(encoded) == 0:
		return result, errors.New("has no result; if its worker could not encode one, its log says why")
	case bytes.HasPrefix(encoded, []byte(unencodable)):
		return result, fmt.Errorf("has no result: %s", encoded[len(unencodable):])
	}
	return decodeJSON[Result](withoutByteOrderMark(encoded), "its result")
}
