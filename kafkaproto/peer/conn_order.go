package peer

import (
	"encoding/binary"
	"io"
	"net"
)

const connIDBytes = 16

// connID identifies one connection of a send queue. After a redial, the receiver may still have
// unread frames from the previous connection. It uses the ID to avoid delivering them after newer
// frames.
type connID struct {
	queueID uint64 // random
	number  uint64 // incremented for each dial of the queue
}

func (t connID) bytes() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, t.queueID), t.number)
}

func readConnID(r io.Reader) (connID, error) {
	var b [connIDBytes]byte
	_, err := io.ReadFull(r, b[:])
	return connID{binary.BigEndian.Uint64(b[:]), binary.BigEndian.Uint64(b[8:])}, err
}

// inboundConn is the latest accepted connection from a remote send queue.
type inboundConn struct {
	number uint64
	raw    net.Conn
	done   chan struct{}
}

// readInOrder closes the previous connection from the same send queue, waits until it has stopped
// delivering frames, and calls read. It skips read if a newer connection is already registered.
func (n *Network) readInOrder(t connID, raw net.Conn, read func()) {
	mine := &inboundConn{number: t.number, raw: raw, done: make(chan struct{})}
	defer close(mine.done)
	n.mu.Lock()
	earlier := n.inbound[t.queueID]
	if earlier != nil && earlier.number >= t.number {
		n.mu.Unlock()
		return
	}
	n.inbound[t.queueID] = mine
	n.mu.Unlock()
	if earlier != nil {
		_ = earlier.raw.Close()
		<-earlier.done
	}
	read()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.inbound[t.queueID] == mine {
		delete(n.inbound, t.queueID)
	}
}
