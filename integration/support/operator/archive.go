package operator

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

// The workload's records are finished within a second. The topic archive has state that lasts for
// a whole test, and enough bytes to make a copy take a while.
const (
	ArchiveTopic      = "archive"
	archivePartitions = 24
	archiveRecords    = 10 * archivePartitions // of each kind
	archiveKeyBytes   = 16 << 10
)

// The kinds of record in the archive, as producers in a history.Key.
const (
	stored    = iota // has a message ID
	kept             // is pending until the end
	cancelled        // is pending until the end, and is then cancelled
	committed        // belongs to a transaction that is open during an operation
	aborted
)

// Archive is the topic ArchiveTopic, and what it must contain.
type Archive struct {
	*Operator
	producer, transactor *kgo.Client
	writes               []history.Write // what the topic must have at the end
	transactions         int
}

// NewArchive creates and fills the topic.
func (w *Operator) NewArchive() *Archive {
	w.Must(w.TryCreate(ArchiveTopic, archivePartitions))
	a := &Archive{
		Operator: w, producer: w.Client(),
		transactor: w.Client(kgo.TransactionalID(ArchiveTopic), kgo.TransactionTimeout(15*time.Minute)),
	}
	var records []*kgo.Record
	for n := range archiveRecords {
		r := a.record(stored, n, workload.HeaderMessageID, fmt.Sprint(n))
		r.Key = make([]byte, archiveKeyBytes)
		records = append(records, r)
		for _, kind := range []int{kept, cancelled} {
			records = append(records, a.record(kind, n, workload.HeaderID, fmt.Sprint(kind, "-", n),
				workload.HeaderTs, fmt.Sprint(workload.DueIn(24*time.Hour))))
		}
	}
	w.ProduceAll(a.producer, records)
	return a
}

func (a *Archive) record(kind, n int, headers ...string) *kgo.Record {
	key := history.Key{Producer: kind, Number: n}
	write := history.Write{Key: key, Partition: int32(n % archivePartitions)}
	if kind != cancelled && kind != aborted {
		a.writes = append(a.writes, write)
	}
	return workload.RecordOf(ArchiveTopic, write.Partition, write.Key, 0, headers...)
}

// InTransaction calls f while a transaction with a plain and a scheduled record in each partition
// is open. It commits and aborts in turn.
func (a *Archive) InTransaction(f func()) {
	kind := []int{committed, aborted}[a.transactions%2]
	first := a.transactions * 2 * archivePartitions
	a.transactions++
	a.Must(a.transactor.BeginTransaction())
	var records []*kgo.Record
	for n := first; n < first+archivePartitions; n++ {
		records = append(records, a.record(kind, n),
			a.record(kind, n+archivePartitions, workload.HeaderTs, fmt.Sprint(workload.DueIn(time.Second))))
	}
	a.ProduceAll(a.transactor, records)
	f()
	defer time.AfterFunc(*Timeout, a.transactor.Close).Stop()
	a.Must(a.transactor.EndTransaction(a.Ctx, kgo.TransactionEndTry(kind == committed)))
}

// VerifyArchive repeats the message IDs and cancels by schedule ID, both through other partitions.
// It then has the remaining pending records delivered, and checks the contents of the topic.
func (a *Archive) VerifyArchive() {
	var records []*kgo.Record
	for n := range archiveRecords {
		other := int32((n + 1) % archivePartitions)
		records = append(records,
			workload.RecordOf(ArchiveTopic, other, history.Key{Producer: stored, Number: n}, 0,
				workload.HeaderMessageID, fmt.Sprint(n)),
			workload.RecordOf(ArchiveTopic, other, history.Key{Producer: -1}, 0,
				workload.HeaderCancel, fmt.Sprint(cancelled, "-", n)))
	}
	a.ProduceAll(a.producer, records)
	releasedMs := workload.DueIn(0)
	a.Await(func() error {
		_, err := a.Outcome(a.Spawn(a.Nodes()[0], "schedule now --yes --topic "+ArchiveTopic))
		return err
	})
	_, reads := a.AwaitWritten(ArchiveTopic, a.writes)
	a.Check(workload.OracleError("D", history.Duplicate(reads)),
		workload.OracleError("P", history.Phantom(a.writes, reads)))
	if i := slices.IndexFunc(reads, func(r history.Read) bool {
		return r.Producer == kept && r.StampMs < releasedMs
	}); i >= 0 {
		a.Errorf("S: %+v was delivered before its release at %d", reads[i], releasedMs)
	}
}
