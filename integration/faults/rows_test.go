package faults

import (
	"flag"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/workload"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

var (
	all     = flag.Bool("faults.all", false, "run all rows, not only the quick ones, in network namespaces")
	rounds  = flag.Int("faults.rounds", 3, "how often a row repeats its kill or restart")
	hold    = flag.Duration("faults.hold", 3*time.Second, "how long a broker stays frozen or cut off, at least")
	timers  = flag.Int("faults.timers", 60_000, "how many records are due at one instant in row 35")
	timeout = flag.Duration("faults.patience", 30*time.Second,
		"timeout for recovery, progress and deliveries, with -faults.all or -faults.clients")

	onLoopback = flag.Bool("faults.loopback", false, "only rows that cut links get namespaces; the others need no root")
)

// rows are the fault scenarios. A number in a name only serves to select it with -run. Each starts
// with the workload running, and must leave all brokers up.
var rows = []struct {
	name    string
	fault   func(*world)
	wired   wiring
	isQuick bool
}{
	{name: "01 kill any broker", fault: killAny, isQuick: true},
	{name: "02 kill all at once", fault: killAll, isQuick: true},
	{name: "05 torn tail", fault: tearTail},
	{name: "06 zeroed block", fault: zeroBlock},
	{name: "07 flipped bit at the next leader", fault: flipThenLead},
	{name: "08 flipped bits in other files", fault: flipInOtherFiles},
	{name: "09 flipped bit and a kill", fault: flipAndKill},
	{name: "19 frozen leader", fault: freezeLeader},
	{name: "20 leader of the metadata killed and frozen", fault: loseController},
	{name: "21 leader cut off", fault: cutOffLeader, wired: namespaces},
	{name: "22 links dead one way", fault: muteOneWay, wired: namespaces},
	{name: "23 bridge with TLS", fault: bridge, wired: namespacesWithTLS},
	{name: "25 rolling restart", fault: restartInTurn},
	{name: "27 wiped disk", fault: wipeDisk},
	{name: "30 topic made again during a cut", fault: recreateTopic, wired: namespaces},
	{name: "31 repeated and late batches", fault: repeatBatches},
	{name: "32 late requests of a transaction", fault: repeatTransaction},
	{name: "33 coordinators killed", fault: loseCoordinators},
	{name: "34 consumers killed and frozen", fault: loseConsumers},
	{name: "35 kill in a burst of deliveries", fault: killInBurst},
	{name: "37 kill while a snapshot comes", fault: killInSnapshot},
}

func TestMain(m *testing.M) {
	if addrs := os.Getenv(consumerEnv); addrs != "" {
		consume(strings.Split(addrs, ","), os.Args[1])
	}
	flag.Parse()
	if !isMeasuring() {
		*timeout = max(*timeout, testenv.Patience)
	}
	harness.Main(m)
}

// isMeasuring reports whether the run needs the machine to itself. It then prints latencies, and limits the time of
// each recovery.
func isMeasuring() bool { return *all || *withClients }

func parallelUnlessMeasuring(t *testing.T) {
	if !isMeasuring() {
		harness.Parallel(t)
	}
}

func TestRows(t *testing.T) {
	parallelUnlessMeasuring(t)
	for _, row := range rows {
		if !row.isQuick && !*all {
			continue
		}
		wired := row.wired
		if wired == loopback && *all && !*onLoopback {
			wired = namespaces
		}
		t.Run(row.name, func(t *testing.T) {
			parallelUnlessMeasuring(t)
			newWorld(t, wired).runScenario(row.fault)
		})
	}
}

// TestCopierAbortsOpenTransaction starts the workload from a state that a kill sometimes leaves: an
// open transaction with offsets and no client.
func TestCopierAbortsOpenTransaction(t *testing.T) {
	parallelUnlessMeasuring(t)
	w := newWorld(t, loopback)
	former := w.initProducer(func() int32 { return w.Coordinator(harness.TxnCoordinator, workload.Copier) },
		new(workload.Copier))
	_, err := w.sendWithRetries(func() int32 {
		return w.Coordinator(harness.GroupCoordinator, workload.Copier)
	}, &kmsg.TxnOffsetCommitRequest{
		Version: 5, TransactionalID: workload.Copier, Group: workload.Copier, Generation: -1,
		ProducerID: former.ProducerID, ProducerEpoch: former.ProducerEpoch,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{
			{Topic: workload.Events, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{LeaderEpoch: -1}}},
		},
	})
	w.Must(err)
	defer w.End()
	w.StartLoad()
	w.AwaitProgress()
}

// runScenario starts the workload, injects a fault and verifies the result.
func (w *world) runScenario(fault func(*world)) {
	defer w.End()
	w.StartLoad()
	w.AwaitProgress()
	w.Tracker.ResetLatencies()
	fault(w)
	w.Verify()
}
