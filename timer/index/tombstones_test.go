package index

import (
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/entry"
)

func TestOnlyAMassCancellationGetsCompactionsOfItsOwn(t *testing.T) {
	const open, step, rounds = 20_000, 2000, 5
	ix, err := Open(vfs.NewCrash(1), "/index", nil)
	if err != nil {
		t.Fatal(err)
	}
	first, next := 0, 0
	timeout := func(i int) (entry.Entry, string) {
		key := entry.Key{Due: UnixMs(i), Offset: Offset(i)}
		return entry.Entry{Key: key, Length: 200}, fmt.Sprintf("%016x", uint64(i)*0x9e3779b97f4a7c15)
	}
	// change cancels the oldest timeouts and adds new ones, in a file of its own.
	change := func(cancelled, added int) {
		var c Change
		for end := first + cancelled; first < end; first++ {
			e, id := timeout(first)
			c.Remove, c.IDs = append(c.Remove, e.Key), append(c.IDs, IDMapping{ID: id, Deleted: true})
		}
		for end := next + added; next < end; next++ {
			e, id := timeout(next)
			c.Add, c.IDs = append(c.Add, e), append(c.IDs, IDMapping{ID: id, Entry: e})
		}
		if err := errors.Join(ix.Apply(1, &c), ix.Flush()); err != nil {
			t.Fatal(err)
		}
	}
	await := func(what string, isDone func() bool) {
		for end := time.Now().Add(testenv.Patience); !isDone(); runtime.Gosched() {
			if time.Now().After(end) {
				t.Fatalf("%s:\n%s", what, dbOf(ix).Metrics())
			}
		}
	}
	change(0, open)
	for range rounds {
		change(step, step)
	}
	await("the database is still busy", func() bool {
		m := dbOf(ix).Metrics()
		return m.Table.PendingStatsCollectionCount == 0 && m.Compact.NumInProgress == 0
	})
	if n := dbOf(ix).Metrics().Compact.TombstoneDensityCount; n > 0 {
		t.Errorf("steady cancellations have caused %d compactions", n)
	}
	change(open, 0)
	await("the tombstones of a mass cancellation stay", func() bool {
		return dbOf(ix).Metrics().Keys.TombstoneCount == 0 && dbOf(ix).Metrics().Compact.TombstoneDensityCount > 0
	})
	if err := ix.Close(); err != nil {
		t.Fatal(err)
	}
}
