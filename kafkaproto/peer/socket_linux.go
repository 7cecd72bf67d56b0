//go:build linux

package peer

import "golang.org/x/sys/unix"

const unacknowledgedMaxMs = 3000

// giveUpSoon ends a connection whose bytes are not acknowledged. After a partition has healed, TCP
// would else sit out a backoff that is about as long as the partition was. A kernel without the
// option only makes that slower, so an error is ignored.
func giveUpSoon(fd uintptr) {
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, unacknowledgedMaxMs)
}
