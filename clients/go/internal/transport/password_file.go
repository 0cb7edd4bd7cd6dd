package transport

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
)

const (
	passwordFileBytesMax = 65536
	// An operator may also mend the user instead of the file.
	refusedPasswordPause = time.Minute
)

// A PasswordFile chooses the password for each login. docs/internals/libraries.md explains the rules.
type PasswordFile struct {
	path string

	mu                          sync.Mutex
	lastRead, accepted, refused string
	refusedUntil                time.Time
	hasWorked                   bool
}

// FollowPasswordFile fails unless the file has a password now.
func FollowPasswordFile(path string) (*PasswordFile, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	password, err := readPassword(path)
	if err != nil {
		return nil, err
	}
	return &PasswordFile{path: path, lastRead: password}, nil
}

func readPassword(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, passwordFileBytesMax))
	if err != nil {
		return "", err
	}
	text := strings.TrimRight(strings.TrimPrefix(string(content), "\ufeff"), "\r\n")
	if text == "" || strings.ContainsAny(text, "\n\x00") || !utf8.ValidString(text) {
		return "", fmt.Errorf("%s must contain only the password, on one line of UTF-8", path)
	}
	return text, nil
}

// choose reads the file again. The result is empty if the client must wait for the file to change.
func (f *PasswordFile) choose() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	// The file may be missing or empty while it is replaced, and a pipe would block.
	if info, err := os.Stat(f.path); err == nil && info.Mode().IsRegular() {
		if password, err := readPassword(f.path); err == nil {
			f.lastRead = password
		}
	}
	if f.lastRead == f.refused && time.Now().Before(f.refusedUntil) {
		return f.accepted
	}
	return f.lastRead
}

func (f *PasswordFile) onAccepted(password string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hasWorked, f.accepted, f.refused = true, password, ""
}

// waitsAfterRefusal returns false if the refusal is final, because no password has worked yet.
func (f *PasswordFile) waitsAfterRefusal(password string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.hasWorked {
		f.refused, f.refusedUntil = password, time.Now().Add(refusedPasswordPause)
		if f.accepted == password {
			f.accepted = ""
		}
	}
	return f.hasWorked
}
