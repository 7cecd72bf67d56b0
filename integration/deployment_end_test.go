package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func TestAnEditThatEndsARecord(t *testing.T) {
	harness.Parallel(t)
	d, now := newDeployment(t, "--log-level=info"), time.Now().UTC()
	day := func(n int) string { return now.AddDate(0, 0, n).Format(time.RFC3339) }
	file := func(keys string) string { return "name: a\nqueues: [q]\nschedules: [{topic: q, " + keys + "}]" }
	end := func(keys string) {
		d.apply(0, file(keys), "--dry-run", "leaves no run")
		d.apply(0, file(keys), "", "which ends")
		d.apply(0, file(keys), "", "no changes")
	}
	weekly := "every: 168h, at: '" + day(-8) + "', id: "
	d.apply(0, file(weekly+"first, until: '"+day(2)+"'"), "", "next run: now")
	d.apply(0, file(weekly+"a"), "", "next run: now")
	d.await("schedule list", day(6)[:19])
	end(weekly + "a, until: '" + day(2) + "'")

	run := func(count int) {
		keys := fmt.Sprint("id: b, every: 1d, count: ", count)
		d.apply(0, file(keys), "", "1 changed")
		d.expect(0, "schedule now -t q --id b", "")
		d.write("chronos.yaml", file(keys+", value: other"))
	}
	run(100)
	d.await("apply -f chronos.yaml --dry-run", "runs left: 99")
	run(50)
	d.await("apply -f chronos.yaml --dry-run", "runs left: 48")
	end("id: b, every: 1d, count: 2")
	run(4) // A higher count continues it, and any count starts it again after a pruning.
	d.await("apply -f chronos.yaml --dry-run", "runs left: 1")
	d.apply(0, "name: a\nschedules: []", "--prune", "pruned")
	d.apply(0, file("id: b, every: 1d, count: 1"), "", "created")

	const warning = "leaves no run"
	put := "schedule put -t q --id c --value v --every 168h --at " + day(-8)
	d.expect(0, put, "")
	d.await("schedule list", day(6)[:19])
	if strings.Contains(d.expect(0, put+" --until "+day(7), ""), warning) {
		t.Error("an edit that leaves a run warns")
	}
	d.expect(0, put+" --until "+day(2), warning)
	d.server.Stop()
	if !strings.Contains(d.server.Logs(), warning) {
		t.Error("the log has no warning")
	}
}
