package jobs

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// This file lists jobs with the newest failure first. It merges the retrying jobs with the dead
// letters, and then continues with the other jobs in the default order.

// newestPrefix starts the text of a newestCursor. No other cursor has a dot.
const newestPrefix = "n."

// newestCursor is the place at which a list with the newest failure first continues.
type newestCursor struct {
	// Retry is the last retrying job that the list has passed, or nil.
	Retry *failureKey `json:"r,omitempty"`
	// Newest is the latest time among the retrying jobs that the list has passed, or 0.
	Newest clock.UnixMs `json:"n,omitempty"`
	// Ends has, for each partition of the dead-letter topic, the offset below which to continue.
	Ends []batch.Offset `json:"e,omitempty"`
	// These say which jobs cannot be sorted, and are therefore listed with the other jobs.
	SkipsRetries bool `json:"sr,omitempty"`
	SkipsLetters bool `json:"sl,omitempty"`
	// Rest is the cursor among the other jobs, once the list has reached them.
	Rest string `json:"c,omitempty"`
}

// String encodes the cursor for a client.
func (c *newestCursor) String() string {
	b, _ := json.Marshal(c) //nolint:errchkjson // All its fields can be encoded.
	return newestPrefix + base64.RawURLEncoding.EncodeToString(b)
}

// pass moves the cursor behind a retrying job.
func (c *newestCursor) pass(key failureKey) {
	c.Retry = &key
	if key.At != unknownFailure {
		c.Newest = max(c.Newest, key.At)
	}
}

// hasPassed reports whether a page had a retrying job before the list gave up their order. It is
// false for a failure without a time, which may be new: a repeat is better than a gap.
func (c *newestCursor) hasPassed(j *Job) bool {
	key := j.failureKey()
	return j.State == ledger.JobWaiting && c.Retry != nil && key.At <= c.Newest &&
		compareFailures(key, *c.Retry) <= 0
}

// parseNewestCursor returns the zero cursor for an empty text.
func parseNewestCursor(text string) (c newestCursor, _ error) {
	if text == "" {
		return c, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(text, newestPrefix))
	if err != nil || json.Unmarshal(b, &c) != nil ||
		slices.ContainsFunc(c.Ends, func(end batch.Offset) bool { return end < 0 }) {
		return c, ErrBadCursor
	}
	return c, nil
}

// isNewestFirst is false for a cursor of the default order, so that a saved link keeps working.
func (q *Query) isNewestFirst() bool {
	return q.NewestFirst && (q.Cursor == "" || strings.HasPrefix(q.Cursor, newestPrefix))
}

func (l *jobList) isFirstPage() bool { return l.q.Cursor == "" }

func (l *jobList) addNewestPage(at *newestCursor) error {
	l.page.HidesDeadLetters = hasState(l.q.States, ledger.JobDead) && l.hasLetterTopic() &&
		!l.q.Sees(acl.Read, l.DeadLetterTopic)
	isDone, err := at.Rest != "", error(nil)
	if !isDone {
		isDone, err = l.addFailures(at)
	}
	if err == nil && isDone {
		at.Ends = nil
		if !at.SkipsRetries {
			at.Retry, at.Newest = nil, 0
		}
		err = l.addOthers(at)
	}
	if !isDone || at.Rest != "" {
		l.page.Next = at.String()
	}
	l.page.IsUnordered = at.SkipsRetries || at.SkipsLetters
	return err
}

// addFailures adds retrying jobs and dead letters, and advances the cursor. It reports whether none
// is left.
func (l *jobList) addFailures(at *newestCursor) (isDone bool, _ error) {
	retries, err := l.newestRetries(at)
	if err != nil {
		return false, err
	}
	letters, err := l.newestLetters(at)
	if err != nil {
		return false, err
	}
	// Each turn adds a job or reads dead letters, so the room and scanBytesMax bound the loop.
	for canGoOn := true; canGoOn && err == nil; {
		retry, hasRetry := retries.head()
		p := letters.head()
		switch {
		case p == nil && !hasRetry:
			isDone, canGoOn = true, false
		case l.room.isFull():
			canGoOn = false
		case p == nil || hasRetry && retry.At > p.newest():
			at.pass(retry)
			if canGoOn = len(retries.jobs) > 0; canGoOn {
				l.add(&retries.jobs[0])
				retries.jobs = retries.jobs[1:]
			}
		case len(p.jobs) > 0:
			l.add(p.pop())
		default:
			canGoOn, err = p.read(l)
		}
	}
	at.Ends = letters.ends()
	if l.letters != nil {
		l.hideVoidLetters()
		l.room.ScanBytes -= l.letters.scanned
	}
	return isDone, err
}

// newestLetters starts to read each partition of the dead-letter topic backwards.
func (l *jobList) newestLetters(at *newestCursor) (all letterReaders, err error) {
	if at.SkipsLetters || !hasState(l.q.States, ledger.JobDead) || !l.hasLetterTopic() ||
		l.page.HidesDeadLetters {
		return nil, nil
	}
	l.letters, err = l.n.openDeadLetters(l.ctx, l.group, l.q.Sees)
	// A later page that gave up the order would list the dead letters of the earlier ones again.
	if errors.Is(err, queues.ErrUnavailable) && l.isFirstPage() ||
		err == nil && len(l.letters.partitions) > sortedPartitionsMax {
		at.SkipsLetters = true // The unfinished jobs can still be listed.
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	all = make(letterReaders, len(l.letters.partitions))
	for i := range all {
		p := &l.letters.partitions[i]
		end := p.end
		if i < len(at.Ends) {
			end = min(end, at.Ends[i])
		} else if len(at.Ends) > 0 { // The partition is newer than the first page.
			end = 0
		}
		all[i] = newLetterReader(p, end)
		// The first record of each partition is free, so that every page gets ahead.
		if all[i].end > 0 && err == nil {
			_, err = all[i].read(l)
			l.letters.scanned = 0
		}
	}
	return all, err
}

// addOthers adds the jobs that addFailures does not list, and sets at.Rest.
func (l *jobList) addOthers(at *newestCursor) error {
	from, err := parseCursor(at.Rest)
	if err != nil {
		return err
	}
	states := l.q.States
	if len(states) == 0 {
		states = []ledger.JobState{
			ledger.JobReady, ledger.JobAcquired, ledger.JobWaiting, ledger.JobBlocked, ledger.JobDead,
		}
	}
	l.q.Cursor, at.Rest = at.Rest, ""
	l.q.States = slices.DeleteFunc(slices.Clone(states),
		func(s ledger.JobState) bool { return s == ledger.JobWaiting && !at.SkipsRetries })
	if len(l.q.States) == 0 {
		return nil
	}
	failures := l.page.Jobs
	l.page.Jobs = nil
	if at.SkipsLetters {
		err = l.addPage(from)
	} else {
		err = l.addUnfinished(from)
	}
	// A backoff may have ended since addFailures.
	others := slices.DeleteFunc(l.page.Jobs, func(j Job) bool {
		return j.DeadLetter == nil && slices.ContainsFunc(failures, func(f Job) bool {
			return f.Offset == j.Offset && f.Partition == j.Partition && f.Topic == j.Topic &&
				f.DeadLetter == nil
		})
	})
	others = slices.DeleteFunc(others, func(j Job) bool { return at.hasPassed(&j) })
	l.page.Jobs, at.Rest = slices.Concat(failures, others), l.page.Next
	return err
}

// compareFailures sorts retrying jobs with the newest failure first.
func compareFailures(a, b failureKey) int {
	return cmp.Or(cmp.Compare(b.At, a.At), strings.Compare(a.Topic, b.Topic),
		cmp.Compare(a.Partition, b.Partition), cmp.Compare(b.Offset, a.Offset))
}
