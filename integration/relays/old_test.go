package relays

import (
	"context"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/archivetest"
	"github.com/chronosdb/chronosdb/cmd/chronos/relay"
	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

var oldCommit = flag.String("oldrelay.commit", "", "the commit whose server and relay TestWriteOldPositions runs")

// oldFormats has the format of the position in each archive.
var oldFormats = map[string]int{"testdata/positions-2d68c95.tar.zst": 1}

// oldArgs make a server trust the clock, however old its data directory is.
var oldArgs = []string{
	"--max-downtime=0", "--max-clock-jump=0", "--journal-size=64MiB", "--group-initial-rebalance-delay=0s",
}

// openOld starts a server on an archive. Package chronostest cannot, because it keeps no data.
func openOld(t *testing.T, file string) *side {
	t.Helper()
	c, flags := config.Default(), pflag.NewFlagSet("serve", pflag.ContinueOnError)
	c.Register(flags)
	c.DataDir, c.KafkaAddr, c.HTTPAddr = archivetest.Unpack(t, file), "127.0.0.1:0", "127.0.0.1:0"
	if err := flags.Parse(oldArgs); err != nil {
		t.Fatal(err)
	}
	s, err := server.Start(t.Context(), server.Options{Config: c})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	if !s.AwaitCoordinators(t.Context()) {
		t.Fatal("the coordinators did not start")
	}
	return sideAt(t, s.KafkaAddr().String())
}

// TestWriteOldPositions writes an archive for TestOldPositions. A position names its source's cluster
// and topic, so one server has both topics of the route. The relay has used --resume once.
func TestWriteOldPositions(t *testing.T) {
	if *oldCommit == "" {
		t.Skip("it is run for each format that is to be kept, with CHRONOS_BIN and -oldrelay.commit")
	}
	node := harness.Start(t, harness.Options{Args: oldArgs})
	s := sideAt(t, node.Addr())
	s.create("in", 2, "retention.ms", "-1")
	s.create("out", 1, "retention.ms", "-1")
	binary, err := harness.Binary()
	s.must(nil, err)
	copyUntil := func(want string, flags ...string) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		args := append([]string{"relay", "--from", s.addr, "--to", s.addr, route.String()}, flags...)
		cmd := exec.CommandContext(ctx, binary, args...)
		cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
		s.must(nil, cmd.Start())
		s.expect("out", want)
		cancel()
		_ = cmd.Wait() // It reports the cancellation.
	}
	s.produce(record(0, "a"), record(1, "b"))
	copyUntil("a b")
	s.produce(record(0, "lost"), record(0, "c", "name", "value"))
	s.deleteBefore("in", 2)
	copyUntil("a b c", "--resume", positions[strings.LastIndex(positions, ".")+1:]+"-1")
	s.produce(record(1, "d"))
	node.Stop()
	archivetest.Pack(t, "testdata/positions-"+*oldCommit+".tar.zst", node.DataDir())
}

// TestOldPositions continues the routes of released relays, without a gap and without a repetition.
func TestOldPositions(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/positions-*.tar.zst")
	if err != nil || len(files) == 0 {
		t.Fatal("there is no old position: ", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			s := openOld(t, file)
			stored := s.read(positions)
			last := stored[len(stored)-1]
			if want := fmt.Sprintf(`{"format":%d,`, oldFormats[file]); !strings.HasPrefix(string(last.Value), want) {
				t.Fatalf("the position is %s, and oldFormats lists %s", last.Value, want)
			}
			s.expect("out", "a b c")
			s.produce(record(0, "e"))
			r := start(s, s, relay.Options{})
			r.await(isWell)
			s.expect("out", "a b c d e")
			r.stop()
			s.produce(record(1, "e2"))
			r = startBeside(s, s, relay.Options{})
			s.expect("back", "a b c d e e2")
			r.stop()

			// The position has kept the count of resumptions, so the old code stays used.
			s.produce(record(0, "lost too"), record(0, "f"))
			s.deleteBefore("in", 5)
			start(s, s, relay.Options{}).await(`removed the offsets 4 to 4.*--resume \w+-2`)
		})
	}
}
