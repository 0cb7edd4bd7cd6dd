package transport

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// savePair writes a certificate and its key to one file.
func savePair(t *testing.T, path string, notAfter time.Time) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{NotAfter: notAfter}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestARenewalIsFoundAfterTheProcessHasChangedItsDirectory(t *testing.T) {
	directory, first := t.TempDir(), time.Now().Truncate(time.Second)
	t.Chdir(directory)
	savePair(t, "pod.pem", first)
	current, err := FollowTLSFiles("", "pod.pem", "pod.pem")
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	renewed := first.Add(time.Hour)
	savePair(t, filepath.Join(directory, "pod.pem"), renewed)
	if got := current().Certificates[0].Leaf.NotAfter; !got.Equal(renewed) {
		t.Errorf("the certificate ends at %v, not at %v", got, renewed)
	}
}
