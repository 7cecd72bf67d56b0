//go:build linux

package peer

import "golang.org/x/sys/unix"

const unacknowledgedMaxMs = 3000

// setUserTimeout makes the kernel close a connection whose bytes stay unacknowledged. Otherwise,
// after a network partition heals, TCP would wait out a backoff about as long as the partition
// itself. An error is ignored, because a kernel without the option only recovers more slowly.
func setUserTimeout(fd uintptr) {
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, unacknowledgedMaxMs)
}
