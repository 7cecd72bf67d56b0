package kafkaproto

import (
	"crypto/tls"

	"golang.org/x/sys/unix"
)

// encryptBytes is the most plaintext that is encrypted for one write to the socket. Its records fit
// in a pooled buffer of 256 KiB, which stays in the CPU cache.
const encryptBytes = 15 * recordBytes

// tlsStream is the plaintext side of a TLS connection. It is not a net.Conn, because deadlines,
// disconnects and closing concern only the socket.
type tlsStream struct {
	conn   *tls.Conn
	socket *tlsSocket
}

// write encrypts out and sends it with writeWithProgress. progress counts bytes of plaintext. After
// an error a record may be partly sent, so the connection must end.
func (t *tlsStream) write(out []byte, progress func(n int), full func(queued int64)) error {
	for len(out) > 0 {
		left := min(len(out), encryptBytes)
		t.socket.reserve(left)
		if _, err := t.conn.Write(out[:left]); err != nil {
			return err
		}
		out = out[left:]
		records := t.socket.take()
		err := writeWithProgress(t.socket.Conn, records, func(n int) {
			n = min(n, left)
			left -= n
			progress(n)
		}, full)
		t.socket.s.buffers.put(records)
		if err != nil {
			return err
		}
	}
	return nil
}

// notifyClose sends the close_notify alert if the socket accepts it without blocking. OpenSSL
// reports a protocol error if a connection ends without it. No write may be in progress.
func (t *tlsStream) notifyClose() {
	if t.conn.CloseWrite() != nil {
		return
	}
	records := t.socket.take()
	withFD(t.socket.Conn, func(fd uintptr) {
		_, _ = unix.Write(int(fd), records) // The connection is closed next in any case.
	})
	t.socket.s.buffers.put(records)
}

// release frees the resources of the reader, which must have stopped.
func (t *tlsStream) release() {
	t.socket.endLogin()
	t.socket.releaseAhead()
}
