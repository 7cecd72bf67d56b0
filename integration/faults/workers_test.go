package faults

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/history"
)

// worker is a program of one client library that runs until it is killed. Its name is that of its topic, its group
// and its transactional id. It writes rising numbers to the topic, reads them in the group, and writes others to the
// topic NAME-txn, one to a transaction. Each success is a line: acked N, read N, committed N or aborted N. A line that
// begins with "failed" has an error that the library has not hidden.
type worker struct {
	name   string
	launch harness.Launch
	// mayRepeat says that the library can write a record twice; lacksTransactions, that it has none.
	mayRepeat, lacksTransactions bool
	*harness.Process
}

// kcatWorker is a script whose arguments are the addresses and the name. kcat cannot be told to abort.
const kcatWorker = `
k="kcat -q -E -b $1 -X reconnect.backoff.max.ms=500"
$k -u -X auto.offset.reset=earliest -X auto.commit.interval.ms=500 -f 'read %s\n' -G $2 $2 &
n=0
while sleep 0.2; do
	echo $n | $k -P -t $2 -X enable.idempotence=true && echo acked $n || echo failed: $n
	echo $n | $k -P -t $2-txn -X transactional.id=$2 && echo committed $n || echo failed: transaction $n
	n=$((n + 1))
done`

// told returns the numbers that it has printed, by word.
func (k *worker) told() map[string][]int {
	told := map[string][]int{}
	for line := range strings.Lines(k.Logs()) {
		word, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		if n, err := strconv.Atoi(rest); err == nil {
			told[word] = append(told[word], n)
		}
	}
	return told
}

const complaintsMax = 4

// complaints returns the last of its other lines.
func (k *worker) complaints() []string {
	lines := slices.DeleteFunc(slices.Collect(strings.Lines(k.Logs())), func(line string) bool {
		word, _, _ := strings.Cut(line, " ")
		// With % begin librdkafka's notes on connections.
		return slices.Contains([]string{"acked", "read", "committed", "aborted"}, word) || line[0] == '%'
	})
	return lines[max(0, len(lines)-complaintsMax):]
}

// workersGoOn waits until each has done more of everything, and has read all that was acknowledged until now.
func (w *world) workersGoOn(workers []*worker) {
	w.Helper()
	const more = 2 // the first may have been done before
	before := map[*worker]map[string][]int{}
	for _, k := range workers {
		before[k] = k.told()
	}
	for _, k := range workers {
		w.await(func() error {
			select {
			case <-k.Exited():
				w.Fatalf("V: %s has ended: %q", k.name, k.complaints())
			default:
			}
			now := k.told()
			for _, word := range []string{"acked", "read", "committed"} {
				if len(now[word]) < len(before[k][word])+more && (word != "committed" || !k.lacksTransactions) {
					return fmt.Errorf("V: %s has %s no more: %q", k.name, word, k.complaints())
				}
			}
			return lettered("G: "+k.name, history.Lost(numbered(before[k]["acked"]), readsNumbered(now["read"])))
		})
	}
}

// killUnderWorkers goes on until the metadata's leader was killed, and each worker's coordinators, and the leader of a
// partition of its.
func (w *world) killUnderWorkers(workers []*worker) {
	roles := map[string]func() int32{"the metadata": w.Controller}
	for _, k := range workers {
		roles["partition 0 of "+k.name] = func() int32 { return w.Leader(k.name, 0) }
		roles["the group "+k.name] = func() int32 { return w.Coordinator(harness.OfGroup, k.name) }
		if !k.lacksTransactions {
			roles["the transactions of "+k.name] = func() int32 { return w.Coordinator(harness.OfTransaction, k.name) }
		}
	}
	for len(roles) > 0 {
		held, node := map[int32][]string{}, int32(0)
		for _, role := range slices.Sorted(maps.Keys(roles)) {
			holder := roles[role]()
			if held[holder] = append(held[holder], role); len(held[holder]) > len(held[node]) {
				node = holder
			}
		}
		w.say("broker %d is killed, with %s", node, strings.Join(held[node], ", "))
		w.Broker(node).Kill()
		maps.DeleteFunc(roles, func(role string, _ func() int32) bool { return slices.Contains(held[node], role) })
		w.workersGoOn(workers)
		w.Broker(node).Up()
		w.calm()
	}
}

// judgeWorker ends one, and holds its topics against what it has printed.
func (w *world) judgeWorker(k *worker) {
	w.Helper()
	w.await(func() error {
		told, err := w.admin.FetchOffsets(w.others.ctx, k.name)
		if err != nil || len(told[k.name]) == 0 {
			return errors.Join(fmt.Errorf("G: %s has committed nothing", k.name), err)
		}
		return nil
	})
	k.Kill()
	told := k.told()
	if !k.lacksTransactions { // what it has left open is aborted
		w.initProducer(func() int32 { return w.Coordinator(harness.OfTransaction, k.name) }, &k.name)
	}
	plain, committed := w.awaitNumbers(k.name, told["acked"]), w.awaitNumbers(k.name+"-txn", told["committed"])
	if !k.mayRepeat {
		w.check(lettered("D: "+k.name, history.Duplicate(plain)))
	}
	w.check(lettered("D: transactions of "+k.name, history.Duplicate(committed)))
	for _, r := range committed {
		if slices.Contains(told["aborted"], r.Number) {
			w.Errorf("P: %s has aborted transaction %d, which is read", k.name, r.Number)
		}
	}
	w.Logf("%s: %d acked, %d read, %d committed, %d aborted; it said: %q", k.name, len(told["acked"]),
		len(told["read"]), len(told["committed"]), len(told["aborted"]), k.complaints())
}

// awaitNumbers returns a worker's records once some numbers are among them, in whichever partition.
func (w *world) awaitNumbers(topic string, want []int) (reads []history.Read) {
	w.Helper()
	w.await(func() error {
		records, err := w.readAll(topic)
		if err != nil {
			return err
		}
		reads = readsNumbered(w.numbersOf(records))
		return lettered("L: "+topic, history.Lost(numbered(want), reads))
	})
	return reads
}

func (w *world) numbersOf(records []*kgo.Record) (numbers []int) {
	for _, r := range records {
		n, err := strconv.Atoi(string(r.Value))
		w.must(lettered("P", err))
		numbers = append(numbers, n)
	}
	return numbers
}

func numbered(numbers []int) (writes []history.Write) {
	for _, n := range numbers {
		writes = append(writes, history.Write{Key: history.Key{Number: n}})
	}
	return writes
}

func readsNumbered(numbers []int) (reads []history.Read) {
	for _, n := range numbers {
		reads = append(reads, history.Read{Key: history.Key{Number: n}})
	}
	return reads
}
