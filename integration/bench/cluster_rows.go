package main

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// spreadPartitions lets each of three brokers lead two.
const spreadPartitions = 6

// The figures of a cluster that have goals.
const (
	figureP99       = "p99"
	figureBatchCPU  = "CPU a batch"
	figureIdleCPU   = "share of a core"
	figureAcked     = "until all acknowledge"
	figureDelivered = "until all deliver"
	figureLost      = "lost"
	figureTwice     = "twice"
	figureEarly     = "early"
	figureFailed    = "failed records"
	figurePause     = "longest pause"
)

// clusterRow is a heat with the goals of a cluster.
type clusterRow struct {
	heat
	bounds []clusterGoal
	tmpfs  bool // its servers have their data in memory
	failed bool
}

// clusterRows are all rows of -cluster, those with Kafka first.
func (b *bench) clusterRows() []clusterRow {
	s, ahead := b.cluster, clusterGoal{figureRate, 1, kafkaName}
	steady := func(ctx context.Context, e entrant) error { return b.steadyRun(ctx, e, trafficRate) }
	steadyName := fmt.Sprintf("%d records/s", trafficRate)
	rows := []clusterRow{
		{
			heat:   b.produceHeat(1024, spreadPartitions, 0),
			bounds: []clusterGoal{{figureRate, 2, kafkaSyncName}, ahead},
		},
		{heat: b.produceHeat(100, spreadPartitions, 0), bounds: []clusterGoal{ahead}},
		{heat: b.consumeHeat(1024, 0), bounds: []clusterGoal{ahead}},
		{heat: b.consumeHeat(100, 0), bounds: []clusterGoal{ahead}},
		{
			heat:   heat{name: steadyName + " on disk", run: steady},
			bounds: []clusterGoal{{figureP50, 1, kafkaName}, {figureP99, 1, kafkaName}},
		},
	}
	ours, both := []string{chronosName}, []string{chronosName, singleName}
	for i := range rows {
		if rows[i].field = kafkaField; !s.kafka {
			rows[i].field = ours
		}
	}
	near := []clusterGoal{{figureP50, 1.5, singleName}, {figureP99, 2, singleName}}
	return slices.Concat(rows, []clusterRow{
		{tmpfs: true, bounds: near, heat: heat{
			name: steadyName + " on tmpfs, alone", field: both, fresh: true, run: steady,
		}},
		{tmpfs: true, bounds: near, heat: heat{
			name:  fmt.Sprintf("%s on tmpfs, beside %s", steadyName, partitionCount(s.beside)),
			field: both, fresh: true, run: func(ctx context.Context, e entrant) error {
				if _, err := b.usedTopic(ctx, e.server, s.beside); err != nil {
					return err
				}
				if _, err := awaitQuiet(ctx, 4*b.length()); err != nil {
					return err
				}
				return steady(ctx, e)
			},
		}},
		{bounds: []clusterGoal{{figureBatchCPU, 1.5, singleName}}, heat: heat{
			name: "busy, " + partitionCount(s.partitions), field: both, fresh: true, run: b.busyRun,
		}},
		b.deathRow(death{"SIGKILL", syscall.SIGKILL, false}, 1),
		b.deathRow(death{"SIGKILL", syscall.SIGKILL, true}, 1),
		b.deathRow(death{"SIGSTOP", syscall.SIGSTOP, false}, 3),
		b.deathRow(death{"SIGSTOP", syscall.SIGSTOP, true}, 3),
		{bounds: []clusterGoal{
			{figureDelivered, 2, ""}, {figureLost, 0, ""}, {figureTwice, 0, ""}, {figureEarly, 0, ""},
		}, heat: heat{
			name: "leader killed, " + count(float64(s.pending)) + " pending", field: ours, fresh: true,
			once: true, run: b.pendingDeathRun,
		}},
		{bounds: []clusterGoal{{figureFailed, 0, ""}, {figurePause, 0.2, ""}}, heat: heat{
			name: "restart of each in turn", field: ours, fresh: true, run: b.rollingRun,
		}},
		{bounds: []clusterGoal{{figureP99Ratio, 5, ""}, {figureGrowth, 64e6, ""}}, heat: heat{
			name:  fmt.Sprintf("a follower catches up on %d MiB", s.missedMiB),
			field: ours, fresh: true, run: b.catchUpRun,
		}},
		{tmpfs: true, bounds: []clusterGoal{{figureIdleCPU, 0.02, ""}}, heat: heat{
			name: "idle, " + partitionCount(s.idle), field: ours, fresh: true, once: true, run: b.idleRun,
		}},
	})
}

// busiest calls a function, and returns the most CPU time that any node took meanwhile.
func busiest(t *target, do func() error) (time.Duration, error) {
	used := make([]time.Duration, len(t.nodes()))
	read := func() error {
		for i, n := range t.nodes() {
			cpu, err := harness.CPU(n.Pid())
			if err != nil {
				return err
			}
			used[i] = cpu - used[i]
		}
		return nil
	}
	for _, step := range []func() error{read, do, read} {
		if err := step(); err != nil {
			return 0, err
		}
	}
	return slices.Max(used), nil
}

// batchCount counts the batches that a client has had acknowledged.
type batchCount struct{ atomic.Int64 }

// OnProduceBatchWritten is the client's hook.
func (c *batchCount) OnProduceBatchWritten(
	kgo.BrokerMetadata, string, int32, kgo.ProduceBatchMetrics,
) {
	c.Add(1)
}

// busyRun puts the load of the hot section on a server. Each broker has to keep every batch.
func (b *bench) busyRun(ctx context.Context, e entrant) error {
	topic, err := b.usedTopic(ctx, e.server, b.cluster.partitions)
	if err != nil {
		return err
	}
	var batches batchCount
	cl, err := evenClient(e.server, topic, kgo.WithHooks(&batches))
	if err != nil {
		return err
	}
	defer cl.Close()
	flushDisk()
	if _, err := b.paced(ctx, cl, b.warmUp()); err != nil {
		return err
	}
	batches.Store(0)
	var took []time.Duration
	cpu, err := busiest(e.server, func() (err error) {
		took, err = b.paced(ctx, cl, b.length())
		return err
	})
	if err != nil {
		return err
	}
	n := float64(batches.Load())
	b.noteFigure(figure{what: figureBatchCPU, value: cpu.Seconds() / n, show: func(v float64) string {
		return fmt.Sprintf("%.1f us", v*1e6)
	}})
	// A slower server gets fewer and larger batches.
	b.noteRate("", "batches", n/b.seconds)
	b.noteTime("", figureP99, quantile(took, 0.99))
	return nil
}

// idleRun measures brokers that nobody is connected to.
func (b *bench) idleRun(ctx context.Context, e entrant) error {
	if _, err := b.usedTopic(ctx, e.server, b.cluster.idle); err != nil {
		return err
	}
	if err := wait(ctx, 2*b.settle()); err != nil {
		return err
	}
	window := max(2*b.settle(), b.length()) // CPU time comes in steps of 10 ms
	cpu, err := busiest(e.server, func() error { return wait(ctx, window) })
	if err != nil {
		return err
	}
	b.noteFigure(figure{
		what: figureIdleCPU, value: cpu.Seconds() / window.Seconds(),
		show: func(v float64) string { return fmt.Sprintf("%.1f %%", 100*v) },
	})
	return nil
}
