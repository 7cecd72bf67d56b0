package replication

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/partition"
)

func TestNoAcknowledgementWithoutTheDirectory(t *testing.T) {
	remove := func(name string) func(string) error {
		return func(dir string) error { return os.RemoveAll(filepath.Join(dir, name)) }
	}
	rename := func(dir string) error { return os.Rename(dir, dir+".old") }
	replace := func(dir string) error { return errors.Join(rename(dir), os.Mkdir(dir, 0o700)) }
	for _, c := range []struct {
		name     string
		mode     log.Mode
		bytes    int
		accident func(dir string) error
		isSafe   bool
	}{
		{"removed", log.Batch, 1, remove(""), false},
		{"replaced", log.Batch, 1, replace, false},
		{"replaced, with a sync for each append", log.EveryEvent, 1, replace, false},
		{"replaced, with periodic syncs", log.Periodic, 1, replace, false},
		{"without the journal", log.Batch, 1, remove(datadir.Journal), false},
		{"without the segment", log.Batch, 200 << 10, remove(datadir.Topics), false},
		{"renamed", log.Batch, 1, rename, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			var failure error
			dir := filepath.Join(t.TempDir(), "data")
			n := &node{t: t, clock: clock.NewManual(time.UnixMilli(1_700_000_000_000))}
			m, err := Open(Options{
				DataDir: dir, FS: vfs.OS(), Clock: n.clock, Manual: true, FsyncMode: c.mode,
				OnFailure: func(err error) { failure = err },
			})
			if err == nil {
				n.Manager = m
				defer m.Close()
				n.topic, err = m.CreateTopic(TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: -1}, false)
			}
			if err != nil {
				t.Fatal(err)
			}
			record := n.batch(-1, -1, rec{value: strings.Repeat("x", c.bytes)})
			n.append(record)
			n.idle()
			if err := c.accident(dir); err != nil {
				t.Fatal(err)
			}
			ack, err := n.part().Append(t.Context(), record, partition.AppendOptions{})
			_ = m.CommitOnce() // OnFailure gets its error.
			isAcknowledged := err == nil && ack.IsDone()
			if isAcknowledged {
				_, err = ack.Result()
				isAcknowledged = err == nil
			}
			if isAcknowledged != c.isSafe || errors.Is(failure, vfs.ErrRemoved) == c.isSafe {
				t.Fatalf("the record is acknowledged: %v; the failure is %v", isAcknowledged, failure)
			}
		})
	}
}
