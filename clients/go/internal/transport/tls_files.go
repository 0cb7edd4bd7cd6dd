package transport

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"sync"
)

// tlsFiles has the paths, of which any may be empty, and the last settings that could be made from them.
type tlsFiles struct {
	caCert, cert, key string

	mu     sync.Mutex
	texts  [3]string
	config *tls.Config
}

// FollowTLSFiles returns a function that gives the settings from the files as they are then. While an agent is halfway
// through renewing them, it gives the last good ones.
func FollowTLSFiles(caCert, cert, key string) (func() *tls.Config, error) {
	f := &tlsFiles{caCert: caCert, cert: cert, key: key}
	// The process may change its directory, and would then miss every renewal.
	for _, path := range []*string{&f.caCert, &f.cert, &f.key} {
		if *path != "" && !filepath.IsAbs(*path) {
			var err error
			if *path, err = filepath.Abs(*path); err != nil {
				return nil, err
			}
		}
	}
	return func() *tls.Config {
		f.mu.Lock()
		defer f.mu.Unlock()
		_ = f.load()
		return f.config
	}, f.load()
}

func (f *tlsFiles) load() error {
	var texts [3]string
	for i, path := range []string{f.caCert, f.cert, f.key} {
		if path == "" {
			continue
		}
		// A pipe cannot be read twice, and a named one would block.
		if info, err := os.Stat(path); f.config != nil && (err != nil || !info.Mode().IsRegular()) {
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return fmt.Errorf("cannot load the %s: %w", [3]string{"CA certificate", "certificate", "key"}[i], err)
		}
		// Files that were joined can have a byte order mark before each part.
		texts[i] = string(bytes.ReplaceAll(text, []byte("\uFEFF"), nil))
	}
	if texts == f.texts && f.config != nil {
		return nil
	}
	config := &tls.Config{}
	if f.caCert != "" {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM([]byte(texts[0])) {
			return fmt.Errorf("%s contains no certificate in PEM format", f.caCert)
		}
	}
	if f.cert != "" {
		pair, err := tls.X509KeyPair([]byte(texts[1]), []byte(texts[2]))
		if err != nil {
			return fmt.Errorf("cannot load the certificate %s with the unencrypted key in %s: %w", f.cert, f.key, err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	f.texts, f.config = texts, config
	return nil
}
