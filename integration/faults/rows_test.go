package faults

import (
	"flag"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/harness"
)

var (
	all      = flag.Bool("faults.all", false, "run all rows, not only the quick ones")
	rounds   = flag.Int("faults.rounds", 3, "how often a row repeats its kill or restart")
	hold     = flag.Duration("faults.hold", 3*time.Second, "how long a broker stays frozen or cut off, at least")
	timers   = flag.Int("faults.timers", 60_000, "how many records are due at one instant in row 35")
	patience = flag.Duration("faults.patience", 30*time.Second, "how long anything may take to go on, or to arrive")
)

// rows have the numbers of the fault matrix. Each finds the load running, and leaves all brokers up.
var rows = []struct {
	name    string
	fault   func(*world)
	wired   wiring
	isQuick bool
}{
	{name: "01 kill any broker", fault: killAny, isQuick: true},
	{name: "02 kill all at once", fault: killAll, isQuick: true},
	{name: "19 frozen leader", fault: freezeLeader},
	{name: "25 rolling restart", fault: restartInTurn},
	{name: "27 wiped disk", fault: wipeDisk, isQuick: true},
}

func TestMain(m *testing.M) { harness.Main(m) }

// TestRows runs one row after the other: their figures are times.
func TestRows(t *testing.T) {
	for _, row := range rows {
		if !row.isQuick && !*all {
			continue
		}
		t.Run(row.name, func(t *testing.T) {
			w := newWorld(t, row.wired)
			defer w.end()
			w.startLoad()
			w.goesOn()
			w.book.forgetWaits()
			row.fault(w)
			w.judge()
		})
	}
}
