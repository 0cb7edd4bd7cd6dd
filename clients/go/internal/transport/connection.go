package transport

import (
	"bufio"
	"context"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"conclave.example/conclave/internal/limits"
)

const (
	// A server's responses stay far below this size.
	bodyBytesMax = 64 << 20
	// A connection that was used this recently is not asked whether it is still open.
	freshFor = 2 * time.Millisecond
	// A connection keeps buffers of this size, which hold a usual batch.
	bufferBytes = 16 << 10
	// Responses that only inform, such as 103, may come before the real one.
	headsMax = 16
)

// A connection carries one HTTP/1.1 exchange at a time.
//
// An http.Transport would not do: a session must keep exactly those connections that a load balancer has sent to its
// server, and a write must know for certain whether it was sent.
type connection struct {
	socket net.Conn // below TLS
	stream net.Conn
	reader *bufio.Reader
	host   string
	leaf   *x509.Certificate // the client's certificate, if that is from a file
	usedAt time.Time
	buffer []byte // for requests
	lines  []byte // for the answers to batches

	mu          sync.Mutex
	idleTimeout time.Duration // Each sign of life allows this much more time. It is zero if the limit is fixed.
	heardAt     time.Time     // the last sign of life in this exchange, or zero
}

type request struct {
	path string
	body []byte
	headers
}

type headers struct {
	token, cluster string
	requiresLeader bool // A server without a leader refuses at once.
	heartbeat      time.Duration
}

func (c *connection) close() { c.socket.Close() }

func (c *connection) isReusable() bool {
	idle := time.Since(c.usedAt)
	return idle < freshFor || idle < limits.IdleMax && c.reader.Buffered() == 0 && isQuiet(c.socket)
}

// giveUpAfter limits the reads and writes from now on. Zero removes the limit.
func (c *connection) giveUpAfter(timeout time.Duration) { c.limit(timeout, 0) }

// giveUpAfterSilence is like giveUpAfter, but each sign of life renews the limit, because a large message can take long.
func (c *connection) giveUpAfterSilence(idleTimeout time.Duration) { c.limit(idleTimeout, idleTimeout) }

func (c *connection) limit(timeout, idleTimeout time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idleTimeout, c.heardAt = idleTimeout, time.Time{}
	var deadline time.Time
	if timeout > 0 {
		deadline = time.Now().Add(timeout)
	}
	c.socket.SetDeadline(deadline) // If this fails, so does the next read.
}

func (c *connection) onHeard() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.idleTimeout > 0 {
		c.heardAt = time.Now()
		c.socket.SetDeadline(c.heardAt.Add(c.idleTimeout))
	}
}

func (c *connection) lastHeard() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.heardAt
}

func (c *connection) Read(buffer []byte) (int, error) {
	count, err := c.stream.Read(buffer)
	if count > 0 {
		c.onHeard()
	}
	return count, err
}

func (c *connection) lineBuffer() []byte {
	if c.lines == nil {
		c.lines = make([]byte, bufferBytes)
	}
	return c.lines
}

func (c *connection) send(r request) (*http.Response, error) {
	text := append(append(c.buffer[:0], "POST "...), r.path...)
	header := func(start, value string) {
		if value != "" {
			text = append(append(text, start...), value...)
		}
	}
	header(" HTTP/1.1\r\nHost: ", c.host)
	header("\r\nAuthorization: ", r.token)
	header("\r\nConclave-Cluster: ", r.cluster)
	if r.requiresLeader {
		header("\r\nGrpc-Metadata-Hasleader: ", "true")
	}
	if r.heartbeat > 0 {
		header("\r\nGrpc-Metadata-Conclave-Heartbeat-Ms: ", strconv.FormatInt(r.heartbeat.Milliseconds(), 10))
	}
	header("\r\nContent-Type: application/json\r\nContent-Length: ", strconv.Itoa(len(r.body)))
	text = append(append(text, "\r\n\r\n"...), r.body...)
	if cap(text) <= bufferBytes {
		c.buffer = text
	}
	if _, err := c.stream.Write(text); err != nil {
		return nil, err
	}
	for range headsMax {
		if response, err := http.ReadResponse(c.reader, nil); err != nil || response.StatusCode >= 200 {
			return response, err
		}
	}
	return nil, errors.New("it only informs, and never answers")
}

// post returns the response's status and body, and whether the connection can carry another request.
func (c *connection) post(ctx context.Context, r request) (status int, body []byte, isUsable bool, err error) {
	stop := context.AfterFunc(ctx, c.close)
	response, err := c.send(r)
	if err == nil {
		body, err = readBody(response)
	}
	isOpen := stop()
	if err != nil {
		return 0, nil, false, noAnswer(err)
	}
	return response.StatusCode, body, isOpen && !response.Close, nil
}

func readBody(response *http.Response) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(response.Body, bodyBytesMax+1))
	if len(body) > bodyBytesMax {
		return nil, errors.New("its response is too large")
	}
	return body, err
}
