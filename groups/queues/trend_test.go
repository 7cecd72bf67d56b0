package queues

import (
	"testing"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/replication/partition"
)

func TestTrend(t *testing.T) {
	dead, ready, waiting := share.Stats{Dead: 2}, share.Stats{Ready: 3}, share.Stats{Waiting: 3}
	for name, test := range map[string]struct {
		before, after  Partition
		backlog, stuck int64
	}{
		"members keep up":     {Partition{End: 10, Undelivered: 5}, Partition{End: 20, Undelivered: 10}, 0, 0},
		"members fall behind": {Partition{End: 10, Undelivered: 5}, Partition{End: 20, Undelivered: 11}, 11, 0},
		"retries are due":     {Partition{Stats: ready}, Partition{Stats: ready}, 3, 0},
		"retries are not due": {Partition{Stats: waiting}, Partition{Stats: waiting}, 0, 0},
		"no leader":           {Partition{Stats: ready}, Partition{End: -1, Undelivered: -1, Stats: ready}, 0, 0},
		"letters are new":     {Partition{}, Partition{Stats: dead}, 0, 0},
		"letters are stuck":   {Partition{Stats: dead}, Partition{Stats: dead}, 0, 2},
		"letters flow":        {Partition{Stats: dead}, Partition{Stats: dead, Totals: share.Totals{DeadLettered: 2}}, 0, 0},
	} {
		got := trend{}.next([]measurement{{Partition: test.before}}, 0).
			next([]measurement{{Partition: test.after}}, deadLettersStuckAfter)
		if got.backlogs[share.Partition{}] != test.backlog || got.stuckDeadLetters != test.stuck {
			t.Errorf("%s: backlogs %v and %d stuck letters, want %d and %d", name, got.backlogs, got.stuckDeadLetters,
				test.backlog, test.stuck)
		}
	}
}

func TestANewBacklogKeepsItsMembersAndAttractsNone(t *testing.T) {
	got := trend{}.next([]measurement{{}}, 0).next([]measurement{{End: 9, Undelivered: 9}}, 1)
	if backlog, isListed := got.backlogs[share.Partition{}]; !isListed || backlog != 0 {
		t.Errorf("the backlogs are %v", got.backlogs)
	}
}

// Without a state, such a group would start afresh if its members left and joined again.
func TestAGroupThatLooksBackClaimsAnEmptyPartition(t *testing.T) {
	for time, want := range map[int64]int{partition.EarliestTimestamp: 1, partition.LatestTimestamp: 0} {
		table := offsetTable{partition.EarliestTimestamp: {{}: 0}, partition.LatestTimestamp: {{}: 0}}
		if got := needVisits([]measurement{table.measureUnfetched("t", share.Partition{}, time)}, false); len(got) != want {
			t.Errorf("with the start at %d, the monitor visits %v", time, got)
		}
	}
}
