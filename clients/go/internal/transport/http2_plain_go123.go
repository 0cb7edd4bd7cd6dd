//go:build !go1.24

package transport

import (
	"errors"
	"net/http"
)

func allowPlainHTTP2(*http.Transport) error { return errors.New("HTTP/2 without TLS needs Go 1.24") }
