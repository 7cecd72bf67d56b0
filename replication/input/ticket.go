package input

import (
	"encoding/binary"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// Instant is a reading of a leader's two clocks.
type Instant struct {
	Wall    clock.UnixMs
	Elapsed time.Duration
}

// wallAt returns the time of i on the clock of a later instant. The elapsed time corrects a clock
// that has been set back since.
func (i Instant) wallAt(now Instant) clock.UnixMs {
	return min(i.Wall, now.Wall.Add(i.Elapsed-now.Elapsed)+1)
}

// Ticket is what a leader gives to a route.
type Ticket struct {
	// Term is random for each leadership, because a copied disk repeats the leader epochs.
	Term uint64
	Instant
	// HasScheduled is set if the partition has ever had a scheduled record.
	HasScheduled bool
}

// Encode returns the fields in their order, big-endian.
func (t Ticket) Encode() []byte {
	encoded, _ := binary.Append(nil, binary.BigEndian, t) // It has a fixed size.
	return encoded
}

// DecodeTicket ignores any bytes after the known fields.
func DecodeTicket(encoded []byte) (t Ticket, ok bool) {
	_, err := binary.Decode(encoded, binary.BigEndian, &t)
	return t, err == nil
}
