package raftgroup

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

var sampleDeltas = []partitionDelta{
	{partition: 1, from: Ends{3, 4}, to: Ends{5, 4}},
	{partition: 300, to: Ends{0, 200}, bounds: "b"},
}

func sampleRecord() *record {
	base := initialSnapshot([]MemberID{1, 2, 3})
	base.removed, base.positions[7] = []removedMember{{id: 9, index: 1}}, Position{Ends: Ends{1, 2}, Bounds: "b"}
	return &record{
		member: 2, term: 3, vote: 1, commit: 4, durable: 5, fault: Corrupt, counts: []memberCount{{1, 6}},
		keep: 5, base: base,
		entries: []*pb.Entry{{Term: new(uint64(3)), Data: encodeMark(sampleDeltas, 100)}},
	}
}

// TestRecordEncoding pins the on-disk format that FORMAT.md describes.
func TestRecordEncoding(t *testing.T) {
	const want = "0102" + "02030104050005" + "010106" + "05" + // header, counts, keep
		"01" + "030013" + "01016402" + "010302040000" + "ac02000000c8010162" + // one mark with two deltas
		"01" + "01" + "010101" + "03010203000000" + "010901" + "010701020162" // the snapshot
	p := sampleRecord().appendTo(nil)
	if got := hex.EncodeToString(p); got != want {
		t.Errorf("got\n%s, want\n%s", got, want)
	}
	r, err := decodeRecord(p)
	if err != nil || !bytes.Equal(r.appendTo(nil), p) {
		t.Fatalf("the record decodes as %+v, %v", r, err)
	}
	if m, err := decodeMark(r.entries[0]); err != nil || m.index() != 6 || !reflect.DeepEqual(m.deltas, sampleDeltas) {
		t.Errorf("the mark decodes as %+v, %v", m, err)
	}
	for n := range p {
		if _, err := decodeRecord(p[:n]); !errors.Is(err, ErrFormat) {
			t.Errorf("%d of %d bytes give %v", n, len(p), err)
		}
	}
	p[0]++
	if _, err := decodeRecord(p); !errors.Is(err, ErrFormat) {
		t.Errorf("a later version gives %v", err)
	}
}

func FuzzRecord(f *testing.F) {
	f.Add(sampleRecord().appendTo(nil))
	f.Fuzz(func(t *testing.T, p []byte) {
		r, err := decodeRecord(p)
		if err != nil {
			return
		}
		for _, e := range r.entries {
			if _, err := decodeMark(e); err != nil && !errors.Is(err, ErrFormat) {
				t.Errorf("a mark gives %v", err)
			}
		}
		written := r.appendTo(nil)
		if again, err := decodeRecord(written); err != nil || !bytes.Equal(again.appendTo(nil), written) {
			t.Errorf("%+v is read as %+v, %v", r, again, err)
		}
	})
}
