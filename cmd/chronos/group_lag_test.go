package main

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/log/clock"
)

func TestDescribedLagBelowTheStart(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir())
	s := &commandtest.Transcript{T: t, Clock: clock.Real(), Addr: r.kafka}
	if err := produceText(s, strings.Repeat("x\n", 100), "orders"); err != nil {
		t.Fatal(err)
	}
	admin := kadm.NewClient(groupClient(t, r.kafka))
	var committed, deleted kadm.Offsets
	committed.AddOffset("orders", 0, 40, -1)
	deleted.AddOffset("orders", 0, 70, -1)
	if err := admin.CommitAllOffsets(t.Context(), "billing", committed); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.DeleteRecords(t.Context(), deleted); err != nil {
		t.Fatal(err)
	}
	err := s.Run(commands.NewGroup(s.Clock), "describe", "billing", "-o", "json")
	if want := `"committed":40,"end":100,"lag":30`; err != nil || !strings.Contains(s.Text.String(), want) {
		t.Errorf("want %s:\n%s", want, s.Text.String())
	}
}
