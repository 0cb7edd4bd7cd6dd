package transport

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"conclave.example/conclave/internal/wire"
)

// gRPC puts a flag for compression and a length before each message.
const frameHeadBytes = 5

// AppendFrame encodes a request for Duplex.Send.
func AppendFrame(b []byte, request wire.Request) []byte {
	start := len(b) + frameHeadBytes
	b = request.Append(append(b, make([]byte, frameHeadBytes)...))
	binary.BigEndian.PutUint32(b[start-4:], uint32(len(b)-start))
	return b
}

// readFrame returns a message that is valid until the next read.
func readFrame(r *bufio.Reader) ([]byte, error) {
	head, err := r.Peek(frameHeadBytes)
	if err != nil {
		return nil, err
	}
	length := int64(binary.BigEndian.Uint32(head[1:]))
	if head[0] != 0 || length > bodyBytesMax {
		return nil, errors.New("its response is not gRPC")
	}
	if r.Discard(frameHeadBytes); length <= int64(r.Size()) {
		message, err := r.Peek(int(length))
		r.Discard(len(message))
		return message, err
	}
	var message bytes.Buffer
	_, err = io.CopyN(&message, r, length)
	return message.Bytes(), err
}

// hasFrame reports whether readFrame would return without waiting.
func hasFrame(r *bufio.Reader) bool {
	arrived, _ := r.Peek(r.Buffered())
	return len(arrived) >= frameHeadBytes && uint32(len(arrived)-frameHeadBytes) >= binary.BigEndian.Uint32(arrived[1:])
}
