package schedule

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/entry"
)

func TestRecurringRecordCommands(t *testing.T) {
	s := newScheduleTranscript(t)
	s.Fill()
	s.Schedules.Add(pending.Record{
		Topic: "parcels", Position: entry.Position{Epoch: 1, Offset: 9}, Due: 1795543800000, ID: "bill",
		Cron: "0 10 * * ? *", State: pending.StatePending,
	})
	for _, line := range []string{
		"pause --topic parcels --id bill", "list --id bill", "get parcels 0 1.9.0", "resume parcels --id bill",
		"pause parcels --id=", "pause parcels --id bil", "pause orders --id reminder-7",
		"trigger orders --id reminder-7", "trigger parcels", "trigger parcels --id bill --message-id=",
		"pause parcels --id bill -o json", "resume parcels --id bill",
		"now parcels 0 1.9.0",
	} {
		_ = s.run(strings.Fields(line)...)
	}
	s.Golden("recurring.txt")
}
