package history

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/varint"
)

// This file encodes what history adds to the batches of the staging log.

// PayloadType says what a Payload is. The values are stored.
type PayloadType uint8

const (
	// NewEvents are events or notes that nothing else in the logs shows.
	NewEvents PayloadType = 1 + iota
	// Archive is a copy of events from the leader's journal.
	Archive
	// Seal is part of a settlement. It states that the archives before it are complete up to To.
	Seal
)

// String returns the type's name. The text is part of the output format of chronos log and must not
// be reworded.
func (t PayloadType) String() string {
	return [...]string{"none", "new", "archive", "seal"}[t]
}

// PayloadBytesUsual is the size at which a payload is full.
const PayloadBytesUsual = 512 << 10

// Payload is the history in one batch of the staging log. NewEvents use none of the fields after
// Type.
type Payload struct {
	Type PayloadType
	To   Ends // the leader had the events of both logs up to here
	// Since is the time from which the archives up to To lack no event.
	Since UnixMs
	// Previous is the time of the latest archive before this batch, or 0.
	Previous UnixMs
	events   []byte
}

// Add adds an event.
func (p *Payload) Add(r *Raw) { p.events = r.append(p.events) }

// Len returns the size of the events.
func (p *Payload) Len() int { return len(p.events) }

// Each calls fn for each event, until fn fails. The event is valid during the call.
func (p *Payload) Each(fn func(r *Raw) error) error { return eachRaw(p.events, fn) }

// each is Each for a payload that ReadPayload has checked.
func (p *Payload) each(fn func(r *Raw)) {
	_ = p.Each(func(r *Raw) error { // Only malformed events could fail.
		fn(r)
		return nil
	})
}

// Take returns the encoded payload, and removes its events.
func (p *Payload) Take() []byte {
	out := append(make([]byte, 0, 48+len(p.events)), byte(p.Type))
	if p.Type != NewEvents {
		out = binary.AppendUvarint(out, uint64(p.To.Staging))
		out = binary.AppendUvarint(out, uint64(p.To.PartitionLog))
		out = binary.AppendVarint(binary.AppendVarint(out, int64(p.Since)), int64(p.Previous))
	}
	out, p.events = append(out, p.events...), nil
	return out
}

// ReadPayload decodes the output of Take, which was found at a staging offset. No bytes yield the
// zero Payload. The result aliases encoded.
func ReadPayload(encoded []byte, at Offset) (p Payload, _ error) {
	if len(encoded) == 0 {
		return p, nil
	}
	d := varint.NewReader(encoded)
	p.Type = PayloadType(d.Byte())
	if p.Type != NewEvents {
		p.To = Ends{Offset(d.Unsigned(math.MaxInt64)), Offset(d.Unsigned(math.MaxInt64))}
		p.Since, p.Previous = UnixMs(d.Signed()), UnixMs(d.Signed())
	}
	p.events = encoded[len(encoded)-d.Len():]
	if d.Failed() || p.Type < NewEvents || p.Type > Seal ||
		p.Each(func(*Raw) error { return nil }) != nil {
		return Payload{}, fmt.Errorf("%w: staging offset %d: %w", log.ErrCorrupt, at, errMalformed)
	}
	return p, nil
}
