//go:build unix

package transport

import (
	"net"
	"syscall"
)

// isQuiet reports whether an idle socket has nothing to read. Anything, also its end, means that the server has left.
func isQuiet(socket net.Conn) bool {
	raw, err := socket.(syscall.Conn).SyscallConn()
	if err != nil {
		return false
	}
	var readErr error
	err = raw.Control(func(fd uintptr) { _, readErr = syscall.Read(int(fd), make([]byte, 1)) })
	return err == nil && readErr == syscall.EAGAIN
}
