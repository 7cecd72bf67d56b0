package backup

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// createPartial takes a backup while the partitions are offline.
func (w *world) createPartial(offline ...string) *Result {
	w.t.Helper()
	o := w.options()
	o.AllowPartial, w.offline = true, offline
	defer func() { w.offline = nil }()
	return w.createWith(o)
}

func TestAnUnavailablePartitionYieldsAPartialBackup(t *testing.T) {
	w := newWorld(t)
	w.orders(0).fill(8)
	w.orders(1).fill(8)
	only := w.createPartial("orders-1")
	equal(t, "wait", w.clock.Elapsed(), DefaultTimeout)
	equal(t, "missing", fmt.Sprint(only.Missing, only.MissingPartitions), "[orders-1] 1")
	equal(t, "the default without a complete backup", w.load("").ID, only.ID)
	equal(t, "version", w.load("").version(), 2)
	equal(t, "backups in the server's metric", len(w.recorded), 0)

	complete := w.create()
	w.createPartial("orders-0")
	partial := w.createPartial("orders-0")
	b, err := Open(t.Context(), w.store, "", OpenOptions{Clock: w.clock})
	w.must(err)
	b.Close()
	equal(t, "the default", b.ID, complete.ID)
	equal(t, "notes", fmt.Sprint(b.Notes), "[The newer backup "+partial.ID+" is partial, so it is used only if --backup names it.]")
	equal(t, "bytes read once the partition is back", w.create().ReadBytes, 0)
}

func TestABackupIsChosenByWhatItHasOfATopic(t *testing.T) {
	w := newWorld(t)
	w.createTopic("gone", 1)
	w.createTopic("whole", 1)
	first := w.create()
	w.apply(metadata.Command{DeleteTopic: &metadata.DeleteTopic{ID: w.image.Topic("gone").ID}})
	second, third := w.create(), w.createPartial("orders-0")
	for topic, want := range map[string]string{"gone": first.ID, "orders": second.ID, "whole": third.ID} {
		b, err := Open(t.Context(), w.store, "", OpenOptions{Clock: w.clock, Topic: topic})
		w.must(err)
		b.Close()
		equal(t, topic, b.ID, want)
	}
}

func TestAPartitionThatReturnsInTimeIsInTheBackup(t *testing.T) {
	w := newWorld(t)
	w.onCall = func(string) error {
		if w.clock.Elapsed() > DefaultTimeout-5*time.Second {
			w.offline = nil
		}
		return nil
	}
	equal(t, "is partial", w.createPartial("orders-1").IsPartial(), false)
}

func TestPartialBackupsDisplaceOnlyEachOther(t *testing.T) {
	w := newWorld(t)
	ids := w.history(3)
	for range 3 {
		ids = append(ids, w.createPartial("orders-0").ID)
	}
	prune := func(o PruneOptions, want ...string) {
		t.Helper()
		o.Clock = w.clock
		_, err := Prune(t.Context(), w.store, o)
		w.must(err)
		equal(t, "backups", fmt.Sprint(w.ids()), fmt.Sprint(want))
		w.checkAll()
	}
	prune(PruneOptions{Keep: 2}, ids[1], ids[2], ids[4], ids[5])
	w.clock.Advance(24 * time.Hour)
	prune(PruneOptions{KeepFor: time.Hour}, ids[2], ids[5])
	prune(PruneOptions{Keep: 1}, w.create().ID)
}

func TestExcludedTopicsAreLeftOutAndNeedNoLeader(t *testing.T) {
	w := newWorld(t)
	w.createTopic("scratch-a", 1)
	w.createTopic("scratch-b", 2)
	w.orders(0).fill(2)
	w.logAt(logKey{partitionKey{w.image.Topic("scratch-a").ID, 0}, 0}).fill(9)
	w.offline = []string{"scratch-b-1"}
	o := w.options()
	o.Exclude = []string{"scratch-*", "typo"}
	r, err := w.try(o)
	w.must(err)
	equal(t, "result", fmt.Sprint(r.Excluded, r.Topics, r.IsPartial(), len(w.recorded)), "[scratch-a scratch-b] 1 false 1")
	equal(t, "bytes read", r.ReadBytes, w.orders(0).describe().Bytes)
	equal(t, "warnings", len(r.Warnings), 1)
	wantError(t, r.Warnings[0], nil, `"typo" has left nothing out`)
	m := w.load("")
	image, err := metadata.DecodeImage(m.Metadata)
	w.must(err)
	equal(t, "manifest", fmt.Sprint(m.ExcludedTopics, len(image.Topics()), m.version()), "[scratch-a scratch-b] 1 1")
	equal(t, "an internal topic matches", cut.Matches([]string{"__*"}, &metadata.Topic{Name: "__offsets", Internal: true}), false)
}
