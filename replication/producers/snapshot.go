package producers

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/staging"
)

const (
	producerMagic       = "CHPS"
	producerFileVersion = 1
	// producerFileVersionIDs adds the offsets of message IDs. It is written only if the logs have any.
	producerFileVersionIDs = 2
	// producerFileVersionTxns adds transactions. It is written only if there have been any.
	producerFileVersionTxns = 3
	// producerFileVersionTxnStaged adds TxnStagedFrom. It is written only if that is set.
	producerFileVersionTxnStaged = 4

	producerIDsBytes     = 8 + 8 + 1
	appendTimeBytes      = 8 + 8
	producerHeaderBytes  = 4 + 1 + 8 + 8 + 8 + 4
	producerStateBytes   = 8 + 2 + 8 + 8 + 8 + 8 + 1
	producerTxnBytes     = 8 + 8 + 4
	producerEntryBytes   = 4 + 4 + 1 + 8 + 8 + 8
	producerTrailerBytes = 4

	// producerEntrySplit is a flag in the byte of the log kind. It is set while only the staged part
	// of a batch is stored.
	producerEntrySplit = 1 << 1
)

// errNoSnapshot means that there is no usable snapshot, so the entire logs must be replayed.
var errNoSnapshot = errors.New("no usable producer snapshot")

// SnapshotInfo is the partition-wide part of a producer snapshot.
type SnapshotInfo struct {
	Ends           [2]batch.Offset // by LogKind: every batch below is in the snapshot
	LastDeliveryMs clock.UnixMs    // the largest timestamp given to a delivery
	// IDsFrom holds, for each log, the first offset that may have the only logged copy of a message
	// ID, or NoIDs.
	IDsFrom [2]batch.Offset
	// AppendTimes dates the batches of the partition log, if it has message IDs.
	AppendTimes dedup.TimeSamples
	// AbortedEnd is the offset after the last abort marker, or 0. The transaction index is complete up
	// to this offset.
	AbortedEnd batch.Offset
	// TxnStagedFrom is the first offset of the staging log that belongs to an open transaction or has
	// not been propagated to other partitions, or staging.MaxOffset.
	TxnStagedFrom batch.Offset
}

// emptySnapshotInfo describes two empty logs.
func emptySnapshotInfo() SnapshotInfo {
	return SnapshotInfo{IDsFrom: [2]batch.Offset{NoIDs, NoIDs}, TxnStagedFrom: staging.MaxOffset}
}

// version returns the lowest format version that can represent the snapshot.
func (at *SnapshotInfo) version(ps *State) byte {
	if at.TxnStagedFrom != staging.MaxOffset {
		return producerFileVersionTxnStaged
	}
	for _, s := range ps.byID {
		if s.txn != (txnState{}) {
			return producerFileVersionTxns
		}
	}
	if at.AbortedEnd > 0 {
		return producerFileVersionTxns
	}
	if at.hasIDs() {
		return producerFileVersionIDs
	}
	return producerFileVersion
}

func (at *SnapshotInfo) hasIDs() bool { return at.IDsFrom != [2]batch.Offset{NoIDs, NoIDs} }

// appendIDs encodes IDsFrom and AppendTimes.
func (at *SnapshotInfo) appendIDs(out []byte) []byte {
	be := binary.BigEndian
	out = be.AppendUint64(out, uint64(at.IDsFrom[progress.PartitionLog]))
	out = be.AppendUint64(out, uint64(at.IDsFrom[progress.Staging]))
	out = append(out, byte(len(at.AppendTimes)))
	for _, m := range at.AppendTimes {
		out = be.AppendUint64(out, uint64(m.End))
		out = be.AppendUint64(out, uint64(m.At))
	}
	return out
}

// decodeIDs decodes the output of appendIDs, and returns the remaining bytes.
func (at *SnapshotInfo) decodeIDs(p []byte) (rest []byte, ok bool) {
	be := binary.BigEndian
	if len(p) < producerIDsBytes {
		return p, false
	}
	at.IDsFrom[progress.PartitionLog] = batch.Offset(be.Uint64(p))
	at.IDsFrom[progress.Staging] = batch.Offset(be.Uint64(p[8:]))
	count := int(p[16])
	p = p[producerIDsBytes:]
	if count > dedup.TimeSamplesMax || len(p) < count*appendTimeBytes {
		return p, false
	}
	for range count {
		at.AppendTimes = append(at.AppendTimes, dedup.TimeSample{
			End: batch.Offset(be.Uint64(p)), At: clock.UnixMs(be.Uint64(p[8:])),
		})
		p = p[appendTimeBytes:]
	}
	return p, true
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// EncodeSnapshot encodes the producer state. ../FORMAT.md describes the layout.
func EncodeSnapshot(ps *State, at SnapshotInfo) []byte {
	be := binary.BigEndian
	out := make([]byte, 0, producerHeaderBytes+
		len(ps.byID)*(producerStateBytes+producerTxnBytes+5*producerEntryBytes)+producerTrailerBytes)
	out = append(out, producerMagic...)
	version := at.version(ps)
	out = append(out, version)
	out = be.AppendUint64(out, uint64(at.Ends[progress.PartitionLog]))
	out = be.AppendUint64(out, uint64(at.Ends[progress.Staging]))
	out = be.AppendUint64(out, uint64(at.LastDeliveryMs))
	out = be.AppendUint32(out, uint32(len(ps.byID)))
	if version >= producerFileVersionIDs {
		out = at.appendIDs(out)
	}
	if version >= producerFileVersionTxns {
		out = be.AppendUint64(out, uint64(at.AbortedEnd))
	}
	if version >= producerFileVersionTxnStaged {
		out = be.AppendUint64(out, uint64(at.TxnStagedFrom))
	}
	for id, s := range ps.byID {
		out = be.AppendUint64(out, uint64(id))
		out = be.AppendUint16(out, uint16(s.epoch))
		out = be.AppendUint64(out, uint64(s.activeMs))
		out = be.AppendUint64(out, uint64(s.gate.ends[progress.PartitionLog]))
		out = be.AppendUint64(out, uint64(s.gate.ends[progress.Staging]))
		out = be.AppendUint64(out, uint64(s.gate.nowEnd))
		out = append(out, byte(len(s.entries)))
		if version >= producerFileVersionTxns {
			out = s.txn.append(out)
		}
		for _, e := range s.entries {
			out = be.AppendUint32(out, uint32(e.First))
			out = be.AppendUint32(out, uint32(e.Last))
			kind := byte(e.Kind)
			if e.IsSplit {
				kind |= producerEntrySplit
				e.AppendMs = clock.UnixMs(^e.PlainFrom) // A staged part has no append time.
			}
			out = append(out, kind)
			out = be.AppendUint64(out, uint64(e.Base))
			out = be.AppendUint64(out, uint64(e.End))
			out = be.AppendUint64(out, uint64(e.AppendMs))
		}
	}
	return be.AppendUint32(out, crc32.Checksum(out, castagnoli))
}

// append encodes a producer's transaction state.
func (t *txnState) append(out []byte) []byte {
	be := binary.BigEndian
	first := batch.NoOffset
	if t.open {
		first = t.first
	}
	out = be.AppendUint64(out, uint64(first))
	out = be.AppendUint64(out, uint64(t.markerEnd))
	return be.AppendUint32(out, uint32(t.coordinatorEpoch))
}

func decodeTxn(p []byte) (t txnState) {
	be := binary.BigEndian
	if first := batch.Offset(be.Uint64(p)); first != batch.NoOffset {
		t.open, t.first = true, first
	}
	t.markerEnd = batch.Offset(be.Uint64(p[8:]))
	t.coordinatorEpoch = int32(be.Uint32(p[16:]))
	return t
}

// decodeSnapshot decodes the output of EncodeSnapshot. It returns errNoSnapshot for any other
// input.
func decodeSnapshot(p []byte) (*State, SnapshotInfo, error) {
	at := emptySnapshotInfo()
	bad := func(why string) (*State, SnapshotInfo, error) {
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
	if version < producerFileVersion || version > producerFileVersionTxnStaged {
		return bad(fmt.Sprintf("its version is %d", version))
	}
	at.Ends[progress.PartitionLog] = batch.Offset(be.Uint64(body[5:]))
	at.Ends[progress.Staging] = batch.Offset(be.Uint64(body[13:]))
	at.LastDeliveryMs = clock.UnixMs(be.Uint64(body[21:]))
	count := be.Uint32(body[29:])
	body = body[producerHeaderBytes:]
	if version >= producerFileVersionIDs {
		var ok bool
		if body, ok = at.decodeIDs(body); !ok {
			return bad("its message ID section is corrupt")
		}
	}
	if version >= producerFileVersionTxns {
		if len(body) < 8 {
			return bad("it ends before the first producer")
		}
		at.AbortedEnd, body = batch.Offset(be.Uint64(body)), body[8:]
	}
	if version >= producerFileVersionTxnStaged {
		if len(body) < 8 {
			return bad("it ends before the first producer")
		}
		at.TxnStagedFrom, body = batch.Offset(be.Uint64(body)), body[8:]
	}
	ps := newState()
	for range count {
		var err error
		if body, err = ps.decodeProducer(body, version); err != nil {
			return bad(err.Error())
		}
	}
	if len(body) != 0 {
		return bad("bytes follow the last producer")
	}
	return ps, at, nil
}

// decodeProducer decodes one producer, and returns the remaining bytes.
func (ps *State) decodeProducer(p []byte, version byte) (rest []byte, err error) {
	be := binary.BigEndian
	fixed := producerStateBytes
	if version >= producerFileVersionTxns {
		fixed += producerTxnBytes
	}
	if len(p) < fixed {
		return p, errors.New("it ends within a producer")
	}
	s := &producer{
		epoch:    batch.ProducerEpoch(be.Uint16(p[8:])),
		activeMs: clock.UnixMs(be.Uint64(p[10:])),
	}
	s.gate.ends[progress.PartitionLog] = batch.Offset(be.Uint64(p[18:]))
	s.gate.ends[progress.Staging] = batch.Offset(be.Uint64(p[26:]))
	s.gate.nowEnd = batch.Offset(be.Uint64(p[34:]))
	if fixed > producerStateBytes {
		s.txn = decodeTxn(p[producerStateBytes:])
	}
	entries, rest := int(p[42]), p[fixed:]
	if entries > batchesMax || len(rest) < entries*producerEntryBytes {
		return p, errors.New("a producer has too many batches")
	}
	for range entries {
		s.entries = append(s.entries, decodeEntry(rest))
		rest = rest[producerEntryBytes:]
	}
	ps.byID[batch.ProducerID(be.Uint64(p))] = s
	return rest, nil
}

func decodeEntry(p []byte) Entry {
	be := binary.BigEndian
	e := Entry{
		First:    batch.Sequence(be.Uint32(p) & math.MaxInt32),
		Last:     batch.Sequence(be.Uint32(p[4:]) & math.MaxInt32),
		Kind:     progress.LogKind(p[8] & 1),
		IsSplit:  p[8]&producerEntrySplit != 0,
		Base:     batch.Offset(be.Uint64(p[9:])),
		End:      batch.Offset(be.Uint64(p[17:])),
		AppendMs: clock.UnixMs(be.Uint64(p[25:])),
		Replayed: true,
	}
	if e.IsSplit && e.AppendMs < 0 {
		e.PlainFrom, e.AppendMs = ^int32(e.AppendMs)&math.MaxInt32, -1
	}
	return e
}

// NoIDs is greater than every offset. It stands for a log without message IDs.
const NoIDs batch.Offset = math.MaxInt64
