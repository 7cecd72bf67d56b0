package run

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
)

// FORMAT.md describes the facts.

const (
	formatVersion = 1

	// The first byte of a key.
	spaceCounts, spaceDue, spaceHeads, spaceMarks, spaceValues = "c", "d", "h", "m", "v"

	// dueKeyBytes is the size of a key of spaceDue without its ID.
	dueKeyBytes = 1 + 1 + 8

	flagCancelled, flagDelayed = 1, 2
)

var errCorrupt = errors.New("a fact is corrupt, or a newer version has written it")

// HeadKey returns the key of a fact that every change of a run replaces or forgets.
func HeadKey(id string) string { return spaceHeads + id }

func valuesKey(id string) string { return spaceValues + string([]byte{byte(len(id))}) + id }

func valueKey(id string, l Label) string {
	p := []byte{byte(slices.Index(kinds, l.Kind)), byte(slices.Index(calls, l.Call))}
	p = append(binary.BigEndian.AppendUint32(p, uint32(l.Index)), byte(len(l.Name)))
	return valuesKey(id) + string(p) + l.Name + l.Key
}

func dueKey(s State, due UnixMs, id string) string {
	p := []byte{byte(slices.Index(States[:], s))}
	return spaceDue + string(binary.BigEndian.AppendUint64(p, uint64(due)^1<<63)) + id
}

func markKey(partition int32) string { return spaceMarks + strconv.Itoa(int(partition)) }

// endOf returns a key above all that have the prefix, and below all later ones. IDs are UTF-8, and
// the codes are small, so no such key goes on with this byte.
func endOf(prefix string) string { return prefix + "\xff" }

// childPrefix begins the IDs of a run's children. They have its birth in their hash, so no child of
// an earlier run with its ID is a namesake.
func childPrefix(parent *Head, partition int32) string {
	sum := sha256.Sum256(append(appendStamp(nil, parent.Birth), parent.ID...))
	return fmt.Sprintf("%s%d.%x", childMark, partition, sum[:8])
}

func childID(prefix, parent, call string, index int32) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q%q%d", parent, call, index))
	return fmt.Sprintf("%s%x", prefix, sum[:8])
}

const childMark = "~"

// HomeOfChild returns the partition in a child's ID. isChild is false for any other ID.
func HomeOfChild(id string) (partition int32, isChild bool) {
	rest, isChild := strings.CutPrefix(id, childMark)
	number, _, _ := strings.Cut(rest, ".")
	n, err := strconv.ParseUint(number, 10, 31)
	return int32(n), isChild && err == nil
}

func appendText[T ~string | ~[]byte](dst []byte, text T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(text))), text...)
}

func appendStamp(dst []byte, s Stamp) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, uint64(s.Epoch)), uint64(s.Offset))
}

func readStamp(d *varint.Reader) (s Stamp) {
	s.Epoch = batch.LeaderEpoch(d.Unsigned(math.MaxInt32))
	s.Offset = batch.Offset(d.Unsigned(math.MaxInt64))
	return s
}

func readText(d *varint.Reader) []byte { return d.Text(uint64(d.Len())) }

func readCode[T any](d *varint.Reader, all []T) T { return all[d.Unsigned(uint64(len(all)-1))] }

func beginReading(value []byte) varint.Reader {
	d := varint.NewReader(value)
	d.Require(d.Byte() == formatVersion)
	return d
}

func endReading(d *varint.Reader) error {
	if !d.IsDone() {
		return errCorrupt
	}
	return nil
}

// fields lists the fields of a head by their encoding.
func (h *Head) fields() ([5]*int32, [4]*int64, [3]*Stamp, [4]*string) {
	return [...]*int32{&h.Version, &h.Index, &h.OpenChildren, &h.Inputs, &h.Count},
		[...]*int64{(*int64)(&h.Due), (*int64)(&h.StartedAt), (*int64)(&h.ChangedAt), &h.Bytes},
		[...]*Stamp{&h.Birth, &h.Turn, &h.Revision},
		[...]*string{&h.Workflow, &h.Parent, &h.Call, &h.Reason}
}

func (h *Head) encode() []byte {
	var flags byte
	if h.IsCancelled {
		flags |= flagCancelled
	}
	if h.IsDelayed {
		flags |= flagDelayed
	}
	p := append(make([]byte, 0, 96), formatVersion, byte(slices.Index(States[:], h.State)), flags)
	small, large, stamps, texts := h.fields()
	for _, n := range small {
		p = binary.AppendUvarint(p, uint64(*n))
	}
	for _, n := range large {
		p = binary.AppendVarint(p, *n)
	}
	for _, s := range stamps {
		p = appendStamp(p, *s)
	}
	for _, text := range texts {
		p = appendText(p, *text)
	}
	return appendText(p, h.Progress)
}

func decodeHead(id string, value []byte) (Head, error) {
	d := beginReading(value)
	h := Head{ID: id, State: readCode(&d, States[:])}
	flags := d.Unsigned(flagCancelled | flagDelayed)
	h.IsCancelled, h.IsDelayed = flags&flagCancelled != 0, flags&flagDelayed != 0
	small, large, stamps, texts := h.fields()
	for _, n := range small {
		*n = int32(d.Unsigned(math.MaxInt32))
	}
	for _, n := range large {
		*n = d.Signed()
	}
	for _, s := range stamps {
		*s = readStamp(&d)
	}
	for _, text := range texts {
		*text = string(readText(&d))
	}
	if progress := readText(&d); len(progress) > 0 {
		h.Progress = progress
	}
	return h, endReading(&d)
}

func (v *Value) encode() []byte {
	p := append(make([]byte, 0, 20+len(v.Data)), formatVersion)
	p = binary.AppendVarint(binary.AppendUvarint(p, uint64(v.Sequence)), int64(v.At))
	return appendText(append(p, byte(1+slices.Index(States[:], v.State))), v.Data)
}

// decodeValue takes the part of the key that follows valuesKey.
func decodeValue(key string, value []byte) (v Value, _ error) {
	const nameAt = 1 + 1 + 4 + 1
	if len(key) < nameAt || len(key) < nameAt+int(key[nameAt-1]) ||
		int(key[0]) >= len(kinds) || int(key[1]) >= len(calls) {
		return v, errCorrupt
	}
	keyAt := nameAt + int(key[nameAt-1])
	v.Label = Label{
		Kind: kinds[key[0]], Call: calls[key[1]], Name: key[nameAt:keyAt], Key: key[keyAt:],
		Index: int32(binary.BigEndian.Uint32([]byte(key[2:nameAt]))),
	}
	d := beginReading(value)
	v.Sequence, v.At = int32(d.Unsigned(math.MaxInt32)), UnixMs(d.Signed())
	if code := d.Unsigned(uint64(len(States))); code > 0 {
		v.State = States[code-1]
	}
	v.Data = readText(&d)
	return v, endReading(&d)
}

func (c *Counts) encode() []byte {
	p := []byte{formatVersion}
	for _, n := range c {
		p = binary.AppendVarint(p, n)
	}
	return p
}

func decodeCounts(value []byte) (c Counts, _ error) {
	d := beginReading(value)
	for i := range c {
		c[i] = d.Signed()
	}
	return c, endReading(&d)
}

func encodeMark(s Stamp) []byte { return appendStamp([]byte{formatVersion}, s) }

func decodeMark(value []byte) (Stamp, error) {
	d := beginReading(value)
	s := readStamp(&d)
	return s, endReading(&d)
}
