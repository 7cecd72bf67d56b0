package partition

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

func TestAnotherRaftGroupReportsTheTimeOfAnOriginal(t *testing.T) {
	for _, isOlder := range []bool{false, true} {
		var there, here appendState
		for _, st := range []*appendState{&there, &here} {
			st.messageIDs, st.sweep.isOn = dedup.NewQuery([]string{"new", "known"}), true
			st.scheduleIDs.Cancelled = []string{"a", "b"}
		}
		there.messageIDs.MarkRemote(1, 1234)
		var received recordid.LookupResult
		sent, err := json.Marshal(there.lookupResult())
		if err != nil || json.Unmarshal(sent, &received) != nil {
			t.Fatalf("cannot send %s: %v", sent, err)
		}
		want := dedup.UnixMs(1234)
		if isOlder {
			received.DuplicatesAt, want = nil, 0
		}
		here.mergeLookupResults([]*recordid.LookupResult{&received})
		indexes, times := here.messageIDs.Remote()
		warns := slices.Contains(here.warnings(), unsweptWarning)
		if !slices.Equal(indexes, []int{1}) || times[0] != want || warns != isOlder {
			t.Errorf("older broker %v: duplicates %v at %v, warning %v", isOlder, indexes, times, warns)
		}
	}
}
