package simulation

import (
	"path"
	"slices"
	"sync/atomic"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/timer"
)

// scheduleLimitsOf gives two seeds in five limits with which a few records are sorted, are loaded
// ahead and use up their shares. In one of the two, the schedules rest after each step.
func scheduleLimitsOf(seed uint64) timer.Limits {
	// These seeds of TestSeedsThatHaveFailed need the defaults, because further file operations would
	// move their faults.
	needsDefaults := seed > 25 && seed <= 50 ||
		slices.Contains([]uint64{29164, 30503, 100029, 2005218, 5265048956006549513}, seed)
	if seed%5 < 3 || needsDefaults {
		return timer.Limits{}
	}
	return timer.Limits{
		Entries: 64, AheadBytes: 4096, FlightBytes: 4096, Unapplied: 16, SortBytes: 4096, LeadMs: 120,
		BusySteps: int(seed%5 - 3), Paths: &schedulePaths,
	}
}

const (
	sortedWrites counter = "sorted files written"
	sortedReads  counter = "sorted files read"
	rests        counter = "commits that waited for a rest"
	takeovers    counter = "takeovers in the background"
)

var schedulePaths timer.Paths

// sortedFiles counts for all nodes, because a process runs one history at a time.
var sortedFiles struct{ writes, reads atomic.Int64 }

func countIfSorted(n *atomic.Int64, name string) {
	if dir, file := path.Split(name); path.Base(dir) == datadir.Sorted {
		if isEmpty, _ := path.Match("*-0.v1", file); !isEmpty {
			n.Add(1)
		}
	}
}

func (l *processFS) Open(name string, o ...pebblevfs.OpenOption) (pebblevfs.File, error) {
	countIfSorted(&sortedFiles.reads, name)
	return l.FS.Open(name, o...)
}
