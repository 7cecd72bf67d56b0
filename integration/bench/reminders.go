package main

import (
	"context"
	"flag"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
)

// The metrics of the reminders suite that have goals.
const (
	metricReads      = "disk reads per record"
	metricReadBytes  = "bytes read per byte delivered"
	metricOtherTimer = "another topic's timers, p99"
	metricLateness   = "lateness"
	metricLateToLoad = "lateness to the load's duration"
)

// reminderOptions holds the sizes of the reminders suite.
type reminderOptions struct {
	scattered, large, dueRate int
	crons, cronPartitions     int
	bulkIDs                   int
	timeouts, timeoutsPending int
	peerTimeouts              int
	failoverCrons             int
	curveRates                intList
	lead, loadTime            time.Duration
}

func (o *reminderOptions) register(f *flag.FlagSet) {
	o.curveRates = intList{1000, 10_000, 25_000, 50_000, 100_000, 200_000}
	f.Var(&o.curveRates, "due-rates", "comma-separated records due per second in the rows under load")
	f.IntVar(&o.scattered, "scattered", 1_000_000, "records in the scattered rows")
	f.IntVar(&o.large, "scattered-large", 10_000_000, "records in the large scattered row")
	f.IntVar(&o.dueRate, "scattered-rate", 10_000, "records due per second in the scattered rows")
	f.DurationVar(&o.lead, "lead", 30*time.Second,
		"time from the cold start to the first due time in the scattered rows")
	f.DurationVar(&o.loadTime, "load-time", 0,
		"time allowed for loading a scattered or nine o'clock row (default: estimate it from a sample)")
	f.IntVar(&o.crons, "crons", 1_000_000, "records in the nine o'clock rows")
	f.IntVar(&o.cronPartitions, "cron-partitions", 1000, "partitions in the wide nine o'clock row")
	f.IntVar(&o.bulkIDs, "bulk-ids", 4_000_000, "records in the rows that follow a load of IDs")
	f.IntVar(&o.timeouts, "timeouts", 500_000, "timeouts in the rows that send them at full speed")
	f.IntVar(&o.timeoutsPending, "timeouts-pending", 3_000_000,
		"pending records beside the timeouts; the restart row has a third of them")
	f.IntVar(&o.peerTimeouts, "redis-timeouts", 40_000,
		"timeouts for BullMQ, beside twice as many pending jobs")
	f.IntVar(&o.failoverCrons, "failover-crons", 300_000, "crons in the burst before a failover")
}

// shrink applies -quick.
func (o *reminderOptions) shrink() {
	o.curveRates = o.curveRates[:min(2, len(o.curveRates))]
	o.scattered, o.large = min(o.scattered, 20_000), min(o.large, 50_000)
	o.crons, o.cronPartitions = min(o.crons, 20_000), min(o.cronPartitions, 50)
	o.bulkIDs, o.lead = min(o.bulkIDs, 50_000), min(o.lead, 2*time.Second)
	o.timeouts, o.timeoutsPending = min(o.timeouts, 10_000), min(o.timeoutsPending, 30_000)
	o.failoverCrons, o.peerTimeouts = min(o.failoverCrons, 10_000), min(o.peerTimeouts, 5000)
}

func (o *reminderOptions) isValid() bool {
	return min(o.scattered, o.large, o.dueRate, o.crons, o.cronPartitions, o.bulkIDs) > 0 &&
		min(o.timeouts, o.timeoutsPending, o.peerTimeouts) >= timeoutRound && o.failoverCrons > 0 &&
		o.lead > 0 && o.loadTime >= 0
}

func (b *bench) scatteredRows() []row {
	const inMemory = "scattered on tmpfs"
	const largeDuePercent = 12 // two minutes at the default size and rate
	o := b.reminders
	scattered := func(name string, records, soon int, goals ...goal) row {
		goals = append(goals, relative(metricP50, 1, otherName), relative(metricP99, 1, otherName))
		return row{
			name: name, run: bind(b.runScattered, scatteredCase{records, max(1, soon)}), goals: goals,
			fresh: true, once: true,
			extraTime: o.lead + o.loadTime + leadFor(soon, o.dueRate) +
				4*time.Duration(records)*timeoutPerPending,
		}
	}
	punctual := goal{
		metric: metricP99, value: 3, server: chronosName, row: suiteReminders + inMemory, floor: 0.01,
	}
	soon := o.scattered / load.ScatterOneIn
	tmpfs := scattered(inMemory, o.scattered, soon)
	tmpfs.tmpfs = true
	onVolume := scattered("scattered on the volume", o.scattered, soon, punctual)
	onVolume.volumeBytes = volumeSpareBytes + scatteredCopies*int64(o.scattered)*load.ScatterBytes
	return []row{
		tmpfs, scattered("scattered on the local disk", o.scattered, soon), onVolume,
		scattered("scattered, large", o.large, o.large*largeDuePercent/100, punctual,
			absolute(metricReads, 0.1), absolute(metricReadBytes, 3)),
	}
}

// idRows compares records with each kind of ID with plain records, which run just before them.
func (b *bench) idRows() (rows []row) {
	const manyPartitions = 96
	widths := []int{clusterPartitions, manyPartitions}
	kinds := []idKind{withoutIDs, withScheduleIDs, withMessageIDs}
	add := func(name string, brokers int, run func(context.Context, *target, idCase) error) {
		for _, partitions := range widths {
			prefix := fmt.Sprintf("%s, %s, ", name, partitionCount(partitions))
			for _, kind := range kinds {
				rows = append(rows, row{
					name: prefix + string(kind), run: bind(run, idCase{kind, partitions}), fresh: true,
					brokers: brokers,
				})
			}
		}
	}
	add("one at a time, three brokers", clusterSize, b.runCallers)
	add("bulk, one node", 0, b.runBulk)
	add("bulk, three brokers", clusterSize, b.runBulk)
	extra := time.Duration(b.reminders.bulkIDs) * timeoutPerPending
	return append(rows, row{
		name: "after a load of IDs, a delay of 50 ms", run: b.runDelayAfterLoad,
		fresh: true, once: true, extraTime: extra,
		goals: []goal{absolute(metricLateness, 0.7), absolute(metricLateToLoad, 0.05)},
	}, row{
		name: "after a load of IDs, SIGKILL", run: b.runKillAfterLoad,
		fresh: true, once: true, extraTime: extra,
		goals: []goal{relative(metricDelivered, 0.5, otherName)},
	})
}

func (b *bench) nineOClockRows() []row {
	const prefix, partitions = "nine o'clock, ", 12
	o := b.reminders
	nine := func(name string, c nineCase, goals ...goal) row {
		return row{
			name: prefix + name, run: bind(b.runNineOClock, c), goals: goals,
			fresh: true, once: true,
			extraTime: o.loadTime + time.Duration(o.crons)*timeoutPerPending,
		}
	}
	memory, fair := absolute(metricPeak, 500e6), absolute(metricOtherTimer, 0.05)
	cheaper := relative(metricCPU, 0.8, otherName)
	return []row{
		nine("plain delays", nineCase{partitions, false}),
		nine("crons", nineCase{partitions, true}, memory, fair, cheaper),
		nine("wide, crons in "+partitionCount(o.cronPartitions), nineCase{o.cronPartitions, true},
			memory, fair, cheaper),
	}
}
