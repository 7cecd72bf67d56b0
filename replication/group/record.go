package group

import (
	"bytes"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"
)

// record is one write to the group's own log. Each has all of the header, so a power cut cannot
// keep a mark and lose the vote or the commit index that went with it.
type record struct {
	header
	// keep drops the marks behind it. entries follow it.
	keep    Index
	entries []*pb.Entry
	// base, if there is one, stands for the marks up to its index.
	base *State
}

// header is what a member must remember beside its marks. The newest one counts.
type header struct {
	member MemberID
	term   Term
	vote   MemberID
	commit Index
	// whole is up to where the marks were durable with their bytes before this record was written.
	whole Index
	// copying is the index up to which a copy is under way, 0 if none is.
	copying Index
	// lost is Damaged or Outdated, or Fit.
	lost   Condition
	counts []memberCount
}

// memberCount is the highest Message.Count that a member has told.
type memberCount struct {
	id    MemberID
	count Offset
}

func (r *record) appendTo(p []byte) []byte {
	p = append(p, formatVersion, kindRecord)
	p = appendNumbers(p, uint64(r.member), uint64(r.term), uint64(r.vote), uint64(r.commit),
		uint64(r.whole), uint64(r.copying), uint64(r.lost), uint64(len(r.counts)))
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

// decodeRecord reads what appendTo wrote. It keeps nothing of p.
func decodeRecord(p []byte) (*record, error) {
	d, err := beginReading(p, kindRecord)
	if err != nil {
		return nil, err
	}
	r := &record{header: header{
		member: MemberID(d.number()), term: Term(d.number()), vote: MemberID(d.number()),
		commit: Index(d.number()), whole: Index(d.number()), copying: Index(d.number()),
		lost: Condition(d.Unsigned(uint64(Outdated))),
	}}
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
		r.base = readState(d)
	}
	if !d.IsDone() {
		return nil, fmt.Errorf("%w: a record is broken", ErrFormat)
	}
	return r, nil
}
