package main

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"
)

// The suites. A row's name starts with its suite, so -only can select a whole suite.
const (
	suitePeers   = "peers/"   // one node, compared with Kafka
	suiteNode    = "node/"    // the remaining workloads on one node
	suiteCluster = "cluster/" // three brokers
	suiteOperate = "operate/" // moves, drain and balance in a cluster
	suiteBackup  = "backup/"  // backup and restore, on one node and on three brokers
	suiteSecure  = "secure/"  // one node with TLS, SCRAM and ACLs
	suiteJobs    = "jobs/"    // one node as a job queue, compared with BullMQ and asynq
	suiteConsole = "console/" // the requests of the web console
	suiteRelay   = "relay/"   // chronos relay between one node and Kafka

	suiteReminders = "reminders/" // scheduled records and IDs as applications use them
	suiteStalls    = "stalls/"    // the log on the emulated volume
	suiteSustained = "sustained/" // producers at full speed, compared with Kafka
	suiteStorage   = "storage/"   // backlogs, checkpoints, disk space and starts
	suiteTier      = "tier/"      // tiered storage, with a slow store
	suiteWorkflows = "workflows/" // runs, compared with BullMQ, DBOS and Temporal
)

// clusterPartitions makes each of three brokers the leader of two partitions.
const clusterPartitions = 6

// workload puts a load on a running server once, checks the outcome, and records metrics.
type workload func(ctx context.Context, t *target) error

// bind turns a function with a parameter into a workload.
func bind[T any](run func(context.Context, *target, T) error, arg T) workload {
	return func(ctx context.Context, t *target) error { return run(ctx, t, arg) }
}

// row is a workload together with the servers that run it and the goals for its metrics.
type row struct {
	suite, name string
	run         workload
	with        []string // the servers to compare chronos with
	goals       []goal

	fresh     bool          // every run gets a new server; otherwise consecutive rows share one
	once      bool          // the row is slow, and runs only once unless -runs is given
	tmpfs     bool          // the data directories are in memory; requires fresh
	args      []string      // extra flags for chronos; requires fresh
	brokers   int           // the size of the cluster, if it is not the suite's; requires fresh
	extraTime time.Duration // added to the timeout of a run
	// diskValueBytes, if set, makes each round measure the bare disk, in values of this size.
	diskValueBytes int
	// volumeBytes, if set, puts the data on an emulated volume of this size; requires fresh.
	volumeBytes int64
}

// Common values of row.with.
var (
	withDrop     = []string{dropName}
	withKafka    = []string{kafkaName, kafkaSyncName}
	withDefaults = []string{kafkaName} // for workloads in which syncs play no part
)

// rows returns all rows in the order in which they run.
func (b *bench) rows() (all []row) {
	add := func(suite string, rows ...[]row) {
		for _, r := range slices.Concat(rows...) {
			r.suite, r.name = suite, suite+r.name
			all = append(all, r)
		}
	}
	add(suiteSustained, b.sustainedRows())
	add(suiteStorage, b.storageRows())
	add(suitePeers, b.peerLiveRows(), b.peerLogRows(), b.peerScheduleRows())
	add(suiteNode, b.produceRows(), b.resourceRows(), b.groupRows(), b.scheduleRows())
	add(suiteReminders, b.curveRows(), b.scatteredRows(), b.idRows(), b.nineOClockRows(),
		b.runningRows(), b.mixRows(), b.scalingRows())
	add(suiteStalls, b.stallRows())
	add(suiteCluster, b.clusterLoadRows(), b.clusterFaultRows())
	add(suiteOperate, b.operateRows())
	add(suiteBackup, b.backupRows())
	add(suiteTier, b.tierProduceRows(), b.tierRows())
	add(suiteSecure, b.secureRows())
	add(suiteJobs, b.jobRows(), b.namedJobRows(), b.scrapeRows())
	add(suiteWorkflows, b.workflowRows())
	add(suiteConsole, b.consoleRows())
	add(suiteRelay, b.relayRows())
	return all
}

func (b *bench) produceRow(c produceCase, with []string, goals ...goal) row {
	r := row{name: "produce " + c.String(), run: bind(b.runProduce, c), with: with, goals: goals}
	if slices.Contains(with, kafkaName) && c.size >= liveBytes { // Smaller values leave the disk idle.
		r.diskValueBytes = c.size
	}
	return r
}

func (b *bench) consumeRow(size int, with []string, goals ...goal) row {
	run := bind(b.runConsume, size)
	return row{name: "consume " + formatBytes(size), run: run, with: with, goals: goals}
}

func (b *bench) shareRow(records backlog, factor float64) row {
	c := shareCase{backlog: records, size: shareBytes, rate: 750_000}
	return row{
		name: "share group, records " + string(records), run: bind(b.runShare, c), with: withKafka,
		goals: []goal{beatsKafka(metricRate, factor), absolute(metricRate, shareRateGoal)},
	}
}

func (b *bench) peerLiveRows() []row {
	kafka := []string{kafkaName}
	return []row{
		{
			name: "together, producer and consumer", run: b.runTogether, with: kafka,
			diskValueBytes: liveBytes, goals: []goal{beatsKafka(metricRate, 2)},
		},
		{
			name: "backlog on disk, beside a producer", run: b.runColdCatchUp, with: kafka,
			goals: []goal{beatsKafka(metricRate, 1)},
		},
	}
}

func (b *bench) peerLogRows() []row {
	produce := func(size, partitions int, factor float64) row {
		with := withKafka
		if size < liveBytes { // The client can be the limit.
			with = slices.Concat(with, withDrop)
		}
		return b.produceRow(plainCase(size, partitions), with, beatsKafka(metricRate, factor))
	}
	consume := func(size int) row {
		return b.consumeRow(size, slices.Concat(withDrop, withDefaults), beatsKafka(metricRate, 1.2),
			relative(metricCPU, 0.67, kafkaName))
	}
	return []row{
		produce(1024, 1, 2), produce(1024, 8, 2),
		produce(100, 1, 1.2), produce(100, 8, 1.2), produce(100, 100, 1.2), consume(1024), consume(100),
		{
			name: "sync produce", run: b.runSync,
			with: slices.Concat(withKafka, []string{dropSyncName}),
			goals: []goal{
				relative(metricP50, 1.2, dropSyncName), relative(metricP99, 1.5, dropSyncName),
				absolute(metricP99, 0.01),
			},
		},
		{
			name: "produce to consume at 5000/s", run: bind(b.runSteady, 5000),
			with:  []string{periodicName, kafkaName, kafkaSyncName},
			goals: []goal{beatsKafka(metricP50, 10)},
		},
		// This row comes late because it leaves Kafka with a hundred internal partitions.
		b.shareRow(justWritten, 1.2),
		{
			name: "new server", run: b.runFootprint, with: withDefaults, fresh: true,
			goals: []goal{absolute(metricDisk, 50e6)},
		},
	}
}

// peerScheduleRows omits Kafka, which has no scheduled delivery.
func (b *bench) peerScheduleRows() []row {
	return []row{
		{
			name: "schedules accepted", fresh: true,
			run:   bind(b.runProduce, plainCase(scheduleBytes, 1).withHeaders("", dueAhead)),
			goals: []goal{absolute(metricRate, 400_000)},
		},
		{
			name: "lateness at 10 k/s", run: bind(b.runLateness, b.dueAt(10_000)), fresh: true,
			with:  []string{timerName},
			goals: []goal{absolute(metricP50, 0.001), absolute(metricP99, 0.005)},
		},
	}
}

// secureRows measures against Kafka with the same security, and against chronos without ACL checks.
func (b *bench) secureRows() []row {
	const aclCostMax = 0.02
	with := []string{noACLsName, kafkaName}
	goals := []goal{relative(metricRate, 1, kafkaName), relative(metricRate, 1-aclCostMax, noACLsName)}
	return []row{
		b.produceRow(plainCase(1024, 1), with, goals...), b.consumeRow(1024, with, goals...),
		{
			// ACLs are checked for each request, so small requests without a disk show their cost best.
			name: "single records on tmpfs", run: b.runSync, with: []string{noACLsName},
			fresh: true, tmpfs: true, goals: []goal{relative(metricP50, 1+aclCostMax, noACLsName)},
		},
		b.reconnectRow(),
	}
}

func (b *bench) produceRows() []row {
	wide := b.produceRow(plainCase(100, 1000), withDrop,
		rateOfRow(0.8, suitePeers+"produce "+plainCase(100, 1).String()))
	c := plainCase(scheduleBytes, 1).withHeaders("scheduled", dueAhead)
	c.codec = benchCodecs[1]
	scheduled := b.produceRow(c, withDrop, absolute(metricRate, 400_000))
	scheduled.fresh = true // Indexing continues after the run.
	return []row{wide, scheduled}
}

func (b *bench) resourceRows() []row {
	loaded := func(size int) row {
		return row{
			name: fmt.Sprintf("memory with %d producers of %s", loadedClients, formatBytes(size)),
			run:  bind(b.runManyProducers, size), fresh: true, once: true,
			goals: []goal{absolute(metricPeak, 400e6)},
		}
	}
	return []row{
		{
			name: "1000 hot partitions", run: bind(b.runHot, 1000), with: withDrop,
			goals: []goal{absolute(metricP99, 0.025)},
		},
		{
			name: "memory at rest", run: b.runAtRest, fresh: true, once: true,
			goals: []goal{absolute(metricResident, 60e6)},
		},
		loaded(100), loaded(1024),
		{
			name: "idle, 1000 parked fetches", once: true,
			run: bind(b.runIdle, idleCase{partitions: 1, consumers: 1000}),
		},
	}
}

func (b *bench) groupRows() []row {
	locked := lockedPartitions
	if b.quick {
		locked /= 10
	}
	return []row{
		{name: "transactions", run: b.runTransactions, goals: []goal{absolute(metricRate, 1000)}},
		{
			name: fmt.Sprintf("%d groups, %s offset commits", groupCount, formatCount(float64(b.commits()))),
			run:  b.runGroups, fresh: true, once: true, extraTime: groupSession,
			goals: []goal{
				absolute(metricHeartbeatCPU, 0.1), absolute(metricResident, 300e6),
				absolute(metricRate, 20_000), absolute(metricRecovery, 3),
			},
		},
		{
			name: fmt.Sprintf("rebalance of %d members", rebalanceMembers), run: b.runRebalance,
			fresh: true, once: true, goals: []goal{absolute(metricTime, 3)},
		},
		b.shareRow(readBefore, 1),
		{name: "push", run: b.runPush, goals: []goal{absolute(metricRate, pushRateGoal)}},
		{
			name: "redelivery", run: b.runRedelivery, fresh: true,
			args:  []string{"--group-share-min-record-lock-duration", redeliveryLock.String()},
			goals: []goal{inEveryRun(metricMax, 0.05)},
		},
		{
			name:  formatCount(float64(locked*locksPerPartition)) + " locked records",
			run:   bind(b.runLocked, locked),
			args:  []string{"--group-share-max-record-lock-duration", lockedFor.String()},
			fresh: true, once: true, goals: []goal{absolute(metricResident, 200e6)},
		},
	}
}

func (b *bench) scheduleRows() []row {
	rows := []row{{
		name: "burst of " + formatCount(float64(b.schedules.burst)) + " beside traffic",
		run:  b.runBurst, fresh: true, goals: []goal{
			absolute(metricRate, 300_000), absolute(metricAckP99, 0.05), absolute(metricReceiveP99, 0.05),
		},
	}}
	for _, codec := range benchCodecs {
		rows = append(rows, row{
			name: "spread, " + codec.name, run: bind(b.runSpread, codec.id), fresh: true, once: true,
			goals: []goal{rateOfRow(0.9, suiteNode+"spread, plain")}, extraTime: b.schedules.spread,
		})
	}
	for _, records := range b.schedules.pending {
		rows = append(rows, b.pendingRow(records, false), b.pendingRow(records, true))
	}
	return rows
}

// timeoutPerPending extends the timeout of a run for each pending record that it writes.
const timeoutPerPending = 50 * time.Microsecond

func (b *bench) pendingRow(records int, ids bool) row {
	r := row{
		run: bind(b.runPending, pendingCase{records, ids}), fresh: true, once: true,
		extraTime: probeMax + time.Duration(records)*timeoutPerPending,
	}
	kind, entryBytes := "plain", 24.0
	if ids {
		kind, entryBytes = "with IDs", 40+float64(b.ids.bytes)
	}
	r.name = fmt.Sprintf("pending %s, %s", kind, formatCount(float64(records)))
	r.goals = []goal{absolute(metricIndexEntry, entryBytes), absolute(metricRecovery, 3)}
	if limit, ok := map[int]float64{1e6: 100e6, 10e6: 250e6, 100e6: 512e6}[records]; ok {
		r.goals = append(r.goals, absolute(metricResident, limit))
	}
	return r
}

func (b *bench) clusterLoadRows() []row {
	s, single := b.cluster, []string{singleName}
	callers := func(partitions int) row {
		return row{
			name: fmt.Sprintf("%d callers, %s", callerCount, partitionCount(partitions)),
			run:  bind(b.runCallers, idCase{withoutIDs, partitions}), with: withKafka,
			goals: []goal{relative(metricRate, 1, kafkaName)},
		}
	}
	ahead := relative(metricRate, 1.2, kafkaName)
	near := []goal{relative(metricP50, 1.5, singleName), relative(metricP99, 3, singleName)}
	steady, name := bind(b.runSteady, trafficRate), fmt.Sprintf("%d records/s on ", trafficRate)
	return []row{
		callers(clusterPartitions), callers(96),
		b.produceRow(plainCase(100, clusterPartitions), withKafka, relative(metricRate, 1.5, kafkaName)),
		b.consumeRow(1024, withKafka, ahead), b.consumeRow(100, withKafka, ahead),
		{
			name: name + "disk", run: steady, with: withKafka,
			goals: []goal{relative(metricP50, 1, kafkaName), relative(metricP99, 1, kafkaName)},
		},
		{name: name + "tmpfs, alone", run: steady, with: single, fresh: true, tmpfs: true, goals: near},
		{
			name: name + "tmpfs, beside " + partitionCount(s.beside), run: b.runSteadyBesideIdle,
			with: single, fresh: true, tmpfs: true, goals: near,
		},
		{
			name: "busy, " + partitionCount(s.partitions), run: bind(b.runHot, s.partitions),
			with: single, fresh: true, goals: []goal{relative(metricBatchCPU, 1.5, singleName)},
		},
		{
			name: "idle, " + partitionCount(s.idle), run: bind(b.runIdle, idleCase{partitions: s.idle}),
			fresh: true, once: true, tmpfs: true, goals: []goal{absolute(metricCPU, 0.02)},
		},
	}
}

func (b *bench) clusterFaultRows() []row {
	s := b.cluster
	failover := func(name string, f brokerFault, seconds float64) row {
		return row{
			name: name + ", " + partitionCount(s.partitions), run: bind(b.runFailover, f), fresh: true,
			goals: []goal{absolute(metricAcked, seconds)},
		}
	}
	return []row{
		failover("SIGKILL of a leader", brokerFault{syscall.SIGKILL, false}, 1),
		failover("SIGKILL of the metadata leader", brokerFault{syscall.SIGKILL, true}, 1),
		failover("SIGSTOP of a leader", brokerFault{syscall.SIGSTOP, false}, 3),
		failover("SIGSTOP of the metadata leader", brokerFault{syscall.SIGSTOP, true}, 3),
		{
			name:  "leader killed, " + formatCount(float64(s.pending)) + " pending",
			run:   b.runPendingFailover,
			fresh: true, once: true, extraTime: time.Duration(s.pending) * timeoutPerPending,
			goals: []goal{
				absolute(metricDelivered, 2),
				inEveryRun(metricLost, 0), inEveryRun(metricDuplicated, 0), inEveryRun(metricEarly, 0),
			},
		},
		{
			name: "rolling restart", run: b.runRollingRestart, fresh: true,
			goals: []goal{inEveryRun(metricFailed, 0), absolute(metricPause, 0.2)},
		},
		{
			name: fmt.Sprintf("a follower catches up on %d MiB", s.missedMiB), run: b.runCatchUp,
			fresh: true, goals: []goal{absolute(metricP99Ratio, 5), absolute(metricGrowth, 64e6)},
		},
	}
}
