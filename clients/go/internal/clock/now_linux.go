package clock

import (
	"syscall"
	"unsafe"
)

const clockBoottime = 7

// Now reads CLOCK_BOOTTIME.
func Now() Instant {
	var now syscall.Timespec
	if _, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&now)), 0); errno != 0 {
		panic("conclave: cannot read CLOCK_BOOTTIME: " + errno.Error())
	}
	return Instant(now.Nano())
}
