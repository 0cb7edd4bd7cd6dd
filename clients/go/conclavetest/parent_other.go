//go:build !linux

package conclavetest

import "os/exec"

func endWithParent(*exec.Cmd) {}
