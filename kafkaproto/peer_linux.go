package kafkaproto

import "golang.org/x/sys/unix"

// hungUp reports whether the other end of the socket has shut down its sending side.
func hungUp(fd uintptr) bool {
	poll := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	n, err := unix.Poll(poll, 0)
	return err == nil && n > 0
}

// unsent returns the number of bytes in the socket's send queue.
func unsent(fd uintptr) int64 {
	n, err := unix.IoctlGetInt(int(fd), unix.SIOCOUTQ)
	if err != nil {
		return 0
	}
	return int64(n)
}
