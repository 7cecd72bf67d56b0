package restore

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

func TestBackupsContinueAfterDeletedRecordsAreErased(t *testing.T) {
	h := newHistory(t, 1)
	p := partitionOf(h.Manager, "plain", 0)
	for range 6 {
		h.send("plain", 0, "k=v")
	}
	h.grow(0)
	must(p.DeleteRecords(t.Context(), 3))
	h.CleanStaging()
	h.advance(time.Hour)
	h.CleanStaging()
	if got := partition.NewProbe(p).Log(progress.PartitionLog).Rewrites(); got != 1 {
		t.Fatalf("the log was rewritten %d times", got)
	}
	h.grow(0)
	h.send("plain", 0, "k=later")
	h.grow(0)
	standby := vfs.NewCrash(1)
	for _, s := range h.backups {
		for _, disk := range []*vfs.Crash{standby, vfs.NewCrash(1)} {
			must(h.restore(disk, s.id))
			h.want(disk, s)
		}
	}
}
