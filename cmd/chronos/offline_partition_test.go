package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

// TestCommandsWithAnOfflinePartition checks that the commands name the offline partition, and can
// still describe and read the other partition.
func TestCommandsWithAnOfflinePartition(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	r := start(t, dir, "--num-partitions", "2")
	s := &commandtest.Transcript{T: t, Clock: clock.Real(), Addr: r.kafka}
	for i := range 2 {
		cmd := commands.NewProduce(s.Clock)
		cmd.SetIn(strings.NewReader(fmt.Sprintf("one of %d\nanother\n", i)))
		if err := s.Run(cmd, "orders", "-p", fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	if code, _ := r.stop(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("the server exits with %d", code)
	}
	corruptSegment(t, dir, "one of 1")
	r = start(t, dir)
	s.Addr = r.kafka
	run := func(cmd *cobra.Command, line ...string) (string, error) {
		var out bytes.Buffer
		cmd.SetOut(&out)
		cmd.SetArgs(append(line, "--bootstrap", r.kafka))
		err := cmd.ExecuteContext(t.Context())
		return out.String(), err
	}
	// The server detects the corruption only when the partition is read.
	if _, err := run(commands.NewConsume(s.Clock), "orders", "--until", "end"); err == nil ||
		!strings.Contains(err.Error(), "orders-1") {
		t.Errorf("consume: %v", err)
	}
	out, err := run(commands.NewTopic(s.Clock), "describe", "orders")
	lines := strings.Split(out, "\n")
	if err != nil || len(lines) < 4 || !strings.HasSuffix(strings.TrimSpace(lines[2]), "2") ||
		!strings.Contains(lines[3], "-1") {
		t.Errorf("describe: %v\n%s", err, out)
	}
	out, err = run(commands.NewConsume(s.Clock), "orders", "-p", "0", "--until", "end")
	if err != nil || out != "one of 0\nanother\n" {
		t.Errorf("consume -p 0: %v, %q", err, out)
	}
	checkGroupWithOfflinePartition(&interfaceSession{t: t, kafka: r.kafka, http: r.http, name: "orders"})
	r.stop(t, syscall.SIGTERM)
}

// TestConsumeWaitsForAnElection shows a partition without a leader in the first Metadata response.
func TestConsumeWaitsForAnElection(t *testing.T) {
	t.Parallel()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	var wasLeaderless atomic.Bool
	cluster.ControlKey(int16(kmsg.Metadata), func(r kmsg.Request) (kmsg.Response, error, bool) {
		if len(r.(*kmsg.MetadataRequest).Topics) == 0 {
			return nil, nil, false
		}
		resp := r.ResponseKind().(*kmsg.MetadataResponse)
		resp.Topics = []kmsg.MetadataResponseTopic{{
			Topic:      new("orders"),
			Partitions: []kmsg.MetadataResponseTopicPartition{{ErrorCode: kerr.LeaderNotAvailable.Code, Leader: -1}},
		}}
		wasLeaderless.Store(true)
		return resp, nil, true
	})
	cmd := commands.NewConsume(clock.Real())
	cmd.SetArgs([]string{"orders", "--until", "end", "--bootstrap", cluster.ListenAddrs()[0]})
	if err := cmd.ExecuteContext(t.Context()); err != nil || !wasLeaderless.Load() {
		t.Errorf("consume: %v; the partition was leaderless: %t", err, wasLeaderless.Load())
	}
}

// corruptSegment flips a bit in the segment that contains text.
func corruptSegment(t *testing.T, dir, text string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "topics", "*", "*.log"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if at := bytes.Index(data, []byte(text)); at >= 0 {
			data[at] ^= 1
			if err := os.WriteFile(file, data, 0o600); err != nil {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatalf("%q is in none of %v", text, files)
}
