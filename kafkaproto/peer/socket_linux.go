//go:build linux

package peer

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const unacknowledgedMaxMs = 3000

// setUserTimeout makes the kernel close a connection whose bytes stay unacknowledged. Otherwise,
// after a network partition heals, TCP would wait out a backoff about as long as the partition
// itself. An error is ignored, because a kernel without the option only recovers more slowly.
func setUserTimeout(fd uintptr) {
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, unacknowledgedMaxMs)
}

// readTraffic returns the zero value if the kernel does not tell.
func readTraffic(conn net.Conn) (t traffic) {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return t
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return t
	}
	_ = raw.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			t.acknowledged, t.hasBacklog = info.Bytes_acked, info.Notsent_bytes > 0
			t.inTransit = time.Duration(info.Busy_time-info.Rwnd_limited) * time.Microsecond
		}
	})
	return t
}
