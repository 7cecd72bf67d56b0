package schedule

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
)

func TestReceipts(t *testing.T) {
	s := newScheduleTranscript(t)
	for _, line := range []string{
		"--in 10ms", "--in 0", "--in 90s", "--in 14d --id reminder-7", "--in 36h",
		"--at 2026-11-23T17:00:00Z", "--at 2026-11-24T18:30:00+01:00",
		"--every 1h -n 3", "--every 1d --tz Europe/Berlin --until 2027-01-01T00:00:00Z",
		"--cron @daily --tz Europe/Berlin --id report",
		"--in 1h --jitter 5m", "--at 2026-11-24T16:59:00Z --jitter 5m", "--at 2026-11-23T17:00:00Z --jitter 5m",
		"--every 1h --jitter 10m --overlap SKIP", "--cron 0_9_LW_*_*", "--cron 0_15_10_?_*_SAT",
	} {
		var flags put
		cmd := &cobra.Command{}
		flags.register(cmd.Flags())
		args := strings.Fields("-t orders -k key -H a=b --value x " + line)
		args[len(args)-1] = strings.ReplaceAll(args[len(args)-1], "_", " ")
		if err := cmd.ParseFlags(args); err != nil {
			t.Fatal(err)
		}
		m, err := flags.message(cmd)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&s.Text, "# %s\n", line)
		for _, asJSON := range []bool{false, true} {
			accepted := remote.Accepted{Topic: m.Topic, ServerTime: s.Due(0)}
			p := &output.Printer{Out: &s.Text, JSON: asJSON}
			if err := printReceipt(p, &s.Text, accepted, m.Record, nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	s.Golden("receipts.txt")
}
