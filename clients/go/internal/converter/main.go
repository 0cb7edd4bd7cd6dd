// This converts messages for tests/libraries/cpp_and_python/codecs_test.py, which describes it.
package main

import (
	"bufio"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"

	"conclave.example/conclave/internal/wire"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	lines := bufio.NewScanner(os.Stdin)
	for lines.Buffer(nil, 64<<20); lines.Scan(); {
		name, text, _ := strings.Cut(lines.Text(), " ")
		messages := map[string]any{"SessionRequest": &wire.SessionRequest{}, "SessionResponse": &wire.SessionResponse{},
			"WatchRequest": &wire.WatchRequest{}, "WatchResponse": &wire.WatchResponse{}}
		switch message := messages[name].(type) {
		case wire.Request:
			must(0, json.Unmarshal([]byte(text), message))
			fmt.Printf("%x\n", message.Append(nil))
		case wire.Response:
			must(0, wire.Decode(must(hex.DecodeString(text)), message))
			fmt.Printf("%s\n", must(json.Marshal(message)))
		}
	}
}
