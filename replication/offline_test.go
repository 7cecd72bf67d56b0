package replication

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

func TestOfflinePartitions(t *testing.T) {
	offline := func(name string, err error) slot {
		return slot{offline: &partition.OfflineError{Partition: name, Err: fmt.Errorf("open log: %w", err)}}
	}
	m := &Manager{}
	m.mu.slots = map[metadata.TopicID][]slot{
		{1}: {{}, offline("b-1", log.ErrCorrupt), offline("b-2", syscall.EMFILE)},
		{2}: {{}, {}, offline("a-2", log.ErrNoSpace)},
	}
	got := m.OfflinePartitions()
	if want := (OfflinePartitions{3, []string{"a-2", "b-1", "b-2"}, 2, 0}); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%+v, want %+v", got, want)
	}
	var many []slot
	for i := range 3 * offlineNamesMax {
		many = append(many, offline(fmt.Sprint("c-", i), log.ErrCorrupt))
	}
	m.mu.slots[metadata.TopicID{3}] = many
	if got := m.OfflinePartitions(); got.Count != 3+3*offlineNamesMax || len(got.Names) != offlineNamesMax {
		t.Errorf("%+v", got)
	}
}
