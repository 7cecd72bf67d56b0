package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

const (
	producerFile        = "producers"
	producerMagic       = "CHPS"
	producerFileVersion = 1
	// producerFileVersionIDs says where the logs have message ids. It is written only if they have.
	producerFileVersionIDs = 2
	// producerFileVersionTxns has the transactions, too. It is written only if there were any.
	producerFileVersionTxns = 3
	// producerFileVersionHeld says where transactions hold records. It is written only if they do.
	producerFileVersionHeld = 4

	producerIDsBytes     = 8 + 8 + 1
	milestoneBytes       = 8 + 8
	producerHeaderBytes  = 4 + 1 + 8 + 8 + 8 + 4
	producerStateBytes   = 8 + 2 + 8 + 8 + 8 + 8 + 1
	producerTxnBytes     = 8 + 8 + 4
	producerEntryBytes   = 4 + 4 + 1 + 8 + 8 + 8
	producerTrailerBytes = 4

	producerEntryParted = 1 << 1 // flag beside the log's kind; only while its transaction is open
)

// errNoSnapshot means that there is no usable snapshot: the window is rebuilt from the whole logs.
var errNoSnapshot = errors.New("no usable producer snapshot")

// snapshotPoint names what a snapshot of the window holds.
type snapshotPoint struct {
	ends           [2]batch.Offset // by logKind: every batch below is in the snapshot
	lastDeliveryMs clock.UnixMs    // the largest timestamp given to a delivery
	// idsFrom is, in each log, the first offset that may have message ids that are nowhere else;
	// noIDs if there is none.
	idsFrom    [2]batch.Offset
	milestones dedup.Milestones // of the partition log, if it has message ids
	// abortedEnd is one past the marker of the last transaction that was aborted, 0 if none was: up to
	// there the transaction index is whole.
	abortedEnd batch.Offset
	// heldFrom is the staging offset from which on open transactions hold records, or other partitions
	// have not been told of a batch; timer.NoneOpen if there is none.
	heldFrom batch.Offset
}

// emptyPoint is that of logs which have nothing.
func emptyPoint() snapshotPoint {
	return snapshotPoint{idsFrom: [2]batch.Offset{noIDs, noIDs}, heldFrom: timer.NoneOpen}
}

// version is the lowest one that has room for everything.
func (at *snapshotPoint) version(w *producerWindow) byte {
	if at.heldFrom != timer.NoneOpen {
		return producerFileVersionHeld
	}
	for _, s := range w.byID {
		if s.txn != (producerTxn{}) {
			return producerFileVersionTxns
		}
	}
	if at.abortedEnd > 0 {
		return producerFileVersionTxns
	}
	if at.hasIDs() {
		return producerFileVersionIDs
	}
	return producerFileVersion
}

func (at *snapshotPoint) hasIDs() bool { return at.idsFrom != [2]batch.Offset{noIDs, noIDs} }

// appendIDs writes where the logs have message ids.
func (at *snapshotPoint) appendIDs(out []byte) []byte {
	be := binary.BigEndian
	out = be.AppendUint64(out, uint64(at.idsFrom[visible]))
	out = be.AppendUint64(out, uint64(at.idsFrom[staging]))
	out = append(out, byte(len(at.milestones)))
	for _, m := range at.milestones {
		out = be.AppendUint64(out, uint64(m.End))
		out = be.AppendUint64(out, uint64(m.At))
	}
	return out
}

// takeIDs reads what appendIDs wrote, and returns what follows it.
func (at *snapshotPoint) takeIDs(p []byte) (rest []byte, ok bool) {
	be := binary.BigEndian
	if len(p) < producerIDsBytes {
		return p, false
	}
	at.idsFrom[visible] = batch.Offset(be.Uint64(p))
	at.idsFrom[staging] = batch.Offset(be.Uint64(p[8:]))
	count := int(p[16])
	p = p[producerIDsBytes:]
	if count > dedup.MilestonesMax || len(p) < count*milestoneBytes {
		return p, false
	}
	for range count {
		at.milestones = append(at.milestones, dedup.Milestone{
			End: batch.Offset(be.Uint64(p)), At: clock.UnixMs(be.Uint64(p[8:])),
		})
		p = p[milestoneBytes:]
	}
	return p, true
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encodeProducers writes the window. FORMAT.md has the layout.
func encodeProducers(w *producerWindow, at snapshotPoint) []byte {
	be := binary.BigEndian
	out := make([]byte, 0, producerHeaderBytes+
		len(w.byID)*(producerStateBytes+producerTxnBytes+5*producerEntryBytes)+producerTrailerBytes)
	out = append(out, producerMagic...)
	version := at.version(w)
	out = append(out, version)
	out = be.AppendUint64(out, uint64(at.ends[visible]))
	out = be.AppendUint64(out, uint64(at.ends[staging]))
	out = be.AppendUint64(out, uint64(at.lastDeliveryMs))
	out = be.AppendUint32(out, uint32(len(w.byID)))
	if version >= producerFileVersionIDs {
		out = at.appendIDs(out)
	}
	if version >= producerFileVersionTxns {
		out = be.AppendUint64(out, uint64(at.abortedEnd))
	}
	if version >= producerFileVersionHeld {
		out = be.AppendUint64(out, uint64(at.heldFrom))
	}
	for id, s := range w.byID {
		out = be.AppendUint64(out, uint64(id))
		out = be.AppendUint16(out, uint16(s.epoch))
		out = be.AppendUint64(out, uint64(s.activeMs))
		out = be.AppendUint64(out, uint64(s.gate.ends[visible]))
		out = be.AppendUint64(out, uint64(s.gate.ends[staging]))
		out = be.AppendUint64(out, uint64(s.gate.nowEnd))
		out = append(out, byte(len(s.entries)))
		if version >= producerFileVersionTxns {
			out = s.txn.append(out)
		}
		for _, e := range s.entries {
			out = be.AppendUint32(out, uint32(e.first))
			out = be.AppendUint32(out, uint32(e.last))
			kind := byte(e.kind)
			if e.parted {
				kind |= producerEntryParted
			}
			out = append(out, kind)
			out = be.AppendUint64(out, uint64(e.base))
			out = be.AppendUint64(out, uint64(e.end))
			out = be.AppendUint64(out, uint64(e.appendMs))
		}
	}
	return be.AppendUint32(out, crc32.Checksum(out, castagnoli))
}

// append writes what is known of a producer's transactions.
func (t *producerTxn) append(out []byte) []byte {
	be := binary.BigEndian
	first := batch.NoOffset
	if t.open {
		first = t.first
	}
	out = be.AppendUint64(out, uint64(first))
	out = be.AppendUint64(out, uint64(t.markerEnd))
	return be.AppendUint32(out, uint32(t.coordinatorEpoch))
}

func decodeTxn(p []byte) (t producerTxn) {
	be := binary.BigEndian
	if first := batch.Offset(be.Uint64(p)); first != batch.NoOffset {
		t.open, t.first = true, first
	}
	t.markerEnd = batch.Offset(be.Uint64(p[8:]))
	t.coordinatorEpoch = int32(be.Uint32(p[16:]))
	return t
}

// decodeProducers reads what encodeProducers wrote. Anything else is errNoSnapshot: the snapshot is
// derived from the logs, so damage to it costs a longer start and nothing more.
func decodeProducers(p []byte) (*producerWindow, snapshotPoint, error) {
	at := emptyPoint()
	bad := func(why string) (*producerWindow, snapshotPoint, error) {
		return nil, at, fmt.Errorf("%w: %s", errNoSnapshot, why)
	}
	be := binary.BigEndian
	if len(p) < producerHeaderBytes+producerTrailerBytes || string(p[:4]) != producerMagic {
		return bad("it is too short or not a snapshot")
	}
	body := p[:len(p)-producerTrailerBytes]
	if crc32.Checksum(body, castagnoli) != be.Uint32(p[len(body):]) {
		return bad("its checksum is wrong")
	}
	version := body[4]
	if version < producerFileVersion || version > producerFileVersionHeld {
		return bad(fmt.Sprintf("its version is %d", version))
	}
	at.ends[visible] = batch.Offset(be.Uint64(body[5:]))
	at.ends[staging] = batch.Offset(be.Uint64(body[13:]))
	at.lastDeliveryMs = clock.UnixMs(be.Uint64(body[21:]))
	count := be.Uint32(body[29:])
	body = body[producerHeaderBytes:]
	if version >= producerFileVersionIDs {
		var ok bool
		if body, ok = at.takeIDs(body); !ok {
			return bad("where the message ids are is broken")
		}
	}
	if version >= producerFileVersionTxns {
		if len(body) < 8 {
			return bad("it ends before the first producer")
		}
		at.abortedEnd, body = batch.Offset(be.Uint64(body)), body[8:]
	}
	if version >= producerFileVersionHeld {
		if len(body) < 8 {
			return bad("it ends before the first producer")
		}
		at.heldFrom, body = batch.Offset(be.Uint64(body)), body[8:]
	}
	w := newProducerWindow()
	for range count {
		var err error
		if body, err = w.takeState(body, version); err != nil {
			return bad(err.Error())
		}
	}
	if len(body) != 0 {
		return bad("bytes follow the last producer")
	}
	return w, at, nil
}

// takeState reads a producer, and returns what follows it.
func (w *producerWindow) takeState(p []byte, version byte) (rest []byte, err error) {
	be := binary.BigEndian
	fixed := producerStateBytes
	if version >= producerFileVersionTxns {
		fixed += producerTxnBytes
	}
	if len(p) < fixed {
		return p, errors.New("it ends within a producer")
	}
	s := &producerState{
		epoch:    batch.ProducerEpoch(be.Uint16(p[8:])),
		activeMs: clock.UnixMs(be.Uint64(p[10:])),
	}
	s.gate.ends[visible] = batch.Offset(be.Uint64(p[18:]))
	s.gate.ends[staging] = batch.Offset(be.Uint64(p[26:]))
	s.gate.nowEnd = batch.Offset(be.Uint64(p[34:]))
	if fixed > producerStateBytes {
		s.txn = decodeTxn(p[producerStateBytes:])
	}
	entries, rest := int(p[42]), p[fixed:]
	if entries > producerWindowBatches || len(rest) < entries*producerEntryBytes {
		return p, errors.New("a producer has too many batches")
	}
	for range entries {
		s.entries = append(s.entries, decodeEntry(rest))
		rest = rest[producerEntryBytes:]
	}
	w.byID[batch.ProducerID(be.Uint64(p))] = s
	return rest, nil
}

func decodeEntry(p []byte) windowEntry {
	be := binary.BigEndian
	return windowEntry{
		first:    batch.Sequence(be.Uint32(p) & math.MaxInt32),
		last:     batch.Sequence(be.Uint32(p[4:]) & math.MaxInt32),
		kind:     logKind(p[8] & 1),
		parted:   p[8]&producerEntryParted != 0,
		base:     batch.Offset(be.Uint64(p[9:])),
		end:      batch.Offset(be.Uint64(p[17:])),
		appendMs: clock.UnixMs(be.Uint64(p[25:])),
		replayed: true,
	}
}
