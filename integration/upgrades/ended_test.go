package upgrades

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/operator"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// declare returns the command's output. The ID is also the value of the runs.
func (d downgrade) declare(id, rule string) string {
	d.Helper()
	return d.Do(fmt.Sprintf("schedule put --topic payments --id %s --value %[1]s %s", id, rule))
}

// wantPayments waits for a number of runs, and requires that there are no others.
func (d downgrade) wantPayments(n int) {
	d.Helper()
	d.Do(fmt.Sprint("consume payments -n ", n))
	if got := d.ask(`consume payments --until end -f run:%s\n`); strings.Count(fmt.Sprint(got), "run:") != n {
		d.T.Fatalf("the runs are %q, want %d", got, n)
	}
}

func (d downgrade) wantEnded(id, rule string, want bool) {
	d.Helper()
	if out := d.declare(id, rule); strings.Contains(out, partition.OverWarning) != want {
		d.T.Fatalf("a declaration of %s prints %q; want it ended: %t", id, out, want)
	}
}

func TestEndedSeriesSurviveARollingUpgrade(t *testing.T) {
	t.Parallel()
	const slow, fast = "--every 1000h --count 2", "--every 100ms --count 2"
	released, c := harness.BuildReleased(t, commit050), harness.PrepareCluster(t, make([]string, 3))
	for _, s := range c.Brokers {
		s.UseBinary(released)
	}
	current, err := harness.Binary()
	d := downgrade{operator.Cold{Busy: operator.NewBusy(t, c), Server: c.Broker(1)}, current, released}
	d.Must(err)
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

	// A broker of 0.5.0 replays the memory and its renewals, and the cluster goes on.
	restart(c.Broker(2), released)
	runInEach()
	restart(c.Broker(2), current)
	d.declare("last", fast)
	runs += 2
	d.wantPayments(runs)
	d.Do("cluster upgrade", "from 5 to 6")
	for _, s := range c.Brokers {
		restart(s, current)
		d.wantEnded("last", fast, true)
	}
	d.wantPayments(runs)
}

func TestARebuildKeepsACancellationOfVersion050(t *testing.T) {
	t.Parallel()
	const rule = "--every 100ms --count 2 --partition 0"
	released, c := harness.BuildReleased(t, commit050), harness.PrepareSingle(t)
	current, err := harness.Binary()
	d := downgrade{operator.Cold{Busy: operator.NewBusy(t, c), Server: c.Broker(1)}, current, released}
	d.Must(err)
	d.Do("topic create payments --partitions 2")
	d.declare("plan", rule)
	d.wantPayments(2)
	d.wantEnded("plan", rule, true)
	d.Server.Stop()

	d.startAs(released)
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
