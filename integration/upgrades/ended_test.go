package upgrades

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// declare returns the command's output. The ID is also the value of the runs.
func (d site) declare(id, rule string) string {
	d.Helper()
	return d.Do(fmt.Sprintf("schedule put --topic payments --id %s --value %[1]s %s", id, rule))
}

// wantPayments waits for a number of runs, and requires that there are no others.
func (d site) wantPayments(n int) {
	d.Helper()
	d.Do(fmt.Sprint("consume payments -n ", n))
	if got := d.ask(`consume payments --until end -f run:%s\n`); strings.Count(fmt.Sprint(got), "run:") != n {
		d.T.Fatalf("the runs are %q, want %d", got, n)
	}
}

func (d site) wantEnded(id, rule string, want bool) {
	d.Helper()
	if out := d.declare(id, rule); strings.Contains(out, partition.OverWarning) != want {
		d.T.Fatalf("a declaration of %s prints %q; want it ended: %t", id, out, want)
	}
}

func TestEndedSeriesSurviveARollingUpgrade(t *testing.T) {
	harness.Parallel(t)
	const slow, fast = "--every 1000h --count 2", "--every 100ms --count 2"
	c := harness.PrepareCluster(t, make([]string, 3))
	d := startReleased(t, commit070, c)
	current, released := d.current, d.released
	restart := func(s *harness.Server, binary string) {
		s.Stop()
		d.on(s).startAs(binary)
		c.AwaitInSync()
		d.Do("cluster wait")
	}
	d.Do("topic create payments --partitions 3")
	d.declare("plan", slow)
	runs := 0
	// A new series runs its count in each partition, whichever versions lead them.
	runInEach := func() {
		for index := range 3 {
			d.declare(fmt.Sprint("new-", runs), fmt.Sprint(fast, " --partition ", index))
			runs += 2
		}
		d.wantPayments(runs)
	}
	for _, s := range c.Brokers {
		restart(s, current)
		d.declare("plan", slow)
		runInEach()
	}

	d.declare("plan", fast)
	runs += 2
	d.wantPayments(runs)
	for _, s := range c.Brokers {
		restart(s, current)
		d.wantEnded("plan", fast, true)
	}

	// A broker of 0.7.0 replays the memory and its renewals, and the cluster goes on.
	restart(c.Broker(2), released)
	runInEach()
	restart(c.Broker(2), current)
	d.declare("last", fast)
	runs += 2
	d.wantPayments(runs)
	d.Do("cluster upgrade")
	for _, s := range c.Brokers {
		restart(s, current)
		d.wantEnded("last", fast, true)
	}
	d.wantPayments(runs)
}

// Version 0.5.0 has left the memory of an ended series in the logs when it cancelled the ID.
func TestARebuildKeepsACancellationOfVersion050(t *testing.T) {
	harness.Parallel(t)
	const rule = "--every 100ms --count 2 --partition 0"
	d := startReleased(t, commit060, harness.PrepareSingle(t))
	current := d.current
	d.Do("topic create payments --partitions 2")
	d.declare("plan", rule)
	d.wantPayments(2)
	d.wantEnded("plan", rule, true)
	d.Server.Stop()

	d.startAs(harness.BuildReleased(t, commit050))
	cl, err := kgo.NewClient(kgo.SeedBrokers(d.Server.Addr()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	d.Must(err)
	defer cl.Close()
	d.Must(cl.ProduceSync(t.Context(), &kgo.Record{
		Topic: "payments", Partition: 1,
		Headers: []kgo.RecordHeader{{Key: "chronos-schedule-cancel", Value: []byte("plan")}},
	}).FirstErr())
	d.declare("other", rule) // Its runs show that the partition has rebuilt its index.
	d.wantPayments(4)
	d.Server.Stop()

	d.startAs(current)
	d.declare("third", rule)
	d.wantPayments(6)
	d.Server.Stop()
	d.Must(os.WriteFile(filepath.Join(d.Server.DataDir(), "index", "REBUILD"), nil, 0o600))
	d.startAs(current)
	d.wantEnded("third", rule, true)
	d.wantEnded("plan", rule, false)
	d.wantPayments(8)
}
