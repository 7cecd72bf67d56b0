package metadata

import (
	"bytes"
	"testing"
)

func TestARestoreLastsUntilItIsFinished(t *testing.T) {
	want := Restore{Backup: "b", TakenAt: 1234, Epoch: 65536, NextPartition: 1}
	finish := Command{FinishRestore: &FinishRestore{}}
	hasLevel := func(m *Image) bool {
		data, err := m.Encode()
		if err != nil {
			t.Fatal(err)
		}
		return bytes.Contains(data, []byte(`"level":3`))
	}
	held := throughSnapshot(t, applyAll(t, newImage().WithRestore(want), create("t", 1, nil)))
	if got := held.Restore(); got == nil || *got != want || held.IsCluster() || !hasLevel(held) {
		t.Fatalf("the single node has the restore %+v, and states its level: %v", got, hasLevel(held))
	}
	if m := throughSnapshot(t, applyAll(t, held, finish, finish)); m.Restore() != nil || hasLevel(m) {
		t.Errorf("after the finish the restore is %+v, and the level is stated: %v", m.Restore(), hasLevel(m))
	}
	if held.Restore() == nil {
		t.Error("the finish changed the earlier image")
	}
	grown := throughSnapshot(t, applyAll(t, newImage().WithRestore(want), Command{Bootstrap: &bootstrap}))
	if grown.Restore() == nil || applyAll(t, grown, proposed(0, finish)).Restore() != nil {
		t.Error("a cluster does not keep the restore exactly until the finish")
	}
	if level := FeatureOf([]Command{finish}).Level; level != FeatureRestore.Level {
		t.Errorf("the finish needs level %d", level)
	}
}

func TestARestoredClusterHasLevel6OnlyIfItsBackupNeedsIt(t *testing.T) {
	plain := applyAll(t, newImage(), Command{Bootstrap: &bootstrap})
	set := setGroup("g", map[string]*string{configOfLevel6: new("0")})
	for source, want := range map[*Image]int{
		newImage(): 5, plain: 5, applyAll(t, newImage(), set): 6, applyAll(t, plain, proposed(0, set)): 6,
	} {
		data, err := source.Encode()
		if err != nil {
			t.Fatal(err)
		}
		m, err := DecodeImage(data)
		if err == nil {
			m, err = m.Restored(RestoredCluster{Node: 1, Brokers: []Broker{bootstrap.Broker}})
		}
		if err != nil {
			t.Fatal(err)
		}
		if m.Level() != want {
			t.Errorf("got level %d, want %d, from the backup %q", m.Level(), want, data)
		}
	}
}

func TestAnInheritedDefaultKeepsOlderVersionsOut(t *testing.T) {
	for name, want := range map[string]int{
		ConfigRetentionMs: FeatureRestore.Level, ConfigScheduleReplaceJobs: 5, ConfigInputMargin: 6,
	} {
		m, err := newImage().Restored(RestoredCluster{Defaults: map[string]string{name: "1"}})
		if err != nil {
			t.Fatal(err)
		}
		if m = throughSnapshot(t, m); m.statedLevel() != want || m.DataLevel() > logsLevel {
			t.Errorf("%s: got level %d, want %d; the logs have %d", name, m.statedLevel(), want, m.DataLevel())
		}
		m, err = newImage().Restored(RestoredCluster{
			Node: 1, Brokers: []Broker{bootstrap.Broker}, Defaults: map[string]string{name: "1"},
		})
		if err != nil {
			t.Fatal(err)
		}
		if got, want := throughSnapshot(t, m).Level(), max(want, Release050Level); got != want {
			t.Errorf("%s: a restored cluster has level %d, want %d", name, got, want)
		}
	}
}

func TestABackupStatesTheLevelThatItsReaderNeeds(t *testing.T) {
	cluster := applyAll(t, newImage(), Command{Bootstrap: &bootstrap})
	set := setGroup("g", map[string]*string{configOfLevel6: new("0")})
	replacing := create("t", 1, map[string]string{ConfigScheduleReplaceJobs: "true"})
	raise := func(level int) Command { return Command{RaiseLevel: &RaiseLevel{Level: level}} }
	for name, c := range map[string]struct {
		source       *Image
		stated, logs int
	}{
		"a node":                {newImage(), 0, 0},
		"a marked node":         {applyAll(t, newImage(), raise(5)), 5, 5},
		"a node with config 5":  {applyAll(t, newImage(), replacing), 0, 0},
		"a node with config 6":  {applyAll(t, newImage(), set), 6, 0},
		"a cluster of level 6":  {applyAll(t, cluster, proposed(0, raise(6))), 5, 5},
		"a cluster with config": {applyAll(t, cluster, proposed(0, set)), 6, 5},
	} {
		data, err := c.source.Encode()
		var defaults map[string]string
		if err == nil {
			data, defaults, err = StateLevel(data, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		s, _ := decodeSnapshot(data)
		m, err := DecodeImage(data)
		stated := s.Level
		if defaults[ConfigScheduleReplaceJobs] == "false" && s.Level <= Release040Level {
			stated = Release050Level
		}
		if err != nil || stated != c.stated || s.Level == Release050Level || m.DataLevel() != c.logs {
			t.Errorf("%s: want level %d, and %d for the logs: %s, %v, %v", name, c.stated, c.logs, data, defaults, err)
		}
	}
	own := map[string]string{ConfigScheduleReplaceJobs: "true"}
	data, _ := applyAll(t, newImage(), raise(5)).Encode()
	if _, got, err := StateLevel(data, own); err != nil || got[ConfigScheduleReplaceJobs] != "true" {
		t.Errorf("the server's own default has become %v: %v", got, err)
	}
}
