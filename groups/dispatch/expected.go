package dispatch

import (
	"slices"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file is needed only below feature level 5, from which on tags have the cutoffs.

// expectedCancellations has the times of the cancellations that are on their way to CancelJobs.
type expectedCancellations struct {
	lockorder.Mutex[lockorder.Leaf]
	before map[nameInTopic][]clock.UnixMs
}

// nameInTopic is the hash of a schedule ID in a topic.
type nameInTopic struct {
	topic string
	name  uint64
}

// ExpectCancellations announces a call of CancelJobs. Until done is called, a unique job that the
// cancellations spare is no duplicate of one that they select. The caller limits the IDs.
func (d *Dispatcher) ExpectCancellations(
	topic string, ids []string, before clock.UnixMs,
) (done func()) {
	x, keys := &d.expected, make([]nameInTopic, len(ids))
	for i, id := range ids {
		keys[i] = nameInTopic{topic, hashOf(nameSeed, []byte(id))}
	}
	x.Lock()
	defer x.Unlock()
	if x.before == nil {
		x.before = map[nameInTopic][]clock.UnixMs{}
	}
	for _, key := range keys {
		x.before[key] = append(x.before[key], before)
	}
	return func() {
		x.Lock()
		defer x.Unlock()
		for _, key := range keys {
			i := slices.Index(x.before[key], before)
			x.before[key] = slices.Delete(x.before[key], i, i+1)
			if len(x.before[key]) == 0 {
				delete(x.before, key)
			}
		}
		if len(x.before) == 0 {
			x.before = nil // A map keeps the memory of a burst.
		}
	}
}

func (x *expectedCancellations) in(topic string) ledger.Expectation {
	return func(name uint64, earlier, later clock.UnixMs) bool {
		x.Lock()
		defer x.Unlock()
		return slices.ContainsFunc(x.before[nameInTopic{topic, name}],
			func(before clock.UnixMs) bool { return earlier < before && before <= later })
	}
}
