package command

import (
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/log/clock"
)

func TestProduceReceipt(t *testing.T) {
	now := clock.ToMs(time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC))
	for _, test := range []struct{ in, at, want string }{
		{in: "10ms", want: "2026-01-01T12:00:00.010Z (in 10ms)\n"},
		{in: "90m", want: "2026-01-01T13:30:00.000Z (in 1h30m)\n"},
		{at: "2026-01-15T19:00:00+01:00", want: "2026-01-15T18:00:00.000Z (in 14d6h)\n"},
		{at: "2025-12-29T12:00:00Z", want: "2025-12-29T12:00:00.000Z (3d ago)\n" +
			"warning: --at is in the past, so delivery is immediate\n"},
	} {
		var got strings.Builder
		(&produceCommand{in: test.in, at: test.at}).printDueAt(&got, 2, now)
		if got.String() != "scheduled: 2 records, due "+test.want {
			t.Errorf("%+v prints %q", test, got.String())
		}
	}
}

func TestProduceReceiptShowsTheJitterWindow(t *testing.T) {
	now := clock.ToMs(time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC))
	const later = "between 2026-01-01T13:00:00.000Z and 2026-01-01T13:04:59.999Z (in 1h to 1h5m)\n"
	for _, test := range []struct {
		command produceCommand
		want    string
	}{
		{produceCommand{in: "1h", jitter: "5m"}, later},
		{produceCommand{in: "1h", headers: []string{"Chronos_Schedule_Jitter=PT5M"}}, later},
		{produceCommand{jitter: "5m"}, "between now and 2026-01-01T12:04:59.999Z (within 5m)\n"},
		{produceCommand{at: "2026-01-01T11:59:00Z", jitter: "5m"}, "between now and 2026-01-01T12:03:59.999Z (within 4m)\n"},
		{produceCommand{at: "2026-01-01T11:00:00Z", jitter: "5m"}, "2026-01-01T11:00:00.000Z (1h ago)\n" +
			"warning: --at is in the past, so delivery is immediate\n"},
	} {
		var got strings.Builder
		test.command.printDueAt(&got, 2, now)
		if got.String() != "scheduled: 2 records, due "+test.want {
			t.Errorf("the receipt is %q, want %q", got.String(), test.want)
		}
	}
}

func (o *produceCommand) printDueAt(w *strings.Builder, records int64, now clock.UnixMs) {
	o.flags = NewProduce(clock.Real()).Flags()
	for name, text := range map[string]string{"in": o.in, "at": o.at, "jitter": o.jitter} {
		if text != "" {
			_ = o.flags.Set(name, text)
		}
	}
	headers, _, _ := o.recordHeaders()
	o.printDue(w, records, headers, remote.Scheduling{ServerTime: now})
}
