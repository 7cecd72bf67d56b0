package metadata

import (
	"bytes"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

const configOfLevel6 = "consumer.assignment.interval.ms"

// Version 0.5.0 refuses a snapshot that has the config, even if a later command removes it.
func TestARemovedConfigLeavesTheSnapshotOfAMark(t *testing.T) {
	s := openStore(t, vfs.NewCrash(1))
	for _, value := range []*string{new("0"), nil} {
		if _, err := s.Propose(setGroup("g", map[string]*string{configOfLevel6: value})); err != nil {
			t.Fatal(err)
		}
		if err := s.Mark(Release050Level); err != nil {
			t.Fatal(err)
		}
		data, err := s.o.FS.ReadFile(s.snapshotPath())
		if isSet := value != nil; err != nil || bytes.Contains(data, []byte(configOfLevel6)) != isSet {
			t.Fatalf("the config is set: %v; the snapshot is %q, %v", isSet, data, err)
		}
	}
}
