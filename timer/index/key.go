package index

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// The first byte of a key selects the keyspace.
const (
	spaceApplied   byte = 1  // partition -> Applied
	spaceEntries   byte = 2  // partition, due, epoch, offset, occurrence -> record location
	spaceIDs       byte = 3  // partition, schedule ID -> entry key
	spaceOverrides byte = 4  // partition, epoch, offset -> Override
	spaceAux       byte = 5  // partition, any bytes -> see Aux
	spaceSummary   byte = 6  // partition -> stamp, dues.Summary
	spaceHistory   byte = 7  // partition, any bytes -> see package history
	spaceRows      byte = 8  // partition, schedule ID -> Row
	spaceHolds     byte = 9  // partition, schedule ID -> Hold
	spaceJobs      byte = 10 // partition, any bytes -> see package jobindex
	spaceFacts     byte = 11 // partition, key -> Fact
)

const (
	spaceKeyBytes = 1 + 8
	// entryKeyBytesMax covers the prefix, the due time, and three numbers of up to 64 bits.
	entryKeyBytesMax = spaceKeyBytes + 8 + 3*(1+8)
	// entryValueBytesMax is three uvarints of 32 bits and the flags.
	entryValueBytesMax = 1 + 3*5
	// EntryBytesUsual estimates the size of an entry in a Pebble batch. It need not be exact.
	EntryBytesUsual  = spaceKeyBytes + 8 + 6 + 8 + 3
	overrideKeyBytes = spaceKeyBytes + 4 + 8

	// An index of appliedVersionMin is valid too.
	appliedVersion, appliedVersionMin = 6, 5
	// appliedVersionEnded adds the number of ended records, if the index has any.
	appliedVersionEnded = 7

	appliedBytes  = 1 + 3*8 + 24 + 5*8 + 1
	appliedPaused = 1 // flag
)

// putSpaceKey writes the prefix of a partition's keys in a keyspace. The partition number is big
// endian, so that the prefixes sort numerically.
func putSpaceKey(k []byte, space byte, p PartitionNumber) {
	k[0] = space
	binary.BigEndian.PutUint64(k[1:], uint64(p))
}

// endOfSpace returns the exclusive upper bound of a partition's keys in a keyspace.
func endOfSpace(space byte, p PartitionNumber) []byte {
	if p == math.MaxUint64 {
		return []byte{space + 1}
	}
	return spaceKey(space, p+1)
}

// spaceKey returns the prefix of a partition's keys in a keyspace.
func spaceKey(space byte, p PartitionNumber) []byte {
	k := make([]byte, spaceKeyBytes)
	putSpaceKey(k, space, p)
	return k
}

// orderedMax is the greatest number that appendOrdered writes as one byte.
const orderedMax = 0xff - 8

// appendOrdered appends v in an order-preserving encoding. Values up to orderedMax use one byte.
// Larger values use a length byte followed by big-endian bytes.
func appendOrdered(dst []byte, v uint64) []byte {
	if v <= orderedMax {
		return append(dst, byte(v))
	}
	n := (bits.Len64(v) + 7) / 8
	dst = append(dst, byte(orderedMax+n))
	for n--; n >= 0; n-- {
		dst = append(dst, byte(v>>(8*n)))
	}
	return dst
}

// cutOrdered decodes the output of appendOrdered. ok is false if p is truncated.
func cutOrdered(p []byte) (v uint64, rest []byte, ok bool) {
	if len(p) == 0 {
		return 0, nil, false
	}
	n := int(p[0]) - orderedMax
	if n <= 0 {
		return uint64(p[0]), p[1:], true
	}
	if len(p) <= n {
		return 0, nil, false
	}
	for _, b := range p[1 : 1+n] {
		v = v<<8 | uint64(b)
	}
	return v, p[1+n:], true
}

// appendKey appends key in an order-preserving encoding: the due time with its sign bit flipped,
// then the non-negative fields of the position. Occurrence 0, the common case, is omitted.
func appendKey(dst []byte, key entry.Key) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(key.Due)^1<<63)
	dst = appendOrdered(dst, uint64(key.Epoch))
	dst = appendOrdered(dst, uint64(key.Offset))
	if key.Occurrence == 0 {
		return dst
	}
	return appendOrdered(dst, uint64(key.Occurrence))
}

// keyOf decodes the output of appendKey.
func keyOf(k []byte) (key entry.Key, ok bool) {
	if len(k) < 8 {
		return key, false
	}
	key.Due = UnixMs(binary.BigEndian.Uint64(k) ^ 1<<63)
	epoch, k, epochOK := cutOrdered(k[8:])
	offset, k, offsetOK := cutOrdered(k)
	occurrence := uint64(0)
	ok = epochOK && offsetOK
	if ok && len(k) > 0 {
		occurrence, k, ok = cutOrdered(k)
	}
	key.Position = entry.Position{
		Epoch: batch.LeaderEpoch(epoch), Offset: Offset(offset), Occurrence: entry.Occurrence(occurrence),
	}
	return key, ok && len(k) == 0
}

// appendEntryKey appends the database key of an entry.
func appendEntryKey(dst []byte, p PartitionNumber, key entry.Key) []byte {
	var k [spaceKeyBytes]byte
	putSpaceKey(k[:], spaceEntries, p)
	return appendKey(append(dst, k[:]...), key)
}

// appendEntryValue appends an entry's flags and record location.
func appendEntryValue(dst []byte, e *entry.Entry) []byte {
	dst = append(dst, byte(e.Flags))
	dst = binary.AppendUvarint(dst, uint64(e.Delta))
	dst = binary.AppendUvarint(dst, uint64(e.At))
	return binary.AppendUvarint(dst, uint64(e.Length))
}

// entryOf decodes an entry from its database key and value.
func entryOf(k, v []byte) (entry.Entry, error) {
	d := varint.NewReader(v)
	e := entry.Entry{
		Flags:  entry.Flags(d.Byte()),
		Delta:  int32(d.Unsigned(math.MaxInt32)),
		At:     int32(d.Unsigned(math.MaxInt32)),
		Length: int32(d.Unsigned(math.MaxInt32)),
	}
	ok := false
	if len(k) > spaceKeyBytes {
		e.Key, ok = keyOf(k[spaceKeyBytes:])
	}
	if !ok || !d.IsDone() || e.Flags&^entry.AllFlags != 0 {
		return e, fmt.Errorf("%w: corrupt entry %x = %x", ErrFailed, k, v)
	}
	return e, nil
}

// appendIDKey appends the database key of an ID mapping.
func appendIDKey(dst []byte, p PartitionNumber, id string) []byte {
	var k [spaceKeyBytes]byte
	putSpaceKey(k[:], spaceIDs, p)
	return append(append(dst, k[:]...), id...)
}

// wholeMapping begins the value of a mapping that IsWhole, and endedMapping that of an ended
// record. Any other value begins with the top byte of a due time with its sign flipped, near 0x80.
const wholeMapping, endedMapping = 1, 2

// appendIDValue appends the value of an ID mapping.
func appendIDValue(dst []byte, m *IDMapping) []byte {
	if m.Ended != "" {
		dst = binary.AppendUvarint(append(dst, endedMapping), uint64(m.Epoch))
		return append(binary.AppendUvarint(dst, uint64(m.Offset)), m.Ended...)
	}
	if m.IsWhole() {
		dst = append(dst, wholeMapping, byte(m.Flags))
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(m.Delta)), uint64(m.Length))
	}
	return appendKey(dst, m.Key)
}

// mappingOf decodes the output of appendIDValue. An empty value stands for an absent ID.
func mappingOf(id string, v []byte) (m IDMapping, _ error) {
	m.ID, m.Deleted = id, len(v) == 0
	if m.Deleted {
		return m, nil
	}
	if v[0] == endedMapping {
		d := varint.NewReader(v[1:])
		m.Epoch = batch.LeaderEpoch(d.Unsigned(math.MaxInt32))
		m.Offset = Offset(d.Unsigned(math.MaxInt64))
		if d.Failed() || d.Len() == 0 {
			return m, fmt.Errorf("%w: corrupt mapping of an ended record %x", ErrFailed, string(v))
		}
		m.Ended = string(v[len(v)-d.Len():])
		return m, nil
	}
	key := v
	if v[0] == wholeMapping {
		d := varint.NewReader(v[1:])
		m.Flags = entry.Flags(d.Byte())
		m.Delta, m.Length = int32(d.Unsigned(math.MaxInt32)), int32(d.Unsigned(math.MaxInt32))
		if key = v[len(v)-d.Len():]; d.Failed() {
			key = nil
		}
	}
	var ok bool
	m.Key, ok = keyOf(key)
	if !ok {
		return m, fmt.Errorf("%w: corrupt schedule ID mapping %x", ErrFailed, string(v))
	}
	return m, nil
}

// putOverrideKey writes the database key of a due-time override.
func putOverrideKey(k []byte, p PartitionNumber, first entry.Position) {
	putSpaceKey(k, spaceOverrides, p)
	binary.BigEndian.PutUint32(k[spaceKeyBytes:], uint32(first.Epoch))
	binary.BigEndian.PutUint64(k[spaceKeyBytes+4:], uint64(first.Offset))
}

// appendOverrideValue appends the fields of an override that are not in its database key.
func appendOverrideValue(dst []byte, ov *Override) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(ov.Key.Due))
	dst = binary.AppendVarint(dst, int64(ov.Scheduled))
	return binary.AppendUvarint(dst, uint64(ov.Key.Occurrence))
}

// overrideOf decodes the output of appendOverrideValue.
func overrideOf(first entry.Position, v []byte) (Override, error) {
	ov := Override{Key: entry.Key{Position: first}}
	var d varint.Reader // If v is too short, the reader stays empty and fails below.
	if len(v) >= 8 {
		ov.Key.Due, d = UnixMs(binary.BigEndian.Uint64(v)), varint.NewReader(v[8:])
	}
	ov.Scheduled = UnixMs(d.Signed())
	ov.Key.Occurrence = entry.Occurrence(d.Unsigned(math.MaxInt32))
	if !d.IsDone() {
		return Override{}, fmt.Errorf("%w: corrupt due-time override %x", ErrFailed, v)
	}
	return ov, nil
}

// appendApplied appends the value of an Applied.
func appendApplied(dst []byte, a Applied) []byte {
	be := binary.BigEndian
	version, flags := byte(appliedVersion), byte(0)
	if a.Ended != 0 {
		version = appliedVersionEnded
	}
	if a.Paused {
		flags = appliedPaused
	}
	dst = append(dst, version)
	dst = be.AppendUint64(dst, uint64(a.Staging))
	dst = be.AppendUint64(dst, uint64(a.PartitionLog))
	dst = be.AppendUint64(dst, uint64(a.SettledTo))
	dst = be.AppendUint64(dst, uint64(a.Low.Due))
	dst = be.AppendUint32(dst, uint32(a.Low.Epoch))
	dst = be.AppendUint64(dst, uint64(a.Low.Offset))
	dst = be.AppendUint32(dst, uint32(a.Low.Occurrence))
	dst = be.AppendUint64(dst, uint64(a.Pending))
	dst = be.AppendUint64(dst, uint64(a.DueNowFrom))
	dst = be.AppendUint64(dst, uint64(a.PendingBytes))
	dst = be.AppendUint64(dst, uint64(a.Relocation.From))
	dst = be.AppendUint64(dst, uint64(a.Relocation.To))
	dst = append(dst, flags)
	if a.Ended != 0 {
		dst = be.AppendUint64(dst, uint64(a.Ended))
	}
	return dst
}

// appliedOf decodes an Applied. ok is false if it has a different version.
func appliedOf(v []byte) (a Applied, ok bool) {
	be := binary.BigEndian
	var ended int64
	if len(v) == appliedBytes+8 && v[0] == appliedVersionEnded {
		ended = int64(be.Uint64(v[appliedBytes:]))
	} else if len(v) != appliedBytes || v[0] < appliedVersionMin || v[0] > appliedVersion {
		return a, false
	}
	return Applied{
		Staging:      Offset(be.Uint64(v[1:])),
		PartitionLog: Offset(be.Uint64(v[9:])),
		SettledTo:    Offset(be.Uint64(v[17:])),
		Low: entry.Key{
			Due: UnixMs(be.Uint64(v[25:])),
			Position: entry.Position{
				Epoch:      batch.LeaderEpoch(be.Uint32(v[33:])),
				Offset:     Offset(be.Uint64(v[37:])),
				Occurrence: entry.Occurrence(be.Uint32(v[45:])),
			},
		},
		Pending:      int64(be.Uint64(v[49:])),
		DueNowFrom:   Offset(be.Uint64(v[57:])),
		PendingBytes: int64(be.Uint64(v[65:])),
		Relocation:   Relocation{From: Offset(be.Uint64(v[73:])), To: Offset(be.Uint64(v[81:]))},
		Ended:        ended,
		Paused:       v[89]&appliedPaused != 0,
	}, true
}
