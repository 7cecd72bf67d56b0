package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// beforeChunk calls a function before each read of a chunk.
type beforeChunk struct {
	objectstore.Store
	call func()
}

func (s beforeChunk) Get(ctx context.Context, key string) (io.ReadCloser, error) {
	if strings.HasPrefix(key, "chunks/") {
		s.call()
	}
	return s.Store.Get(ctx, key)
}

func TestAPruneKeepsTheBackupOfARunningRestore(t *testing.T) {
	h, disk := newHistory(t, 1), vfs.NewCrash(1)
	first := h.grow(20)
	h.grow(20)
	removed := 0
	prune := func() { removed += len(must(backup.Prune(t.Context(), h.store, backup.PruneOptions{Keep: 1})).Removed) }
	must(Run(t.Context(), beforeChunk{h.store, prune}, Options{
		FS: disk, DataDir: dataDir, BackupID: first.id, Workers: 1, Lock: &backup.OpenOptions{},
	}))
	h.want(disk, first)
	during := removed
	prune()
	if during != 0 || removed != 1 {
		t.Errorf("prunes have removed %d backups during the restore, and %d in all", during, removed)
	}
}

// lacking is a server whose topic "plain" is unavailable.
type lacking struct{ cut.Source }

func (s lacking) Take(ctx context.Context, mayLack ...string) (*cut.Cut, error) {
	c := must(s.Source.Take(ctx, mayLack...))
	for i, p := range c.Partitions {
		if p.Topic == "plain" {
			c.Partitions[i] = cut.Partition{Topic: p.Topic, TopicID: p.TopicID, Index: p.Index, IsMissing: true}
		}
	}
	return c, nil
}

func TestAPartialBackupIsRestoredOnlyOnRequest(t *testing.T) {
	h, ctx := newHistory(t, 1), t.Context()
	complete := h.grow(20)
	partial := must(backup.Create(ctx, lacking{h.Cuts()}, h.store, backup.CreateOptions{})).ID
	disk := vfs.NewCrash(1)
	o := Options{FS: disk, DataDir: dataDir, Lock: &backup.OpenOptions{}}
	if r := must(Run(ctx, h.store, o)); !strings.Contains(fmt.Sprint(r.Notes), partial) {
		t.Errorf("the notes are %v", r.Notes)
	}
	o.BackupID = partial
	if _, err := Run(ctx, h.store, o); !errors.Is(err, ErrPartial) || !strings.Contains(err.Error(), "plain-0") {
		t.Errorf("the restore of a partial backup gives %v", err)
	}
	h.want(disk, complete)
	o.AllowPartial = true
	if r := must(Run(ctx, h.store, o)); !strings.Contains(fmt.Sprint(r.Notes), "these partitions are empty: plain-0") {
		t.Errorf("the notes are %v", r.Notes)
	}
	n := must(tryNode(t, disk, complete.at))
	defer func() { check(n.Close()) }()
	for topic, want := range map[string]batch.Offset{"plain": 0, "compacted": 5} {
		if got := n.Image().ResumeOffset(topic, 0, 5, clock.ToMs(complete.at)); got != want {
			t.Errorf("a commit of 5 in %s resumes at %d", topic, got)
		}
	}
}
