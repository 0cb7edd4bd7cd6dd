package wire

import (
	"bytes"
	"reflect"
	"testing"
)

// tests/libraries/cpp_and_python/codecs_test.py compares valid messages with protobuf's own codecs.

func TestMalformedMessagesAreRefused(t *testing.T) {
	for what, input := range map[string]string{
		"a cut number":            "\x08\x80",
		"an endless number":       "\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
		"a length beyond the end": "\x1a\x03\x08\x01",
		"a huge length":           "\x1a\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
		"an inner fault":          "\x1a\x01\x08\x08\x01",
		"a cut packed number":     "\x3a\x03\x12\x01\x80",
		"the wrong type":          "\x18\x01",
		"a group":                 "\x5b",
		"the field zero":          "\x00\x00",
	} {
		if Decode([]byte(input), &SessionResponse{}) == nil {
			t.Error("accepted", what)
		}
	}
}

func TestAStringIsSentAsUTF8(t *testing.T) {
	if got := string((&Failed{Error: "a\xffb"}).Append(nil)); got != "\x22\x05a\uFFFDb" {
		t.Errorf("got %q", got)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte("\x08\x07\x10\x01\x1a\x02\x10\x05\x82\x01\x09\x0a\x07\x0a\x01a\x10\x05\x18\x01"))
	f.Add([]byte("\xc2\x03\x0d\x0a\x01q\x22\x08\x0a\x01t\x10\x02\x1a\x01v\x9a\x04\x04\x12\x02\x00\x01"))
	f.Add([]byte("\x0a\x02\x18\x05\x10\x01\x5a\x0a\x08\x01\x12\x06\x0a\x01k\x2a\x01v"))
	f.Fuzz(func(t *testing.T, input []byte) {
		for _, pair := range [][2]Response{{&SessionResponse{}, &SessionResponse{}}, {&WatchResponse{}, &WatchResponse{}}} {
			if Decode(input, pair[0]) != nil {
				continue
			}
			longer := append(bytes.Clone(input), "\xc0\x3e\x01"...)
			err := Decode(longer, pair[1])
			if clear(longer); err != nil || !reflect.DeepEqual(pair[0], pair[1]) {
				t.Errorf("an unknown field or the reuse of the input has changed %+v to %+v: %v", pair[0], pair[1], err)
			}
		}
	})
}
