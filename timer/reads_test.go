package timer

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/staging"
)

func TestNewIDsCauseNoReadsAfterARestart(t *testing.T) {
	const ids = 5000
	w := newFixture(t, Options{})
	w.stageNamed(ids)
	w.idle()
	w.restart()
	w.idle()
	before := w.index.Reads()
	w.stageNamed(ids)
	if w.idle(); w.index.Reads()-before > ids/50 {
		t.Errorf("%d new IDs have caused %d reads", ids, w.index.Reads()-before)
	}
}

// assertionReads returns the reads with which the assertions check n records.
func assertionReads(n int64) int64 {
	if invariant.Enabled {
		return n
	}
	return 0
}

func TestACancellationReadsAtMostOnce(t *testing.T) {
	const count = 400
	for isRecent, want := range map[bool]int64{true: 0, false: count} {
		w := newFixture(t, Options{})
		w.stageNamed(count)
		if w.idle(); !isRecent {
			w.restart()
			w.idle()
		}
		var ids []string
		var hashes []uint64
		var cancellations []clientRecord
		for i := range count {
			ids, hashes = append(ids, valueOf(i)), append(hashes, staging.HashIDString(valueOf(i)))
			cancellations = append(cancellations,
				clientRecord{Headers: []batch.Header{header(batch.HeaderScheduleCancel, valueOf(i))}})
		}
		before, found := w.index.Reads(), 0
		w.must(w.s.EachPendingID(ids, hashes, func(int) { found++ }))
		w.stageWith(testNow, cancellations...)
		w.idle()
		if reads := w.index.Reads() - before - assertionReads(count); reads != want || found != count || w.s.Pending() != 0 {
			t.Errorf("recent: %v; %d reads, want %d; %d found, and %d are left", isRecent, reads, want, found, w.s.Pending())
		}
	}
}
