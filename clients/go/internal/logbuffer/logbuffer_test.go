package logbuffer

import (
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

type writer func(line string)

func (w writer) Write(text []byte) (int, error) {
	_, line, _ := strings.Cut(strings.TrimSpace(string(text)), "msg=")
	w(line)
	return len(text), nil
}

func TestABlockedHandlerCostsOnlyTheLinesBeyondTheLimit(t *testing.T) {
	var got []string
	entered, healed := make(chan struct{}), make(chan struct{})
	buffer := New(slog.NewTextHandler(writer(func(line string) {
		if got = append(got, line); len(got) == 1 {
			close(entered)
			<-healed
		}
	}), nil))
	logger := buffer.Logger().With("name", "a")
	logger.Warn("first")
	<-entered
	want := []string{"first name=a"}
	for number := range linesMax + 7 {
		logger.Warn("next", "number", number)
		want = append(want, fmt.Sprint("next name=a number=", number))
	}
	buffer.Flush(time.Millisecond)
	close(healed)
	buffer.Flush(time.Minute)
	want = append(want[:1+linesMax], `"Conclave: log lines were dropped, because the log handler was too slow" lines=7`)
	if !slices.Equal(got, want) {
		t.Errorf("got %d lines, of which the last is %s", len(got), got[len(got)-1])
	}
}

func TestLinesGoOnAfterAHandlerHasFailed(t *testing.T) {
	var got []string
	buffer := New(slog.NewTextHandler(writer(func(line string) {
		switch got = append(got, line); line {
		case "panic":
			panic("on purpose")
		case "exit":
			runtime.Goexit()
		}
	}), nil))
	want := []string{"panic", "exit", "last"}
	for _, line := range want {
		buffer.Logger().Debug("below the handler's level")
		buffer.Logger().Warn(line)
	}
	if buffer.Flush(time.Minute); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
