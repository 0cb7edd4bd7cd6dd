package conclave

import (
	"encoding/json"
	"math"
	"net"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"
)

type valueBase struct {
	UserID int `json:"userId"`
	Extra  any
}

type valueSample struct {
	valueBase
	Lines  []valueBase          `json:"lines,omitempty"`
	ByName map[string]valueBase `json:"byName"`
	Pair   [2]int
	Due    time.Time
	Rate   float32
	Note   *string
	IP     net.IP
	Raw    json.RawMessage
	Tenant string `json:"-"`
	hidden int
	guard  *sync.Mutex
}

func TestAValueThatWouldBeDecodedAsAnotherNamesItsField(t *testing.T) {
	for text, field := range map[string]string{
		`{"user_id": 1}`: "userId", `{"lines": [{}, {"USER-ID": 1}]}`: "lines[1].userId", `{"userId": null}`: "userId", `{"due": null}`: "Due",
		`{"byName": {"secret": {"user_id": 1}}}`: "byName[...].userId", `{"pair": [1, 2, 3]}`: "Pair", `{"rate": 16777217}`: "Rate",
	} {
		if _, err := decodeArguments[valueSample]([]byte(text)); err == nil || !strings.Contains(err.Error(), `"`+field+`"`) {
			t.Errorf("%s: got %v, want the field %s", text, err, field)
		}
	}
}

func TestANumberInAnAnyIsAFloatUnlessThatWouldRoundIt(t *testing.T) {
	const extra = `{"extra": [1, 0.1, 100000000000000000000, 1152921504606847000, {"a": 2, "b": 1.123456789012345678}]}`
	want := []any{1.0, 0.1, 1e20, json.Number("1152921504606847000"), map[string]any{"a": 2.0, "b": json.Number("1.123456789012345678")}}
	got, err := decodeArguments[valueSample]([]byte(`{"USERID": 3, "new": null, "note": null, "extra": 1, "byName": {"a": ` + extra + `}}`))
	if err != nil || got.UserID != 3 || got.Extra != 1.0 || !reflect.DeepEqual(got.ByName["a"].Extra, want) {
		t.Errorf("got %#v, %v", got, err)
	}
}

func TestAValueThatWouldNotArriveNamesItsField(t *testing.T) {
	cycle, notText := map[string]any{}, "\xff"
	cycle["self"] = cycle
	for field, value := range map[string]valueSample{
		"Tenant": {Tenant: "acme"}, "hidden": {hidden: 1}, "Note": {Note: &notText}, "Rate": {Rate: float32(math.NaN())},
		"Lines[0].Extra": {Lines: []valueBase{{Extra: math.Inf(1)}}}, "Extra[...]": {valueBase: valueBase{Extra: cycle}},
		"Due": {Due: time.Date(1890, 1, 2, 0, 0, 0, 0, time.FixedZone("with seconds", 3208))},
	} {
		if _, err := encodeArguments(value); err == nil || !strings.Contains(err.Error(), field) {
			t.Errorf("got %v, want the field %s", err, field)
		}
	}
}

func TestNothingHarmlessIsRefused(t *testing.T) {
	value := valueSample{valueBase: valueBase{Extra: map[string]any{"at": time.Now(), "id": math.MaxInt64, "line": valueBase{}, "none": nil}},
		Lines: []valueBase{}, Due: time.Now().In(time.FixedZone("far", 19800)), Rate: 0.1, IP: net.IP{10, 0, 0, 1},
		Raw: json.RawMessage("[ 1 ]"), guard: new(sync.Mutex)}
	text, err := encodeArguments(&value)
	if err == nil {
		_, err = decodeArguments[*valueSample](text)
	}
	if err != nil {
		t.Error(err)
	}
}
