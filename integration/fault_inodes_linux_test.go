package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func TestAStartWithoutAFreeInode(t *testing.T) {
	harness.Parallel(t)
	disk := harness.NewSmallDisk(t, smallDiskBytes)
	s := harness.Start(t, harness.Options{DataDir: filepath.Join(disk.Dir, "data")})
	topic := createTopic(t, s.Addr(), 1)
	write := func() {
		produceSync(t, newClient(t, s.Addr(), kgo.DefaultProduceTopic(topic)), &kgo.Record{Value: []byte("v")})
	}
	write()
	for _, stop := range []func(){s.Stop, s.Kill, s.Kill} {
		stop()
		disk.UseUpInodes()
		s.Up()
		write()
	}
	consume(t, s.Addr(), topic, 4)

	s.Kill() // A directory of an older version has no spare inodes.
	if err := os.RemoveAll(filepath.Join(s.DataDir(), "metadata", "spare-inodes")); err != nil {
		t.Fatal(err)
	}
	disk.UseUpInodes()
	if err := s.TryUp(); err == nil || !strings.Contains(err.Error()+s.Logs(), "has run out of inodes") {
		t.Errorf("the start does not name the cause: %v", err)
	}
}
