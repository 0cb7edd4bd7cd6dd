//go:build go1.24

package transport

import "net/http"

func allowPlainHTTP2(t *http.Transport) error {
	t.Protocols = new(http.Protocols)
	t.Protocols.SetUnencryptedHTTP2(true)
	return nil
}
