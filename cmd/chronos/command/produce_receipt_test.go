package command

import (
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

func TestProduceReceipt(t *testing.T) {
	now := clock.ToMs(time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC))
	for _, test := range []struct{ in, at, want string }{
		{in: "10", want: "2026-01-01T12:00:00.010Z (in 10ms)\nnote: --in 10 has no unit, so it means milliseconds\n"},
		{in: "90m", want: "2026-01-01T13:30:00.000Z (in 1h30m)\n"},
		{at: "2026-01-15T19:00:00+01:00", want: "2026-01-15T18:00:00.000Z (in 14d6h)\n"},
		{at: "2025-12-29T12:00:00Z", want: "2025-12-29T12:00:00.000Z (3d ago)\n" +
			"warning: --at is in the past, so delivery is immediate\n"},
	} {
		var got strings.Builder
		(&produceCommand{in: test.in, at: test.at}).printDue(&got, 2, now)
		if got.String() != "scheduled: 2 records, due "+test.want {
			t.Errorf("%+v prints %q", test, got.String())
		}
	}
}
