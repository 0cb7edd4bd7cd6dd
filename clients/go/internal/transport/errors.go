package transport

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"

	"conclave.example/conclave/internal/reasons"
)

// A Refusal is an answer that says no. The request had no effect, unless the reason says otherwise.
type Refusal struct{ Reason, Message string }

func (r *Refusal) Error() string { return r.Message }

// IsServerTrouble reports whether another server may be able to handle the request.
func (r *Refusal) IsServerTrouble() bool { return reasons.IsServerTrouble(r.Reason) }

// WaitsOut reports whether the reason is that of a proxy's error page that may pass. Until an endpoint has worked, it
// points to a wrong setting.
func (c *Cluster) WaitsOut(reason string) bool {
	// A page has no code, or none of gRPC's. A request that is too large for the proxy will always be.
	kind, number, _ := strings.Cut(reason, "_")
	code, _ := strconv.Atoi(number)
	return c.hasWorked.Load() && (kind == "HTTP" && code != 413 || kind == "GRPC" && (code < 1 || code > 16))
}

// AnswerTooLarge is the reason for a request that was applied.
const AnswerTooLarge = "APPLIED_BUT_ANSWER_TOO_LARGE"

// NoAnswer is every error of this package that is no Refusal.
type NoAnswer struct {
	Message string
	NotSent bool // The request never left this process, or never reached its cluster.
	TooSlow bool // The call was still advancing when its caller's time was up.
}

func (n *NoAnswer) Error() string { return n.Message }

// AsRefusal returns nil for any other error.
func AsRefusal(err error) *Refusal {
	refusal, _ := err.(*Refusal)
	return refusal
}

// MayHaveBeenApplied reports whether a request that failed with the error can have reached its cluster unanswered.
func MayHaveBeenApplied(err error) bool {
	silence, ok := err.(*NoAnswer)
	return ok && !silence.NotSent
}

func notSent(err error) *NoAnswer { return &NoAnswer{Message: describe(err), NotSent: true} }
func noAnswer(err error) *NoAnswer {
	return &NoAnswer{Message: describe(err), TooSlow: err == errTooSlow}
}

var errTooSlow = errors.New("the call was still under way when its time was up")

// describe says why a server could not be used.
func describe(err error) string {
	var inNetwork *net.OpError
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		return "no answer in time"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return "it closed the connection (if it always does, check the TLS options)"
	case errors.As(err, &inNetwork):
		return inNetwork.Err.Error()
	}
	return err.Error()
}

// isUnknownRoute recognises how a server answers a route that it lacks, alone and in a batch. A proxy that has lost its
// route uses other words.
func isUnknownRoute(path, text string) bool {
	return strings.HasPrefix(path, "/v1/") && (text == "HTTP 404: not found" || text == "no such route")
}

// errorOf classifies the body of a response that is no success, or the last line of a stream.
func errorOf(path string, status int, body []byte) error {
	var response struct {
		Error    json.RawMessage
		HTTPCode int `json:"http_code"`
		Code     int
		Message  string
		Details  []struct{ Reason string }
	}
	if json.Unmarshal(body, &response) != nil || response.Message == "" && response.Error == nil {
		// Proxies, and the server's own HTTP layer, explain their errors in plain text.
		words := strings.Fields(strings.ToValidUTF8(string(body[:min(len(body), 300)]), ""))
		response.Message = fmt.Sprintf("HTTP %d: %s", status, strings.Join(words, " "))
	}
	// A stream wraps its error, whether it fails at once or after the status 200.
	if len(response.Error) > 0 && response.Error[0] == '{' {
		return errorOf(path, status, response.Error)
	}
	status = cmp.Or(response.HTTPCode, status)
	text := strings.TrimPrefix(response.Message, "etcdserver: ")
	listed := reasons.OfText(response.Message)
	switch {
	case len(response.Details) > 0 && response.Details[0].Reason != "":
		return &Refusal{response.Details[0].Reason, strings.TrimPrefix(text, response.Details[0].Reason+": ")}
	case listed == AnswerTooLarge:
		return &Refusal{AnswerTooLarge, "the answer is too large: read fewer keys in one request"}
	case listed != "":
		return &Refusal{listed, text}
	case status == 404 && isUnknownRoute(path, text):
		return &Refusal{"NOT_YET", "the server is too old for " + path + "; upgrade all servers of the cluster"}
	case status == 404 && response.Code == 0:
		return &NoAnswer{Message: "it does not serve " + path + ", so it is a proxy without that route, or another program"}
	case status < 400, status >= 499, status == 408, status == 429 && response.Code == 0:
		return &NoAnswer{Message: text}
	case response.Code != 0:
		return &Refusal{fmt.Sprint("GRPC_", response.Code), text}
	}
	return &Refusal{fmt.Sprint("HTTP_", status), text}
}
