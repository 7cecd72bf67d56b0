package raftgroup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/chronosdb/chronosdb/log/base/varint"
)

// Every encoded mark and Raft log record starts with the format version and its kind.
const (
	formatVersion = 1

	kindMark   = 1
	kindRecord = 2
)

// ErrFormat means that a mark, a Raft log record or a message cannot be decoded.
var ErrFormat = errors.New("invalid or unsupported replica group format")

// mark is a decoded Raft entry. It holds no records, only the offsets by which the logs of some
// partitions have grown. Membership changes and the empty entry at the start of a term are marks
// without deltas.
type mark struct {
	entry      *pb.Entry
	deltas     []partitionDelta // sorted by partition
	batchBytes int64            // approximate size of the batches in the partitions' logs

	members *pb.ConfState // result of a membership change, set when it is applied
	offset  Offset        // offset of the mark's record in the Raft log
}

func (m *mark) isChange() bool { return m.entry.GetType() != pb.EntryNormal }

// change decodes the membership change in m. It returns nil for other marks.
func (m *mark) change() (*pb.ConfChangeV2, error) {
	if !m.isChange() {
		return nil, nil
	}
	change := &pb.ConfChangeV2{}
	return change, proto.Unmarshal(m.entry.GetData(), change)
}

// partitionDelta is the part of a mark that concerns one partition.
type partitionDelta struct {
	partition PartitionID
	from, to  Ends
	bounds    string // empty if unchanged
}

func (m *mark) index() Index { return Index(m.entry.GetIndex()) }
func (m *mark) term() Term   { return Term(m.entry.GetTerm()) }

// raftLogBytes estimates the bytes that the mark occupies in the Raft log.
func (m *mark) raftLogBytes() int { return len(m.entry.GetData()) + markOverheadBytes }

// markOverheadBytes is the Raft log's overhead per mark: two Raft log records, each in a batch with
// its own header.
const markOverheadBytes = 200

// applyTo applies the mark's deltas to positions.
func (m *mark) applyTo(positions map[PartitionID]Position) {
	for i := range m.deltas {
		delta := &m.deltas[i]
		at := Position{Ends: delta.to, Bounds: delta.bounds}
		if delta.bounds == "" {
			at.Bounds = positions[delta.partition].Bounds
		}
		positions[delta.partition] = at
	}
}

// encodeMark encodes a mark as the data of a Raft entry.
func encodeMark(deltas []partitionDelta, bytes int64) []byte {
	p := append(make([]byte, 0, 16+16*len(deltas)), formatVersion, kindMark)
	p = appendNumbers(p, uint64(bytes), uint64(len(deltas)))
	for i := range deltas {
		delta := &deltas[i]
		p = appendNumbers(p, uint64(delta.partition), uint64(delta.from[0]),
			uint64(delta.to[0]-delta.from[0]),
			uint64(delta.from[1]), uint64(delta.to[1]-delta.from[1]))
		p = appendText(p, delta.bounds)
	}
	return p
}

// decodeMark decodes a Raft entry.
func decodeMark(e *pb.Entry) (*mark, error) {
	m := &mark{entry: e}
	if e.GetType() != pb.EntryNormal || len(e.GetData()) == 0 {
		return m, nil
	}
	d, err := beginReading(e.GetData(), kindMark)
	if err != nil {
		return nil, fmt.Errorf("mark %d: %w", e.GetIndex(), err)
	}
	m.batchBytes = int64(d.Unsigned(math.MaxInt64))
	m.deltas = make([]partitionDelta, d.count())
	for i := range m.deltas {
		delta := &m.deltas[i]
		delta.partition = PartitionID(d.number())
		for k := range delta.from {
			delta.from[k] = d.offset()
			delta.to[k] = delta.from[k] + d.offset()
		}
		delta.bounds = string(d.text())
	}
	if !d.IsDone() {
		return nil, fmt.Errorf("%w: mark %d is malformed", ErrFormat, e.GetIndex())
	}
	return m, nil
}

func appendNumbers(p []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		p = binary.AppendUvarint(p, n)
	}
	return p
}

func appendText[T string | []byte](p []byte, text T) []byte {
	return append(binary.AppendUvarint(p, uint64(len(text))), text...)
}

// reader decodes the output of appendNumbers and appendText.
type reader struct{ varint.Reader }

func readerOf(p []byte) *reader { return &reader{varint.NewReader(p)} }

// beginReading checks the version and kind of p and returns a reader for the remaining bytes.
func beginReading(p []byte, kind byte) (*reader, error) {
	d := readerOf(p)
	if version, found := d.Byte(), d.Byte(); version != formatVersion || found != kind {
		return nil, fmt.Errorf("%w: found version %d and kind %d; run the version that wrote the data, "+
			"or a newer one", ErrFormat, version, found)
	}
	return d, nil
}

func (d *reader) number() uint64 { return d.Unsigned(math.MaxUint64) }
func (d *reader) offset() Offset { return Offset(d.Unsigned(math.MaxInt64 / 2)) }
func (d *reader) text() []byte   { return d.Text(uint64(d.Len())) }

// count reads the length of a list. Each item takes at least one byte, which limits the length.
func (d *reader) count() int { return int(d.Unsigned(uint64(d.Len()))) }
