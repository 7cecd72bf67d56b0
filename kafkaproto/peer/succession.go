package peer

import (
	"encoding/binary"
	"io"
	"net"
)

const ticketBytes = 16

// ticket tells which connection of which lane this is. When a lane dials anew, frames of its last
// connection may still wait to be read, and must not be delivered among the later ones.
type ticket struct {
	lane   uint64 // random
	number uint64 // counts the dials of the lane
}

func (t ticket) bytes() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, t.lane), t.number)
}

func readTicket(r io.Reader) (ticket, error) {
	var b [ticketBytes]byte
	_, err := io.ReadFull(r, b[:])
	return ticket{binary.BigEndian.Uint64(b[:]), binary.BigEndian.Uint64(b[8:])}, err
}

// reading is the latest accepted connection of a lane.
type reading struct {
	number uint64
	raw    net.Conn
	done   chan struct{}
}

// inTurn calls read once the earlier connection of the lane has delivered its last frame, and not
// at all if a later one is there already.
func (n *Network) inTurn(t ticket, raw net.Conn, read func()) {
	mine := &reading{number: t.number, raw: raw, done: make(chan struct{})}
	defer close(mine.done)
	n.mu.Lock()
	earlier := n.readings[t.lane]
	if earlier != nil && earlier.number >= t.number {
		n.mu.Unlock()
		return
	}
	n.readings[t.lane] = mine
	n.mu.Unlock()
	if earlier != nil {
		_ = earlier.raw.Close()
		<-earlier.done
	}
	read()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.readings[t.lane] == mine {
		delete(n.readings, t.lane)
	}
}
