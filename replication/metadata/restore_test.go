package metadata

import (
	"testing"
)

func TestARestoreLastsUntilItIsFinished(t *testing.T) {
	want := Restore{Backup: "b", TakenAt: 1234, Epoch: 65536, NextPartition: 1}
	finish := Command{FinishRestore: &FinishRestore{}}
	held := throughSnapshot(t, applyAll(t, newImage().WithRestore(want), create("t", 1, nil)))
	if got := held.Restore(); got == nil || *got != want || held.IsCluster() {
		t.Fatalf("the single node has the restore %+v", got)
	}
	if m := throughSnapshot(t, applyAll(t, held, finish, finish)); m.Restore() != nil {
		t.Errorf("after the finish the restore is %+v", m.Restore())
	}
	if held.Restore() == nil {
		t.Error("the finish changed the earlier image")
	}
	grown := throughSnapshot(t, applyAll(t, newImage().WithRestore(want), Command{Bootstrap: &bootstrap}))
	if grown.Restore() == nil || applyAll(t, grown, proposed(0, finish)).Restore() != nil {
		t.Error("a cluster does not keep the restore exactly until the finish")
	}
}

func TestARestoreHasAtLeastTheLowestLevel(t *testing.T) {
	for _, s := range []snapshot{
		{}, {Level: 3}, {Level: 4, DataLevel: 5}, {Level: 6, DataLevel: 4}, {Level: FeatureLevel},
	} {
		data, err := encodeSnapshot(s)
		if err != nil {
			t.Fatal(err)
		}
		for _, brokers := range [][]Broker{nil, {bootstrap.Broker}} {
			m, err := DecodeImage(data)
			if err == nil {
				m, err = m.Restored(RestoredCluster{Node: 1, Brokers: brokers})
			}
			if err != nil {
				t.Fatal(err)
			}
			m = throughSnapshot(t, m)
			if m.Level() != max(LowestLevel, s.Level) || m.IsCluster() != (brokers != nil) {
				t.Errorf("%d brokers have level %d, from the backup %q", len(brokers), m.Level(), data)
			}
		}
	}
}
