package raftgroup

import (
	"bytes"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"
)

// This file encodes the records of the Raft log. A mark is a Raft entry that holds the new end
// offsets of some partitions, but not their batches.

// record is one write to the Raft log. Every record has the full header, so a power failure cannot
// preserve a mark and lose the vote or commit index written with it.
type record struct {
	header
	// keep truncates all marks after this index. entries start at keep+1.
	keep    Index
	entries []*pb.Entry
	// base, if not nil, replaces the marks up to its index.
	base *RaftSnapshot
}

// header is Raft's hard state plus the member's other persistent state. The last header in the log
// is the valid one.
type header struct {
	member MemberID
	term   Term
	vote   MemberID
	commit Index
	// durable is the last index whose mark and batches were synced before this record was written.
	durable Index
	// copying is the target index of the snapshot transfer in progress, or 0.
	copying Index
	// fault is Corrupt, StaleDisk or Healthy.
	fault  Condition
	counts []memberCount
}

// memberCount is the highest Raft log length (Message.Count) that a peer has reported.
type memberCount struct {
	id    MemberID
	count Offset
}

func (r *record) appendTo(p []byte) []byte {
	p = append(p, formatVersion, kindRecord)
	p = appendNumbers(p, uint64(r.member), uint64(r.term), uint64(r.vote), uint64(r.commit),
		uint64(r.durable), uint64(r.copying), uint64(r.fault), uint64(len(r.counts)))
	for _, c := range r.counts {
		p = appendNumbers(p, uint64(c.id), uint64(c.count))
	}
	p = appendNumbers(p, uint64(r.keep), uint64(len(r.entries)))
	for _, e := range r.entries {
		p = appendText(appendNumbers(p, e.GetTerm(), uint64(e.GetType())), e.GetData())
	}
	if r.base == nil {
		return append(p, 0)
	}
	return r.base.appendTo(append(p, 1))
}

// decodeRecord decodes the output of appendTo. The result does not alias p.
func decodeRecord(p []byte) (*record, error) {
	d, err := beginReading(p, kindRecord)
	if err != nil {
		return nil, err
	}
	r := &record{
		member: MemberID(d.number()), term: Term(d.number()), vote: MemberID(d.number()),
		commit: Index(d.number()), durable: Index(d.number()), copying: Index(d.number()),
		fault: Condition(d.Unsigned(uint64(StaleDisk))),
	}
	for range d.count() {
		r.counts = append(r.counts, memberCount{MemberID(d.number()), d.offset()})
	}
	r.keep = Index(d.number())
	for i := range d.count() {
		r.entries = append(r.entries, &pb.Entry{
			Index: new(uint64(r.keep) + 1 + uint64(i)), Term: new(d.number()),
			Type: pb.EntryType(d.Unsigned(uint64(pb.EntryConfChangeV2))).Enum(),
			Data: bytes.Clone(d.text()),
		})
	}
	if d.Unsigned(1) == 1 {
		r.base = readSnapshot(d)
	}
	if !d.IsDone() {
		return nil, fmt.Errorf("%w: malformed Raft log record", ErrFormat)
	}
	return r, nil
}
