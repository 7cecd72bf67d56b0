package history

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file encodes events, in the same form for the journal and the staging log.

var errMalformed = errors.New("corrupt or unsupported history; " +
	"start the version that wrote it, or a newer one")

// Raw is an event as it is stored.
type Raw struct {
	Event
	ID   []byte // the schedule ID, or the offset of a note in 8 bytes
	Data []byte // of a note
}

// Raw returns the stored form of the note.
func (n *Note) Raw() Raw {
	return Raw{Kind: noted, Time: n.Time, ID: noteID(n.Offset), Data: n.Data}
}

// Note returns the note that r holds, if it holds one.
func (r *Raw) Note() (n Note, ok bool) {
	if r.Kind != noted {
		return n, false
	}
	return Note{Offset: Offset(binary.BigEndian.Uint64(r.ID)), Time: r.Time, Data: r.Data}, true
}

func noteID(o Offset) []byte { return binary.BigEndian.AppendUint64(nil, uint64(o)) }

// A lookup bounds each class of events separately, so that many runs cannot hide a cancellation.
const (
	classChanges = iota
	classDeliveries
	classSkips
	classNotes
	classes

	classMask = classes - 1
)

func (k Kind) class() uint32 {
	switch k {
	case Delivered:
		return classDeliveries
	case RunsMissed, RunSkipped:
		return classSkips
	case noted:
		return classNotes
	default:
		return classChanges
	}
}

// hashOf returns the stored hash of an ID, which has room for a class.
func hashOf(id []byte) uint32 { return uint32(xxhash.Sum64(id)) &^ classMask }

func (r *Raw) append(dst []byte) []byte {
	flags := r.Flags
	if r.Expire != 0 {
		flags |= hasExpire
	}
	dst = binary.AppendUvarint(append(dst, byte(r.Kind)), uint64(flags))
	dst = append(binary.AppendUvarint(dst, uint64(len(r.ID))), r.ID...)
	dst = binary.AppendVarint(dst, int64(r.Time))
	dst = binary.AppendUvarint(dst, uint64(r.Offset))
	if r.Kind == noted {
		return append(binary.AppendUvarint(dst, uint64(len(r.Data))), r.Data...)
	}
	dst = binary.AppendUvarint(dst, uint64(r.Position.Epoch))
	dst = binary.AppendUvarint(dst, uint64(r.Position.Offset))
	dst = binary.AppendUvarint(dst, uint64(r.Position.Occurrence))
	dst = binary.AppendVarint(dst, int64(r.Due-r.Time))
	if r.Kind.hasNewDue() {
		dst = binary.AppendVarint(dst, int64(r.NewDue-r.Due))
	}
	if r.Expire != 0 {
		dst = binary.AppendVarint(dst, int64(r.Expire-r.Due))
	}
	return dst
}

// eachRaw calls fn for each event in p, until fn fails. The event's bytes alias p.
func eachRaw(p []byte, fn func(r *Raw) error) error {
	var r Raw
	for d := varint.NewReader(p); d.Len() > 0; {
		r = Raw{Kind: Kind(d.Byte()), Flags: Flags(d.Unsigned(math.MaxUint16))}
		r.ID, r.Time = d.Text(math.MaxUint16), UnixMs(d.Signed())
		r.Offset = Offset(d.Unsigned(math.MaxInt64))
		if r.Kind == noted {
			r.Data = d.Text(NoteBytesMax)
			d.Require(len(r.ID) == 8)
		} else {
			r.Position.Epoch = batch.LeaderEpoch(d.Unsigned(math.MaxInt32))
			r.Position.Offset = Offset(d.Unsigned(math.MaxInt64))
			r.Position.Occurrence = entry.Occurrence(d.Unsigned(math.MaxInt32))
			r.Due = r.Time + UnixMs(d.Signed())
		}
		if r.Kind.hasNewDue() {
			r.NewDue = r.Due + UnixMs(d.Signed())
		}
		if r.Flags.Has(hasExpire) {
			r.Flags, r.Expire = r.Flags&^hasExpire, r.Due+UnixMs(d.Signed())
		}
		if d.Failed() || r.Kind < Accepted || r.Kind > noted {
			return errMalformed
		}
		if err := fn(&r); err != nil {
			return err
		}
	}
	return nil
}
