package main

import (
	"bufio"
	"context"
	"io"
	"testing"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

func TestConsumeReadsAddedPartitions(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir())
	s := &commandtest.Transcript{T: t, Clock: clock.Real(), Addr: r.kafka}
	if err := produceText(s, "old\n", "orders"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	printed, out := io.Pipe()
	defer printed.Close()
	cmd := commands.NewConsume(s.Clock)
	cmd.SetOut(out)
	cmd.SetArgs([]string{"orders", "--from", "-1", "-n", "3", "--bootstrap", r.kafka})
	go func() { out.CloseWithError(cmd.ExecuteContext(ctx)) }()
	lines := bufio.NewReader(printed)
	if first, err := lines.ReadString('\n'); first != "old\n" {
		t.Fatalf("the first line is %q (%v)", first, err)
	}
	if err := s.Run(commands.NewTopic(s.Clock), "alter", "orders", "--partitions", "3"); err != nil {
		t.Fatal(err)
	}
	if err := produceText(s, "one\ntwo\n", "orders", "-p", "2"); err != nil {
		t.Fatal(err)
	}
	if rest, err := io.ReadAll(lines); err != nil || string(rest) != "one\ntwo\n" {
		t.Errorf("read %q from the new partition (%v)", rest, err)
	}
}
