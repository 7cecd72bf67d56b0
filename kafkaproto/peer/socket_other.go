//go:build !linux

package peer

// setUserTimeout does nothing without TCP_USER_TIMEOUT. stallMax and keepAlive still apply.
func setUserTimeout(uintptr) {}
