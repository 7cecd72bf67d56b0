package group

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/chronosdb/chronosdb/timer/varint"
)

// What begins a mark and a record of the own log.
const (
	formatVersion = 1

	kindMark   = 1
	kindRecord = 2
)

// ErrFormat means that a mark, a record of the group's log or a message cannot be understood.
var ErrFormat = errors.New("not what this version writes in a replicated group")

// mark is one entry of the group's log. One that changes the members, or begins a term, has no
// steps.
type mark struct {
	entry *pb.Entry
	steps []step // by partition
	bytes int64  // of the logs, about

	members *pb.ConfState // that follow from a change, once it is applied
	written Offset        // of its record in the own log
}

func (m *mark) isChange() bool { return m.entry.GetType() != pb.EntryNormal }

// change returns the change of members that a mark is, or nil.
func (m *mark) change() (*pb.ConfChangeV2, error) {
	if !m.isChange() {
		return nil, nil
	}
	change := &pb.ConfChangeV2{}
	return change, proto.Unmarshal(m.entry.GetData(), change)
}

// step is how far a mark moves one partition.
type step struct {
	partition PartitionID
	from, to  Ends
	bounds    string // empty: as before
}

func (m *mark) index() Index { return Index(m.entry.GetIndex()) }
func (m *mark) term() Term   { return Term(m.entry.GetTerm()) }

// size is about what it takes on disk.
func (m *mark) size() int { return len(m.entry.GetData()) + markOverheadBytes }

// markOverheadBytes is what the own log has for each mark: two batches with a header each.
const markOverheadBytes = 200

// moves applies the steps to positions.
func (m *mark) moves(positions map[PartitionID]Position) {
	for i := range m.steps {
		s := &m.steps[i]
		at := Position{Ends: s.to, Bounds: s.bounds}
		if s.bounds == "" {
			at.Bounds = positions[s.partition].Bounds
		}
		positions[s.partition] = at
	}
}

// encodeMark returns the data of an entry.
func encodeMark(steps []step, bytes int64) []byte {
	p := append(make([]byte, 0, 16+16*len(steps)), formatVersion, kindMark)
	p = appendNumbers(p, uint64(bytes), uint64(len(steps)))
	for i := range steps {
		s := &steps[i]
		p = appendNumbers(p, uint64(s.partition), uint64(s.from[0]), uint64(s.to[0]-s.from[0]),
			uint64(s.from[1]), uint64(s.to[1]-s.from[1]))
		p = appendText(p, s.bounds)
	}
	return p
}

// decodeMark returns the mark of an entry.
func decodeMark(e *pb.Entry) (*mark, error) {
	m := &mark{entry: e}
	if e.GetType() != pb.EntryNormal || len(e.GetData()) == 0 {
		return m, nil
	}
	d, err := beginReading(e.GetData(), kindMark)
	if err != nil {
		return nil, fmt.Errorf("mark %d: %w", e.GetIndex(), err)
	}
	m.bytes = int64(d.Unsigned(math.MaxInt64))
	m.steps = make([]step, d.count())
	for i := range m.steps {
		s := &m.steps[i]
		s.partition = PartitionID(d.number())
		for k := range s.from {
			s.from[k] = d.offset()
			s.to[k] = s.from[k] + d.offset()
		}
		s.bounds = string(d.text())
	}
	if !d.IsDone() {
		return nil, fmt.Errorf("%w: mark %d is broken", ErrFormat, e.GetIndex())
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

// reader reads what appendNumbers and appendText wrote.
type reader struct{ varint.Reader }

func readerOf(p []byte) *reader { return &reader{varint.NewReader(p)} }

// beginReading checks version and kind.
func beginReading(p []byte, kind byte) (*reader, error) {
	d := readerOf(p)
	if version, found := d.Byte(), d.Byte(); version != formatVersion || found != kind {
		return nil, fmt.Errorf("%w: it has version %d and kind %d; start the version that wrote it, or"+
			" a newer one", ErrFormat, version, found)
	}
	return d, nil
}

func (d *reader) number() uint64 { return d.Unsigned(math.MaxUint64) }
func (d *reader) offset() Offset { return Offset(d.Unsigned(math.MaxInt64 / 2)) }
func (d *reader) text() []byte   { return d.Text(uint64(d.Len())) }

// count reads the length of a list, each of whose items has a byte at least.
func (d *reader) count() int { return int(d.Unsigned(uint64(d.Len()))) }
