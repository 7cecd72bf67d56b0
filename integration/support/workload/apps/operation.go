package apps

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

// kind is the purpose of a record.
type kind string

const (
	plain        kind = "plain record"
	scheduled    kind = "scheduled record"
	message      kind = "record with a message ID"
	reminder     kind = "reminder" // It has a schedule ID, and is pending until Load.Verify.
	cancellation kind = "cancellation"
)

// reminderDelay is longer than any test.
const reminderDelay = 48 * time.Hour

// outcome is what the application has been told about an operation.
type outcome string

const (
	outstanding outcome = ""
	stored      outcome = "stored"    // acknowledged, and committed if it is in a transaction
	discarded   outcome = "discarded" // refused for good, or aborted
	uncertain   outcome = "uncertain"
)

// operation is one record that a producer has sent. Only records with one message ID share a key.
type operation struct {
	history.Write
	kind      kind
	messageID string
	ends      *operation // the reminder that this one cancels or replaces, in the same partition
	begins    *operation // the first of its transaction, if it has one

	// The producer's view of the partition's leader is no older than informed.
	informed, sent, reported time.Time

	outcome   outcome
	hasFailed bool  // its own report is an error
	offset    int64 // negative if the report has none
}

func idOf(key history.Key) string { return fmt.Sprintf("%d-%d", key.Producer, key.Number) }

func (o *operation) record(topic string) *kgo.Record {
	var headers []string
	scheduleID := idOf(o.Key)
	if o.ends != nil {
		scheduleID = idOf(o.ends.Key)
	}
	switch o.kind {
	case reminder:
		headers = []string{workload.HeaderID, scheduleID, workload.HeaderDelay, reminderDelay.String()}
	case cancellation:
		headers = []string{workload.HeaderCancel, scheduleID}
	case plain, scheduled, message:
	}
	if o.messageID != "" {
		headers = append(headers, workload.HeaderMessageID, o.messageID)
	}
	return workload.RecordOf(topic, o.Partition, o.Key, o.DueMs, headers...)
}

// String describes the operation for comparison with the brokers' logs.
func (o *operation) String() string {
	return fmt.Sprintf("%s %s to partition %d, sent at %s, %s at %s", o.kind, idOf(o.Key),
		o.Partition, timeOfDay(o.sent), o.outcome, timeOfDay(o.reported))
}

func timeOfDay(t time.Time) string { return t.Format("15:04:05.000") }

// ledger has the operations of one producer, in the order in which it sent them.
type ledger struct {
	name         string
	isIdempotent bool
	// renumbers says that the producer may give up on a record, and then send its unanswered batches
	// again in a new epoch. No broker can recognize those as retries.
	renumbers  bool
	operations []*operation
}
