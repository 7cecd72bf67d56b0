package record

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Name is what a record's headers say about its schedule ID.
type Name struct {
	ID              []byte // the ID that the record has or cancels; empty if there is none
	Cancels, Recurs bool
}

// NameOf reads the schedule ID from headers, which need not be valid.
func NameOf(headers []batch.Header) (n Name) {
	for _, h := range headers {
		switch {
		case len(h.Value) == 0:
		case h.Key == batch.HeaderScheduleID, h.Key == batch.HeaderScheduleCancel:
			n.ID, n.Cancels = batch.WithoutQuotes(h.Value), h.Key == batch.HeaderScheduleCancel
		case h.Key == batch.HeaderScheduleCron, h.Key == batch.HeaderScheduleEvery:
			n.Recurs = true
		}
	}
	return n
}

// Declares reports whether the record is a recurring one with an ID.
func (n Name) Declares() bool { return n.Recurs && len(n.ID) > 0 }

// byKey is shared, because a new one seeds a random generator, which takes longer than an append.
// It touches no state for a record with a key.
var byKey = kgo.StickyKeyPartitioner(nil).ForTopic("")

// Partition hashes a record's key as Java's producer does. A record without a key follows its
// schedule ID, because uniqueness and overlap policies hold within a partition. ok is false if the
// record has neither.
func Partition(key []byte, name Name, partitions int) (index int32, ok bool) {
	if key == nil {
		if key = name.ID; len(key) == 0 {
			return 0, false
		}
	}
	return int32(byKey.Partition(&kgo.Record{Key: key}, partitions)), true
}
