package transport

import (
	"bufio"
	"bytes"
	"io"
	"slices"
	"testing"
	"testing/iotest"
)

func TestOutboxHoldsBackAllButUrgentRequests(t *testing.T) {
	o := outbox{unanswered: map[uint64]int{}}
	add := func(id byte, size int, isUrgent bool) { o.add(uint64(id), bytes.Repeat([]byte{id}, size), isUrgent) }
	expect := func(ids string) {
		t.Helper()
		if sent := string(slices.Compact(o.ready)); sent != ids {
			t.Errorf("sent %q, want %q", sent, ids)
		}
		o.ready = nil
	}
	add('a', 40<<10, false)
	add('b', 24<<10, false)
	add('c', 70<<10, false)
	add('d', 1, false)
	add('e', 1, true)
	expect("abe")
	o.onAnswered('a')
	o.onAnswered('a')
	add('f', 1, false)
	expect("")
	o.onAnswered('b')
	expect("c")
	o.withdraw('d')
	o.onAnswered('c')
	expect("f")
}

func FuzzFrames(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02ab\x00\x00\x00\x00\x14longer than a buffer<html>"))
	f.Fuzz(func(t *testing.T, input []byte) {
		read := func(source io.Reader, size int) (messages []string) {
			for r := bufio.NewReaderSize(source, size); ; {
				hadFrame := hasFrame(r)
				message, err := readFrame(r)
				if hadFrame && err == io.EOF {
					t.Error("it would have waited for a frame that it had")
				}
				if err != nil {
					return messages
				}
				messages = append(messages, string(message))
			}
		}
		whole, inPieces := read(bytes.NewReader(input), 4096), read(iotest.OneByteReader(bytes.NewReader(input)), 16)
		if !slices.Equal(whole, inPieces) {
			t.Errorf("%q in one piece, but %q in many", whole, inPieces)
		}
	})
}
