package faults

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

// worker is a program that uses one client library and runs until it is killed. Its name is also
// its topic, group ID and transactional ID. It produces increasing numbers to the topic and
// consumes them in the group. It also writes numbers to the topic NAME-txn, one per transaction.
//
// It prints a line for each success: "acked N", "read N", "committed N" or "aborted N". A line that
// starts with "failed" has an error that the library passed to the application.
type worker struct {
	name   string
	launch harness.Launch
	// mayRepeat is set if the library can write duplicates. lacksTransactions is set if it does not
	// support transactions.
	mayRepeat, lacksTransactions bool
	*harness.Process
}

// kcatWorker is a shell script that takes the broker addresses and the worker's name. kcat has no
// option to abort a transaction.
const kcatWorker = `
k="kcat -q -E -b $1 -X reconnect.backoff.max.ms=500"
$k -u -X auto.offset.reset=earliest -X auto.commit.interval.ms=500 -f 'read %s\n' -G $2 $2 &
n=0
while sleep 0.2; do
	echo $n | $k -P -t $2 -X enable.idempotence=true && echo acked $n || echo failed: $n
	echo $n | $k -P -t $2-txn -X transactional.id=$2 && echo committed $n || echo failed: transaction $n
	n=$((n + 1))
done`

// reported returns the numbers that the worker has printed, by the first word of the line.
func (k *worker) reported() map[string][]int {
	reported := map[string][]int{}
	for line := range strings.Lines(k.Logs()) {
		word, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		if n, err := strconv.Atoi(rest); err == nil {
			reported[word] = append(reported[word], n)
		}
	}
	return reported
}

const errorLinesMax = 4

// errorLines returns the worker's last output lines that do not report a success.
func (k *worker) errorLines() []string {
	lines := slices.DeleteFunc(slices.Collect(strings.Lines(k.Logs())), func(line string) bool {
		word, _, _ := strings.Cut(line, " ")
		// Lines that start with % are librdkafka's connection logs.
		return slices.Contains([]string{"acked", "read", "committed", "aborted"}, word) || line[0] == '%'
	})
	return lines[max(0, len(lines)-errorLinesMax):]
}

// awaitWorkers waits until each worker has made progress in every operation, and has read all
// records acknowledged before the call.
func (w *world) awaitWorkers(workers []*worker) {
	w.Helper()
	const more = 2 // The first operation may have completed before this call.
	before := map[*worker]map[string][]int{}
	for _, k := range workers {
		before[k] = k.reported()
	}
	for _, k := range workers {
		w.Await(func() error {
			select {
			case <-k.Exited():
				w.Fatalf("V: %s has ended: %q", k.name, k.errorLines())
			default:
			}
			now := k.reported()
			for _, word := range []string{"acked", "read", "committed"} {
				if len(now[word]) < len(before[k][word])+more && (word != "committed" || !k.lacksTransactions) {
					return fmt.Errorf("V: %s prints no new '%s' lines: %q", k.name, word, k.errorLines())
				}
			}
			return workload.OracleError("G: "+k.name, history.Lost(numbered(before[k]["acked"]), readsNumbered(now["read"])))
		})
	}
}

// killUnderWorkers kills brokers until it has hit the metadata leader, each worker's coordinators,
// and the leader of each worker's partition 0.
func (w *world) killUnderWorkers(workers []*worker) {
	roles := map[string]func() int32{"the metadata": w.Controller}
	for _, k := range workers {
		roles["partition 0 of "+k.name] = func() int32 { return w.Leader(k.name, 0) }
		roles["the group "+k.name] = func() int32 { return w.Coordinator(harness.GroupCoordinator, k.name) }
		if !k.lacksTransactions {
			roles["the transactions of "+k.name] = func() int32 { return w.Coordinator(harness.TxnCoordinator, k.name) }
		}
	}
	for len(roles) > 0 {
		held, node := map[int32][]string{}, int32(0)
		for _, role := range slices.Sorted(maps.Keys(roles)) {
			holder := roles[role]()
			held[holder] = append(held[holder], role)
			if len(held[holder]) > len(held[node]) {
				node = holder
			}
		}
		w.LogStep("broker %d is killed, with %s", node, strings.Join(held[node], ", "))
		w.Broker(node).Kill()
		maps.DeleteFunc(roles, func(role string, _ func() int32) bool { return slices.Contains(held[node], role) })
		w.awaitWorkers(workers)
		w.Broker(node).Up()
		w.AwaitHealthy()
	}
}

// verifyWorker kills a worker and compares its topics with its output.
func (w *world) verifyWorker(k *worker) {
	w.Helper()
	w.Await(func() error {
		reported, err := w.Admin.FetchOffsets(w.Ctx, k.name)
		if err != nil || len(reported[k.name]) == 0 {
			return errors.Join(fmt.Errorf("G: %s has committed nothing", k.name), err)
		}
		return nil
	})
	k.Kill()
	reported := k.reported()
	if !k.lacksTransactions { // Abort any transaction that the worker left open.
		w.initProducer(func() int32 { return w.Coordinator(harness.TxnCoordinator, k.name) }, &k.name)
	}
	plain, committed := w.awaitNumbers(k.name, reported["acked"]), w.awaitNumbers(k.name+"-txn", reported["committed"])
	if !k.mayRepeat {
		w.Check(workload.OracleError("D: "+k.name, history.Duplicate(plain)))
	}
	w.Check(workload.OracleError("D: transactions of "+k.name, history.Duplicate(committed)))
	for _, r := range committed {
		if slices.Contains(reported["aborted"], r.Number) {
			w.Errorf("P: %s has aborted transaction %d, which is read", k.name, r.Number)
		}
	}
	w.Logf("%s: %d acked, %d read, %d committed, %d aborted; errors: %q", k.name, len(reported["acked"]),
		len(reported["read"]), len(reported["committed"]), len(reported["aborted"]), k.errorLines())
}

// awaitNumbers waits until a topic has all numbers in want, in any partition, and returns its
// records.
func (w *world) awaitNumbers(topic string, want []int) (reads []history.Read) {
	w.Helper()
	w.Await(func() error {
		records, err := w.ReadAll(topic)
		if err != nil {
			return err
		}
		reads = readsNumbered(w.numbersOf(records))
		return workload.OracleError("L: "+topic, history.Lost(numbered(want), reads))
	})
	return reads
}

func (w *world) numbersOf(records []*kgo.Record) (numbers []int) {
	for _, r := range records {
		n, err := strconv.Atoi(string(r.Value))
		w.Must(workload.OracleError("P", err))
		numbers = append(numbers, n)
	}
	return numbers
}

func numbered(numbers []int) (writes []history.Write) {
	for _, n := range numbers {
		writes = append(writes, history.Write{Number: n})
	}
	return writes
}

func readsNumbered(numbers []int) (reads []history.Read) {
	for _, n := range numbers {
		reads = append(reads, history.Read{Number: n})
	}
	return reads
}
