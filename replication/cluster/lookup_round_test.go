package cluster

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/recordid"
)

func TestOnlyAConfirmedLeaderGivesAResult(t *testing.T) {
	leads, found := raftgroup.Standing{Member: 1, Term: 5, Voters: []raftgroup.MemberID{1, 2, 3}},
		&recordid.LookupResult{Duplicates: []int{0}}
	leader := &roundResponse{
		Standings: standings{1: leads, 2: leads, 3: leads, 4: leads, 5: leads},
		Findings:  []finding{{7, 1, found}, {6, 2, found}},
	}
	other := &roundResponse{Standings: standings{
		1: {Member: 2, Term: 5}, 2: {Member: 2, Term: 5}, 3: {Member: 2, Term: 6}, 4: {Member: 9, Term: 5},
	}}
	got := confirmedResults([]metadata.ReplicaGroupID{1, 2, 3, 4, 5}, []*roundResponse{other, leader}, []int{0, 7})
	if want := []*recordid.LookupResult{found, {}, nil, nil, nil}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestRoundFormat(t *testing.T) {
	q := topicLookup{metadata.TopicID([]byte("0123456789abcdef")), 6, []metadata.ReplicaGroupID{2, 3}, &recordid.Lookup{
		IsTxnStaged: true, Header: []byte("h"), Scheduled: []string{"s", "\xff"}, MessageIDs: []string{"m"},
	}}
	p := q.appendTo(nil)
	if string(p) != "\x100123456789abcdef\x06\x02\x02\x03\x00\x01\x01h\x04\x01s\x01\xff\x00\x02\x01m" {
		t.Errorf("a lookup is encoded as %q", p)
	}
	if got, err := decodeLookups(q.appendTo(p)); err != nil || !reflect.DeepEqual(got, []topicLookup{q, q}) {
		t.Errorf("two lookups are decoded as %+v, %v", got, err)
	}
	for n := 1; n < len(p); n++ {
		if _, err := decodeLookups(p[:n]); err == nil {
			t.Errorf("the first %d bytes are accepted", n)
		}
	}
	var got standings
	want := standings{1: {Member: 2, Term: 3, Voters: []raftgroup.MemberID{2, 4}}}
	text, _ := json.Marshal(want)
	if err := json.Unmarshal(text, &got); err != nil || string(text) != `"AQIDAgIE"` || !reflect.DeepEqual(got, want) {
		t.Errorf("%s is decoded as %+v, %v", text, got, err)
	}
	if json.Unmarshal([]byte(`"AQID"`), &got) == nil {
		t.Error("a truncated standing is accepted")
	}
}

func TestRoundsLingerOnlyUnderLoad(t *testing.T) {
	var distant, busy roundTrips
	for i := range time.Duration(10_000) {
		distant.add(20 * time.Millisecond)
		busy.add(i % 10 * time.Millisecond)
	}
	if distant.linger() > lingerMax/100 || busy.linger() != lingerMax {
		t.Errorf("rounds linger for %v on a slow network, and for %v under load", distant.linger(), busy.linger())
	}
}
