package kafkaproto

import (
	"errors"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// writePartBytes is the largest write that is made without progress tracking. On a connection that
// is not a socket, larger writes are split into parts of this size.
const writePartBytes = 256 << 10

// writeWithProgress writes all of out. It calls progress after each partial write, and calls full
// with the size of the send queue whenever the socket would block. On a socket, the kernel decides
// the size of each part, because smaller parts cost up to a sixth more CPU for fetched data.
func writeWithProgress(
	nc net.Conn, out []byte, progress func(n int), full func(queued int64),
) error {
	if raw := rawConnOf(nc); raw != nil {
		return writeRaw(raw, out, progress, full)
	}
	for len(out) > 0 {
		n, err := nc.Write(out[:min(len(out), writePartBytes)])
		out = out[n:]
		progress(n)
		if err != nil {
			return err
		}
	}
	return nil
}

// writeRaw is like net.Conn.Write, but reports progress after each system call.
func writeRaw(
	raw syscall.RawConn, out []byte, progress func(n int), full func(queued int64),
) error {
	var failed error
	err := raw.Write(func(fd uintptr) (done bool) {
		for len(out) > 0 {
			n, err := unix.Write(int(fd), out)
			switch {
			case errors.Is(err, unix.EINTR):
				continue
			case errors.Is(err, unix.EAGAIN):
				full(unsent(fd))
				return false // The poller retries when the socket is writable, until the deadline.
			case err != nil:
				failed = err
				return true
			}
			out = out[n:]
			progress(n)
		}
		return true
	})
	return errors.Join(err, failed)
}
