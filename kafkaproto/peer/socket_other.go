//go:build !linux

package peer

import "net"

// setUserTimeout does nothing without TCP_USER_TIMEOUT. stallMax and keepAlive still apply.
func setUserTimeout(uintptr) {}

func readTraffic(net.Conn) traffic { return traffic{} }
