package topicrestore_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/backup/topicrestore"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// awaitRemote waits until partition 0 of a topic has its first two records only in remote storage.
func (n *node) awaitRemote(topic string) {
	n.Helper()
	n.eventually(func() error {
		m, _ := n.backUp()
		for _, p := range m.Partitions {
			if p.Topic == topic && p.Logs[0].Remote.End >= 2 {
				return nil
			}
		}
		return fmt.Errorf("topic %s still has local records", topic)
	})
}

func TestTieredTopic(t *testing.T) {
	seeds.Long(t)
	t.Parallel()
	bucket := t.TempDir()
	n := startNodeIn(t, t.TempDir(), bucket)
	prints := func(line, want string) {
		t.Helper()
		if got := n.run(line); !strings.Contains(got, want) {
			t.Errorf("chronos %s prints no %q in\n%s", line, want, got)
		}
	}
	n.run("topic create orders --partitions 1 --config remote.storage.enable=true --config local.retention.ms=1")
	n.produce(n.client(), 0, "a")
	n.produce(n.client(), 0, "b")
	n.awaitRemote("orders")
	m, s := n.backUp()

	local := t.TempDir()
	prints("backup create --local-only "+local, "left out the remote records of 1 partition")
	prints("restore "+local+" --data-dir "+t.TempDir(), "lack their older records: orders-0")

	n.run("topic delete orders --yes")
	n.restore(m, s)
	n.awaitRemote("copy")
	n.await(consumeCopy, "0/0/a 0/1/b")
	if areas, _ := filepath.Glob(bucket + "/*/*-1/0"); len(areas) != 2 {
		t.Errorf("the deleted topic and its copy have the areas %q", areas)
	}

	untiered := startNode(t)
	if r := untiered.restore(m, s); !strings.Contains(fmt.Sprint(r.Notes), "is not tiered") {
		t.Errorf("a server without remote storage gives %+v", r)
	}
	untiered.await(consumeCopy, "0/0/a 0/1/b")

	broken := startNodeIn(t, t.TempDir(), filepath.Join(s.String(), "chronos-backup.json", "below-a-file"))
	_, err := topicrestore.Run(t.Context(), m, s, broken.options())
	if !strings.Contains(fmt.Sprint(err), "remote storage") {
		t.Errorf("a server with unusable remote storage gives %v", err)
	}

	dataDir := t.TempDir()
	prints(fmt.Sprintf("restore %s --data-dir %s --remote-storage %s", s, dataDir, bucket), " in remote storage")
	startNodeIn(t, dataDir, bucket).await(`consume orders --until end -f %s\n`, "a b")
}
