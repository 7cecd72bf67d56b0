package integration

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	operatorDiskBytes = 300 << 20
	operatorDiskLeft  = 12 << 20 // under 10% of the disk, but enough for the test's writes
)

// TestFullDiskIsReported fills the disk of an idle server and frees it again. /health, the
// metrics and the log must report the nearly full disk, the full disk and the recovery.
func TestFullDiskIsReported(t *testing.T) {
	harness.Parallel(t)
	disk := harness.NewSmallDisk(t, operatorDiskBytes)
	s := harness.Start(t, harness.Options{DataDir: filepath.Join(disk.Dir, "data")})
	topic, conn := createTopic(t, s.Addr(), 1), dial(t, s.Addr())
	disk.Leave(operatorDiskLeft)
	awaitHealth(t, s, "disk_space: the disk is nearly full")
	awaitLog(t, s, "the disk is nearly full")
	fillDisk(t, s, disk)
	awaitLog(t, s, "the disk is full")
	if level := s.Metrics()[`chronos_condition{condition="disk_space"}`]; level != 2 {
		t.Errorf("the metric says %v of a full disk, want 2", level)
	}
	value := strings.Repeat("x", 900<<10) // more than the space that a new segment reserves
	large := encode(t, harness.PlainBatch(time.Now().UnixMilli(), harness.Record(value)))
	p := produceRaw(t, conn, topic, large)
	if p.ErrorCode == 0 { // Preparing the journal met the full disk at the same time, and that freed some space.
		awaitLog(t, s, "cannot prepare a commit journal file")
		fillDisk(t, s, disk)
		p = produceRaw(t, conn, topic, large)
	}
	if p.ErrorCode != kerr.KafkaStorageError.Code || strings.Contains(text(p.ErrorMessage), disk.Dir) ||
		!strings.Contains(text(p.ErrorMessage), "disk of the server is full") {
		t.Errorf("produce to a full disk returned %v, %s", kerr.ErrorForCode(p.ErrorCode), text(p.ErrorMessage))
	}
	awaitLog(t, s, "-0: the disk is full on this server") // The topic comes first.
	disk.DropBallast()
	awaitHealth(t, s, "OK")
	awaitLog(t, s, "resolved: ")
}

// TestDescriptorShortageIsReported exhausts the server's file descriptors. /health must still
// respond and report the cause.
func TestDescriptorShortageIsReported(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	open, err := s.Metrics().Sum("process_open_fds")
	if err != nil {
		t.Fatal(err)
	}
	few := uint64(open) - 1                  // The count includes the connection of the scrape.
	limit := unix.Rlimit{Cur: few, Max: few} // Lowering both limits needs no privilege.
	if err := unix.Prlimit(s.Process().Pid(), unix.RLIMIT_NOFILE, &limit, nil); err != nil {
		t.Fatal(err)
	}
	awaitHealth(t, s, "file descriptors are open; raise the limit")
	awaitLog(t, s, "file descriptors are open")
}

// TestTopicChangesAreLogged checks that each topic creation and deletion is logged once, also for
// internal topics, and that empty schedule indexes are not logged.
func TestTopicChangesAreLogged(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	topic := createTopic(t, s.Addr(), 3)
	admin := kadm.NewClient(newClient(t, s.Addr()))
	offsets := kadm.Offsets{}
	offsets.AddOffset(topic, 0, 0, -1)
	if err := admin.CommitAllOffsets(testContext(t), "a-group", offsets); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.DeleteTopic(testContext(t), topic); err != nil {
		t.Fatal(err)
	}
	s.Stop()
	for _, want := range []string{
		`"msg":"topic created","api":"CreateTopics","topic":"` + topic,
		`"msg":"topic created","topic":"__consumer_offsets"`,
		`"msg":"topic deleted","api":"DeleteTopics","topic":"` + topic,
	} {
		if n := strings.Count(s.Logs(), want); n != 1 {
			t.Errorf("the log says %d times %s", n, want)
		}
	}
	if strings.Contains(s.Logs(), "schedule index") {
		t.Errorf("the log speaks of empty indexes:\n%s", s.Logs())
	}
}

// awaitHealth waits until the body of /health contains want. The status must stay 200, because a
// restart would not fix these conditions.
func awaitHealth(t *testing.T, s *harness.Server, want string) {
	t.Helper()
	await(t, "/health to say "+want, func() (string, bool) {
		code, body := s.Health()
		if code != 200 {
			t.Fatalf("/health returned %d %q", code, body)
		}
		return body, strings.Contains(body, want)
	})
}

// fillDisk keeps a server's disk full until /health says so.
func fillDisk(t *testing.T, s *harness.Server, disk *harness.SmallDisk) {
	t.Helper()
	harness.FillUntil(t, func() error {
		code, body := s.Health()
		if code != 200 {
			t.Fatalf("/health returned %d %q", code, body)
		}
		if !strings.Contains(body, "disk_space: the disk is full") {
			return fmt.Errorf("/health says %q", body)
		}
		return nil
	}, disk)
}

// awaitLog waits until the server's log contains want.
func awaitLog(t *testing.T, s *harness.Server, want string) {
	t.Helper()
	await(t, "the log to say "+want, func() (string, bool) {
		logs := s.Logs()
		return logs, strings.Contains(logs, want)
	})
}

// await polls cond until it returns true. On timeout, the test fails with the last text that cond
// returned.
func await(t *testing.T, what string, cond func() (last string, ok bool)) {
	t.Helper()
	err := harness.Eventually(testenv.Patience, func() error {
		if last, ok := cond(); !ok {
			return fmt.Errorf("it is %q", last)
		}
		return nil
	})
	if err != nil {
		t.Fatalf("waited %s for %s; %v", testenv.Patience, what, err)
	}
}
