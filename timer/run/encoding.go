package run

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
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
	// restartedVersion is that of the head of a run that has restarted.
	restartedVersion = 2

	// The first byte of a key.
	spaceCounts, spaceDue, spaceHeads, spaceMarks, spaceValues = "c", "d", "h", "m", "v"
	spaceExpiries                                              = "x"

	// In a key of spaceValues, these bytes can take the place of a kind.
	partConsumed, partRounds = "\xfd", "\xfe"

	// digestBytes is the size of the result of digestOf.
	digestBytes = 32
	// expiryKeyBytes is the size of a key of spaceExpiries without its ID.
	expiryKeyBytes = 1 + 8 + digestBytes

	// codeForwarded takes the place of a child's state in a signal.
	codeForwarded = 127

	// dueKeyBytes is the size of a key of spaceDue without its ID.
	dueKeyBytes = 1 + 1 + 8

	flagCancelled, flagDelayed = 1, 2
)

var errCorrupt = errors.New("a fact is corrupt, or a newer version has written it")

// HeadKey returns the key of a fact that every change of a run replaces or forgets.
func HeadKey(id string) string { return spaceHeads + id }

func valuesKey(id string) string { return spaceValues + string([]byte{byte(len(id))}) + id }

// roundKey begins the keys of a round's values. No scan of them passes over the forgotten keys of
// earlier rounds, which the index keeps for a long time.
func roundKey(id string, round int64) string {
	if round == 0 {
		return valuesKey(id)
	}
	return valuesKey(id) + partRounds + string(binary.BigEndian.AppendUint64(nil, uint64(round)))
}

func codeOf(k Kind) byte { return byte(slices.Index(kinds, k)) }

func valueKey(id string, round int64, l Label) string {
	p := []byte{codeOf(l.Kind), byte(slices.Index(calls, l.Call))}
	p = append(binary.BigEndian.AppendUint32(p, uint32(l.Index)), byte(len(l.Name)))
	return roundKey(id, round) + string(p) + l.Name + l.Key
}

func (v *Value) key(id string) string { return valueKey(id, v.round, v.Label) }

// roundOf returns the round in the key of a new value.
func (h *Head) roundOf(k Kind) int64 {
	switch {
	case k == KindSignal:
		return h.shelves.newer
	case k.belongsToRound():
		return h.Round
	}
	return 0
}

func (h *Head) keyOf(l Label) string { return valueKey(h.ID, h.roundOf(l.Kind), l) }

// keyRange is [from, to).
type keyRange struct{ from, to string }

func prefixRange(prefix string) keyRange { return keyRange{prefix, endOf(prefix)} }

// rangesOfRound has the kinds that belong to a round. The codes of the others are adjacent.
func rangesOfRound(id string, round int64) []keyRange {
	prefix := roundKey(id, round)
	return []keyRange{
		{prefix, prefix + string([]byte{codeOf(KindSignal)})},
		{prefix + string([]byte{codeOf(KindResult) + 1}), prefix + partConsumed},
	}
}

func rangeOfShelf(id string, round int64) keyRange {
	return prefixRange(roundKey(id, round) + string([]byte{codeOf(KindSignal)}))
}

// digestOf stands for the name and the key of a consumed signal. It keeps a restart's batch small.
func digestOf(l Label) string {
	sum := sha256.Sum256(append(appendText(nil, l.Name), l.Key...))
	return hex.EncodeToString(sum[:digestBytes/2])
}

func consumedKey(id, digest string) string { return valuesKey(id) + partConsumed + digest }

func expiryKey(expiry UnixMs, digest, id string) string {
	return spaceExpiries + string(appendTime(nil, expiry)) + digest + id
}

func dueKey(s State, due UnixMs, id string) string {
	return spaceDue + string(appendTime([]byte{byte(slices.Index(States[:], s))}, due)) + id
}

// appendTime keeps the order of times in keys.
func appendTime(dst []byte, t UnixMs) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(t)^1<<63)
}

func readTime(key string) UnixMs { return UnixMs(binary.BigEndian.Uint64([]byte(key)) ^ 1<<63) }

func markKey(partition int32) string { return spaceMarks + strconv.Itoa(int(partition)) }

// endOf returns a key above all that have the prefix, and below all later ones. IDs are UTF-8, and
// the codes are small, so no such key goes on with this byte.
func endOf(prefix string) string { return prefix + "\xff" }

// familyPrefix begins the IDs of a run's children. They have its birth in their hash, so no child
// of an earlier run with its ID is a namesake.
func familyPrefix(parent *Head, partition int32) string {
	sum := sha256.Sum256(append(appendStamp(nil, parent.Birth), parent.ID...))
	return fmt.Sprintf("%s%d.%x", childMark, partition, sum[:8])
}

// childPrefix begins the IDs of the children of the present round. Only they can be open.
func childPrefix(parent *Head, partition int32) string {
	if parent.Round == 0 {
		return familyPrefix(parent, partition)
	}
	return fmt.Sprintf("%s.%d.", familyPrefix(parent, partition), parent.Round)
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

// fields lists the fields of a head that follow its counts, by their encoding.
func (h *Head) fields() ([4]*int64, [3]*Stamp, [4]*string) {
	return [...]*int64{(*int64)(&h.Due), (*int64)(&h.StartedAt), (*int64)(&h.ChangedAt), &h.Bytes},
		[...]*Stamp{&h.Birth, &h.Turn, &h.Revision},
		[...]*string{&h.Workflow, &h.Parent, &h.Call, &h.Reason}
}

func appendCounts(dst []byte, counts ...int64) []byte {
	for _, n := range counts {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	return dst
}

func read32(d *varint.Reader) int32 { return int32(d.Unsigned(math.MaxInt32)) }

func read64(d *varint.Reader) int64 { return int64(d.Unsigned(math.MaxInt64)) }

func (h *Head) encode() []byte {
	var flags byte
	if h.IsCancelled {
		flags |= flagCancelled
	}
	if h.IsDelayed || h.isCancellationUntold { // Version 0.7.0 would refuse a third flag.
		flags |= flagDelayed
	}
	p := append(make([]byte, 0, 96), formatVersion, byte(slices.Index(States[:], h.State)), flags)
	p = appendCounts(p, int64(h.Version), int64(h.Index), int64(h.OpenChildren), h.Inputs,
		int64(h.Count))
	signed, stamps, texts := h.fields()
	for _, n := range signed {
		p = binary.AppendVarint(p, *n)
	}
	for _, s := range stamps {
		p = appendStamp(p, *s)
	}
	for _, text := range texts {
		p = appendText(p, *text)
	}
	p = appendText(p, h.Progress)
	if s := h.shelves; h.Round > 0 {
		p[0] = restartedVersion
		p = appendCounts(p, h.Round, h.nextSequence(), s.newer, s.older, int64(s.olderCount))
	}
	return p
}

func decodeHead(id string, value []byte) (Head, error) {
	d := varint.NewReader(value)
	version := d.Byte()
	d.Require(version == formatVersion || version == restartedVersion)
	h := Head{ID: id, State: readCode(&d, States[:])}
	flags := d.Unsigned(flagCancelled | flagDelayed)
	h.IsCancelled, h.IsDelayed = flags&flagCancelled != 0, flags == flagDelayed
	h.isCancellationUntold = flags == flagCancelled|flagDelayed
	h.Version, h.Index, h.OpenChildren = read32(&d), read32(&d), read32(&d)
	h.Inputs, h.Count = read64(&d), read32(&d)
	signed, stamps, texts := h.fields()
	for _, n := range signed {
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
	if version == restartedVersion {
		h.Round, h.dropped = read64(&d), read64(&d)-int64(h.Count)
		h.shelves = shelves{newer: read64(&d), older: read64(&d), olderCount: read32(&d)}
		d.Require(h.Round > 0 && h.dropped >= 0)
	}
	return h, endReading(&d)
}

func (v *Value) encode() []byte {
	p := append(make([]byte, 0, 20+len(v.Data)), formatVersion)
	p = binary.AppendVarint(binary.AppendUvarint(p, uint64(v.Sequence)), int64(v.At))
	code := byte(1 + slices.Index(States[:], v.State))
	if v.isForwarded {
		code = codeForwarded
	}
	return appendText(append(p, code), v.Data)
}

// decodeValue takes the part of the key that follows valuesKey.
func decodeValue(key string, value []byte) (v Value, _ error) {
	const roundBytes, nameAt = 1 + 8, 1 + 1 + 4 + 1
	if len(key) >= roundBytes && key[:1] == partRounds {
		v.round, key = int64(binary.BigEndian.Uint64([]byte(key[1:roundBytes]))), key[roundBytes:]
	}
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
	v.Sequence, v.At = read64(&d), UnixMs(d.Signed())
	switch code := int(d.Byte()); {
	case code == codeForwarded:
		v.isForwarded = true
	case code > len(States):
		return v, errCorrupt
	case code > 0:
		v.State = States[code-1]
	}
	v.Data = readText(&d)
	return v, endReading(&d)
}

func encodeExpiry(t UnixMs) []byte { return binary.AppendVarint([]byte{formatVersion}, int64(t)) }

func decodeExpiry(value []byte) (UnixMs, error) {
	d := beginReading(value)
	t := UnixMs(d.Signed())
	return t, endReading(&d)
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
