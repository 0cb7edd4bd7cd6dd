package transport

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync/atomic"
	"time"
)

// Timers stand still while the machine is suspended, so the certificate is compared with the clock this often.
const certificateCheckInterval = time.Second

// certificates has the one that was last read from the client's file, and the one that was last warned of.
type certificates struct {
	latest, reported atomic.Pointer[x509.Certificate]
}

// isOverdue leaves room for agents, which renew after half to four fifths of the lifetime.
func isOverdue(leaf *x509.Certificate) bool {
	return leaf != nil && time.Until(leaf.NotAfter) < leaf.NotAfter.Sub(leaf.NotBefore)/10
}

func hasExpired(leaf *x509.Certificate) bool { return leaf != nil && time.Until(leaf.NotAfter) <= 0 }

func (c *Cluster) complaintAbout(leaf *x509.Certificate) string {
	verb := "expires"
	if hasExpired(leaf) {
		verb = "expired"
	}
	return fmt.Sprintf("the client certificate %s %s at %s and has not been renewed", c.CertFile, verb, leaf.NotAfter.UTC().Format(time.RFC3339))
}

// readTLS returns the settings as they are now, and their certificate if that is from a file. It warns once of each overdue one.
func (c *Cluster) readTLS() (*tls.Config, *x509.Certificate) {
	config := c.TLS()
	if c.CertFile == "" {
		return config, nil
	}
	leaf := config.Certificates[0].Leaf
	c.certificates.latest.Store(leaf)
	if isOverdue(leaf) && !leaf.Equal(c.certificates.reported.Swap(leaf)) {
		c.Logger.Warn("Conclave: " + c.complaintAbout(leaf))
	}
	return config, leaf
}

// watchCertificate is for a client that opens no new connection, and so would not read its files before the certificate ends.
func (c *Cluster) watchCertificate() {
	for c.background.Err() == nil {
		if isOverdue(c.certificates.latest.Load()) {
			c.readTLS()
		}
		Sleep(c.background, certificateCheckInterval)
	}
}

// isSuperseded reports whether a connection with this certificate should make way for a new one. The server closes it when
// the certificate ends, and a write that is sent at that moment would have an unknown outcome.
func (c *Cluster) isSuperseded(leaf *x509.Certificate) bool {
	return isOverdue(leaf) && !leaf.Equal(c.certificates.latest.Load())
}
