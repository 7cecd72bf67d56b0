package queues

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file measures how long ready jobs wait, and whether any worker could take them.

const (
	// unattendedAfter leaves an autoscaler the time to start the first worker.
	unattendedAfter = 5 * time.Minute
	// A probe reads probeBytes, or one larger batch. A group probes a partition at most every
	// probeEvery, and a round sends at most probesMax.
	probeBytes, probeEvery, probesMax = 16 << 10, 10 * time.Second, 256
)

var probeCall = Call[[]probe, []probed]{Name: "probe jobs for shares"}

// probe asks a leader for a group's first job at or after an offset.
type probe struct {
	Group     []byte          `json:"Group"`
	Partition share.Partition `json:"Partition"`
	From      batch.Offset    `json:"From"`
}

// probed says that there is no job before Offset. The zero value says nothing.
type probed struct {
	Offset    batch.Offset `json:"Offset"`
	IsJob     bool         `json:"IsJob"`
	Timestamp clock.UnixMs `json:"Timestamp"`
}

func (n *Node) handleProbe(ctx context.Context, _ string, q *[]probe) ([]probed, error) {
	all := make([]probed, min(len(*q), probesMax))
	for i := 0; i < len(all) && ctx.Err() == nil; i++ {
		all[i] = n.probe((*q)[i])
	}
	return all, nil
}

// probe starts no download. A remote job gets the timestamp of the first local batch.
func (n *Node) probe(q probe) (found probed) {
	p, err := n.Leading(q.Partition)
	if err != nil {
		return found
	}
	l, group := leaderLog{n: n, p: p, epoch: p.LeaderEpoch()}, string(q.Group)
	from := max(q.From, p.LocalStart())
	batches, aborted, err := l.Read(nil, from, probeBytes, n.config(group).ReadsCommitted)
	if err != nil {
		return found
	}
	runs, err := dispatch.JobRuns(batches, aborted, group)
	if err != nil {
		return found
	}
	for len(runs) > 0 && runs[0].Last < from {
		runs = runs[1:]
	}
	for b := range dispatch.Batches(batches) {
		if from > q.From {
			return probed{q.From, true, b.MaxTimestamp()}
		}
		if len(runs) > 0 && runs[0].First <= b.LastOffset() {
			return probed{max(from, runs[0].First), true, b.MaxTimestamp()}
		}
		found.Offset = b.LastOffset() + 1
	}
	return found
}

// wait follows the ready jobs of a group in one partition. The first job that has had no attempt is
// dated by its timestamp. Producers choose that, so it is clamped to what the monitor has seen.
type wait struct {
	// These fields are from the last round in which the leader responded.
	at            clock.UnixMs
	untried, end  batch.Offset
	hasWaitedOnce bool // first was in the log one round earlier

	// first is untried, or later if a probe has found only offsets without a job. It became ready at
	// since, which lies from notBefore to notAfter. since is 0 if there is no such job.
	first                      batch.Offset
	since, notBefore, notAfter clock.UnixMs
	isDated                    bool

	retry      attempt      // the first one that is due
	retrySince clock.UnixMs // 0 if there is none

	probeAt, attendedAt time.Duration
}

func (w *wait) observe(p *measurement, now clock.UnixMs) {
	w.observeRetries(p.state, now)
	if p.End < 0 {
		return
	}
	untried, isNew := p.state.FirstUntried(), w.at == 0
	if isNew || untried < w.untried || untried > w.first {
		w.first, w.notAfter, w.isDated = untried, now, false
	}
	w.hasWaitedOnce = isNew || w.first < w.end
	switch {
	case w.first >= p.End:
		w.since, w.notBefore = 0, now
	case !w.hasWaitedOnce, w.since == 0:
		w.since, w.notBefore, w.notAfter = now, w.at, now
	}
	w.at, w.untried, w.end = now, untried, p.End
}

// observeRetries counts a retry from the end of its backoff, or else from when it was first seen.
func (w *wait) observeRetries(s share.State, now clock.UnixMs) {
	due := s.Due(now, 1)
	if len(due) == 0 {
		w.retrySince = 0
		return
	}
	first := attempt{offset: due[0].First, count: due[0].Count}
	if first != w.retry || w.retrySince == 0 {
		w.retry, w.retrySince = first, min(now, s.FirstBackoffEnd())
	}
}

func (w *wait) needsProbe(now time.Duration) bool {
	return w.since != 0 && w.hasWaitedOnce && !w.isDated && now >= w.probeAt
}

func (w *wait) apply(p probed, now time.Duration) {
	w.first, w.isDated, w.probeAt = max(w.first, p.Offset), p.IsJob, now+probeEvery
	switch {
	case w.first >= w.end:
		w.since = 0
	case p.Timestamp > 0:
		w.since = max(w.notBefore, min(p.Timestamp, w.notAfter))
	default:
		w.since = w.notAfter
	}
}

func (w *wait) age(now clock.UnixMs) time.Duration {
	return now.Sub(min(now, cmp.Or(w.since, now), cmp.Or(w.retrySince, now)))
}

// waits has the wait of each partition of each group that this broker coordinates.
type waits map[waitKey]*wait

type waitKey struct {
	group     string
	partition share.Partition
}

// observeWaits takes the measurements of a round, and sends the probes that are most overdue.
func (m *monitor) observeWaits(overviews []groups.ShareOverview, measured [][]measurement) {
	now, elapsed := m.n.now(), m.n.o.Replicas.Clock().Elapsed()
	next := make(waits, len(m.waits))
	var due []waitKey
	for i, partitions := range measured {
		for j := range partitions {
			p := &partitions[j]
			key := waitKey{overviews[i].ID, p.key}
			w := m.waits[key]
			if w == nil {
				w = &wait{probeAt: elapsed, attendedAt: elapsed}
			}
			next[key] = w
			w.observe(p, now)
			if p.End >= 0 && w.needsProbe(elapsed) {
				due = append(due, key)
			}
		}
	}
	m.waits = next
	slices.SortFunc(due,
		func(a, b waitKey) int { return cmp.Compare(next[a].probeAt, next[b].probeAt) })
	requests := map[int32][]probe{}
	for _, k := range due[:min(len(due), probesMax)] {
		leader := m.n.LeaderOf(k.partition)
		requests[leader] = append(requests[leader], probe{[]byte(k.group), k.partition, next[k].first})
	}
	for _, r := range probeCall.Each(m.n, requests).WaitFor(m.tasks.Context(), monitorInterval) {
		results := make([]probed, len(requests[r.Node])) // A failed call has no response.
		copy(results, r.Response)
		for i, q := range requests[r.Node] {
			next[waitKey{string(q.Group), q.Partition}].apply(results[i], elapsed)
		}
	}
}

// Waiting describes the ready jobs of a group.
type Waiting struct {
	// Oldest has the age of the oldest one in each topic that has any.
	Oldest map[string]time.Duration
	// Unattended is how long some have had no worker. It is 0 if they may wait, as in a pause.
	Unattended time.Duration
	topic      string // of those jobs
}

// sum ends a round for one group. isExcused means that no topic needs a member.
func (all waits) sum(
	g *groups.ShareOverview, partitions []measurement, isExcused bool, now clock.UnixMs,
	elapsed time.Duration,
) (sum Waiting) {
	for i := range partitions {
		p := &partitions[i]
		w := all[waitKey{g.ID, p.key}]
		age := w.age(now)
		if age == 0 || isExcused || slices.Contains(g.Subscribed, p.Topic) {
			w.attendedAt = elapsed
		}
		if lasted := elapsed - w.attendedAt; lasted > sum.Unattended {
			sum.Unattended, sum.topic = lasted, p.Topic
		}
		if age > sum.Oldest[p.Topic] {
			if sum.Oldest == nil {
				sum.Oldest = map[string]time.Duration{}
			}
			sum.Oldest[p.Topic] = age
		}
	}
	return sum
}

func (w Waiting) text(group string) string {
	return fmt.Sprintf("%s has had no worker for topic %s for %v (oldest ready job: %v)",
		groupText(group), w.topic, w.Unattended.Truncate(time.Second),
		w.Oldest[w.topic].Truncate(time.Second))
}
