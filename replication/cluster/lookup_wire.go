package cluster

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/recordid"
)

// This file encodes the rounds of ID lookups. The parts that every round has are binary, because
// JSON objects would cost more than the lookups. FORMAT.md specifies them.

type (
	roundResponse struct {
		Standings standings `json:"Standings"`
		// Findings omits the lookups that have found nothing in a Raft group that the broker leads.
		Findings []finding `json:"Findings,omitempty"`
	}
	finding struct {
		Lookup int                     `json:"Lookup"` // the index in the round
		Group  metadata.ReplicaGroupID `json:"Group"`
		Result *recordid.LookupResult  `json:"Result"` // nil if the lookup has failed or would wait
	}
)

func (r *roundResponse) resultOf(lookup int, id metadata.ReplicaGroupID) *recordid.LookupResult {
	for _, f := range r.Findings {
		if f.Lookup == lookup && f.Group == id {
			return f.Result
		}
	}
	return &recordid.LookupResult{}
}

func validRoundResponse(r *roundResponse) (err error) {
	if r == nil {
		return errors.New("the response is empty")
	}
	for _, f := range r.Findings {
		err = cmp.Or(err, validLookupResult(f.Result))
	}
	return err
}

// topicLookup is the lookup of one batch in the other Raft groups of its topic.
type topicLookup struct {
	topic      metadata.TopicID
	partitions int
	groups     []metadata.ReplicaGroupID
	lookup     *recordid.Lookup
}

func (q topicLookup) appendTo(p []byte) []byte {
	p = append(append(slices.Grow(p, 256), byte(len(q.topic))), q.topic[:]...)
	p = binary.AppendUvarint(p, uint64(q.partitions))
	return q.lookup.AppendTo(appendNumbers(p, q.groups))
}

func decodeLookups(p []byte) (all []topicLookup, err error) {
	d := varint.NewReader(p)
	for d.Len() > 0 && !d.Failed() {
		var q topicLookup
		d.Require(copy(q.topic[:], d.Text(uint64(len(q.topic)))) == len(q.topic))
		q.partitions = int(d.Unsigned(metadata.MaxPartitionsPerTopic))
		q.groups = readNumbers[metadata.ReplicaGroupID](&d)
		q.lookup = recordid.ReadLookup(&d)
		all = append(all, q)
	}
	if d.Failed() {
		return nil, errors.New("the list of ID lookups is malformed")
	}
	return all, nil
}

// standings has the standings of one broker's members.
type standings map[metadata.ReplicaGroupID]raftgroup.Standing

// MarshalText implements encoding.TextMarshaler.
func (all standings) MarshalText() ([]byte, error) {
	p := make([]byte, 0, 256)
	for _, id := range slices.Sorted(maps.Keys(all)) {
		s := all[id]
		p = binary.AppendUvarint(binary.AppendUvarint(p, uint64(id)), uint64(s.Member))
		p = appendNumbers(binary.AppendUvarint(p, uint64(s.Term)), s.Voters)
	}
	return base64.StdEncoding.AppendEncode(nil, p), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (all *standings) UnmarshalText(text []byte) error {
	p, err := base64.StdEncoding.AppendDecode(nil, text)
	d := varint.NewReader(p)
	for *all = (standings{}); d.Len() > 0 && !d.Failed(); {
		id := metadata.ReplicaGroupID(d.Unsigned(math.MaxUint32))
		(*all)[id] = raftgroup.Standing{
			Member: raftgroup.MemberID(d.Unsigned(math.MaxUint64)),
			Term:   raftgroup.Term(d.Unsigned(math.MaxInt64)),
			Voters: readNumbers[raftgroup.MemberID](&d),
		}
	}
	if err == nil && d.Failed() {
		err = errors.New("the list of standings is malformed")
	}
	return err
}

func appendNumbers[T ~uint32 | ~uint64](p []byte, all []T) []byte {
	p = binary.AppendUvarint(p, uint64(len(all)))
	for _, n := range all {
		p = binary.AppendUvarint(p, uint64(n))
	}
	return p
}

func readNumbers[T ~uint32 | ~uint64](d *varint.Reader) []T {
	all := make([]T, d.Unsigned(uint64(d.Len())))
	for i := range all {
		all[i] = T(d.Unsigned(uint64(^T(0))))
	}
	return all
}
