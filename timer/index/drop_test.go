package index

import (
	"errors"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// Dropping an empty partition must not write range tombstones, which slow down the next read.
func TestDropOfNothingWritesNothing(t *testing.T) {
	ix := openTestIndex(t, vfs.NewCrash(1))
	if err := errors.Join(ix.Drop(1), ix.Aux(1).Drop(), ix.Flush()); err != nil {
		t.Fatal(err)
	}
	if written := dbOf(ix).Metrics().Levels[0].TablesFlushed; written != 0 {
		t.Errorf("%d tables were written", written)
	}
	if err := ix.Close(); err != nil {
		t.Error(err)
	}
}

func TestDropsDeleteOnlyTheirKeyspaces(t *testing.T) {
	ix := openTestIndex(t, vfs.NewCrash(1))
	schedule := []byte{spaceApplied, spaceEntries, spaceIDs, spaceOverrides}
	all := append(slices.Clone(schedule), spaceAux)
	left := [][]byte{all, {spaceAux}, all, schedule, nil, all}
	for p := range left {
		for _, space := range all {
			b := dbOf(ix).NewBatch()
			err := b.Set(spaceKey(space, PartitionNumber(p)), nil, nil)
			if err := errors.Join(err, commit(ix, b)); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := errors.Join(ix.Drop(1), ix.Aux(3).Drop(), ix.Purge(4)); err != nil {
		t.Fatal(err)
	}
	for p, want := range left {
		var got []byte
		for _, space := range all {
			note := func([]byte) error { got = append(got, space); return nil }
			if err := ix.get(spaceKey(space, PartitionNumber(p)), note); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("partition %d has the spaces %q, want %q", p, got, want)
		}
	}
	if err := ix.Close(); err != nil {
		t.Error(err)
	}
}
