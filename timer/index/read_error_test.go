package index

import (
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/entry"
)

func TestTheIndexRetriesAFailedRead(t *testing.T) {
	faulty := vfs.NewFaulty(vfs.NewCrash(1))
	ix := openTestIndex(t, faulty)
	faulty.Add(vfs.Fault{Op: vfs.OpRead, Glob: "*.sst", Times: 2, Err: errors.Join(vfs.ErrUnreadable, vfs.ErrIO)})
	e := entryAt(1, 1, 1)
	if err := errors.Join(ix.Apply(1, &Change{Add: []entry.Entry{e}, Applied: &Applied{}}), ix.Flush()); err != nil {
		t.Fatal(err)
	}
	if got, ok, err := ix.Get(1, e.Key); !ok || err != nil || got.Key != e.Key {
		t.Errorf("got %v, %v, %v", got, ok, err)
	}
	if n := faulty.Stats().Injected; n != 2 {
		t.Errorf("%d reads failed", n)
	}
	if err := ix.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestTheErrorOfAFailedIndexIsNotTransient(t *testing.T) {
	for name, fault := range map[string]vfs.Fault{
		// Without an error number the read is not retried, which would take a minute.
		"read": {Op: vfs.OpRead, Glob: "*.sst", Err: vfs.ErrUnreadable},
		"sync": {Op: vfs.OpSync, Glob: "*.sst", Err: vfs.ErrNoSpace},
	} {
		faulty := vfs.NewFaulty(vfs.NewCrash(1))
		ix, e := openTestIndex(t, faulty), entryAt(1, 1, 1)
		faulty.Add(fault)
		applied := ix.Apply(1, &Change{Add: []entry.Entry{e}, Applied: &Applied{}})
		flushed := ix.Flush()
		_, _, read := ix.Get(1, e.Key)
		if err := errors.Join(applied, flushed, read, ix.Close()); !errors.Is(read, ErrFailed) || log.IsTransient(err) {
			t.Errorf("%s: got %v, want a failure that is not transient", name, err)
		}
	}
}
