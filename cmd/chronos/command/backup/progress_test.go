package backup

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/backup"
)

func TestProgressWithoutATerminal(t *testing.T) {
	var lines strings.Builder
	cmd, c := new(cobra.Command), clock.NewManual(time.Unix(1e9, 0))
	cmd.SetErr(&lines)
	m := newMeter(cmd, c, "copied")
	for second := range int64(25) {
		m.show(backup.Progress{Done: second << 20, Total: 100 << 20})
		c.Advance(time.Second)
	}
	m.wait(errors.New("no\n\x1bleader"))
	m.end()
	c.Advance(time.Hour)
	m.show(backup.Progress{Done: 1, Total: 2}) // New work is quiet at first.
	const want = "copied 5.0 MiB of 100 MiB, 1.0 MiB/s, 1m36s left\n" +
		"copied 15 MiB of 100 MiB, 1.0 MiB/s, 1m26s left\nwaiting: no leader\n"
	if lines.String() != want {
		t.Errorf("got\n%swant\n%s", &lines, want)
	}
}
