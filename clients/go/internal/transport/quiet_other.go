//go:build !unix

package transport

import "net"

// isQuiet cannot look without waiting here. A request on a connection that has ended gets no answer, which is safe.
func isQuiet(net.Conn) bool { return true }
