package dispatch

import (
	"strings"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
)

// failureBytesMax limits the memory of all failures, and failureBytes is the overhead of each.
const failureBytesMax, failureBytes = 16 << 20, 160

// failures remembers why the last attempts of jobs failed, for the job list and the dead letters.
// The reasons are diagnostics and are not stored. When the memory is full, the older half is
// forgotten.
type failures struct {
	mu            lockorder.Mutex[lockorder.Leaf]
	recent, older map[failureKey]failure
	recentBytes   int
}

// failureKey names a job. The state epoch is random, and so identifies the group and the partition.
type failureKey struct {
	stateEpoch share.Token
	offset     batch.Offset
}

type failure struct {
	attempt int16
	reason  string
}

// record remembers the reasons in acknowledgements that q has just applied. The caller holds
// group.mu.
func (f *failures) record(q *queue, acks []ledger.Ack, at ledger.Moment) {
	for _, a := range acks {
		if a.Failure == nil || a.Failure.Reason == "" {
			continue
		}
		reason := a.Failure.Reason[:min(len(a.Failure.Reason), ledger.FailureBytesMax)]
		reason = strings.Clone(strings.ToValidUTF8(reason, "\uFFFD"))
		for jobs := range q.ledger.Jobs(a.First, a.Last+1, at) {
			for offset := jobs.First; offset <= jobs.Last && jobs.State != ledger.JobAcquired; offset++ {
				if t := a.TypeOf(offset); t == ledger.Release || t == ledger.Reject {
					f.put(failureKey{q.stateEpoch, offset}, failure{jobs.Attempts, reason})
				}
			}
		}
	}
}

func (f *failures) put(key failureKey, value failure) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.recent == nil || f.recentBytes > failureBytesMax/2 {
		f.recent, f.older, f.recentBytes = map[failureKey]failure{}, f.recent, 0
	}
	f.recent[key] = value
	f.recentBytes += failureBytes + len(value.reason)
}

// reason returns why the given attempt of a job failed, or "" if that is unknown.
func (f *failures) reason(key failureKey, attempt int16) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	found, ok := f.recent[key]
	if !ok {
		found = f.older[key]
	}
	if found.attempt != attempt {
		return ""
	}
	return found.reason
}
