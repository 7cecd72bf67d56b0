package apitest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// Shares is an in-memory httpapi.Shares. The record at offset n has the timestamp TimeZero plus n
// seconds.
type Shares struct {
	// Histories is the result of QueueHistories.
	Histories jobs.QueueHistories

	mu struct {
		sync.Mutex
		groups  map[string]*shareGroup
		failure error
		failing int
	}
}

// TimeZero is the time of offset 0, in Unix milliseconds.
const TimeZero = 1_795_539_600_000

type shareGroup struct {
	queues.Description
	deadLetters string
	next        batch.Offset
	jobs        []jobs.Job
	configs     map[string]string
}

// NewShares returns a backend without share groups.
func NewShares() *Shares {
	s := &Shares{}
	s.mu.groups = map[string]*shareGroup{}
	return s
}

// Add creates a group. deadLetters has one byte for each record in its dead-letter topic: 's' can
// be redriven, 'o' belongs to another group, and 'l' has lost its original record.
func (s *Shares) Add(group string, d queues.Description, deadLetters string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.groups[group] = &shareGroup{Description: d, deadLetters: deadLetters}
}

// Fill adds groups that cover every response field. "mailers" has members, and "idle" has dead
// letters.
func (s *Shares) Fill() {
	s.Add("mailers", queues.Description{
		State: "Stable", DeadLetterTopic: "dlq.mails",
		Members: []queues.Member{
			{
				ID: "m-1", ClientID: "\x1b[31mred", Host: "/192.0.2.7", Topics: []string{"mails"},
				Partitions: 2,
			},
		},
		Partitions: []queues.Partition{
			{
				Topic: "mails", Start: 40, End: 100, Lag: 52, Undelivered: 43,
				Acquired: 4, Ready: 3, Waiting: 2, Dead: 1,
				Totals: share.Totals{
					Accepted: 29, DeadLettered: 7, Dropped: 6, Skipped: 5,
					LastDrop: share.Drop{At: TimeZero, Offset: 5, Reason: share.DropRetention},
				},
			},
			{Topic: "mails", Index: 1, Start: 7, End: -1, Lag: -1, Undelivered: -1},
		},
	}, "")
	s.Add("idle", queues.Description{
		State: "Empty", DeadLetterTopic: "dlq.mails",
		Partitions: []queues.Partition{
			{Topic: "mails", Start: 40, End: 100, Lag: 60, Undelivered: 60},
			{Topic: "mails", Index: 1, Start: 9, End: 9},
		},
	}, "ssosslssso")
	s.addJobs("idle")
	s.Add("a/b \xff", queues.Description{State: "Empty"}, "")
}

// Fail makes the next n calls fail. A failing redrive first processes one dead letter.
func (s *Shares) Fail(n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.failing, s.mu.failure = n, err
}

func (s *Shares) failureLocked() error {
	if s.mu.failing == 0 {
		return nil
	}
	s.mu.failing--
	return s.mu.failure
}

func (s *Shares) groupLocked(id string) (*shareGroup, error) {
	if g := s.mu.groups[id]; g != nil {
		return g, s.failureLocked()
	}
	return nil, fmt.Errorf("%w: %s", share.ErrNotShareGroup, id)
}

// List implements httpapi.Shares.
func (s *Shares) List(context.Context) (all []queues.Listed, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(s.mu.groups)) {
		g := s.mu.groups[id]
		listed := queues.Listed{Group: id, State: g.State, Settings: g.Settings}
		listed.Blocked, listed.DeadLetterTopic = map[string]int64{}, g.DeadLetterTopic
		for _, p := range g.Partitions {
			listed.Blocked[p.Topic] += p.Blocked
		}
		all = append(all, listed)
	}
	return all, s.failureLocked()
}

// Describe implements httpapi.Shares.
func (s *Shares) Describe(_ context.Context, group string) (queues.Description, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g, err := s.groupLocked(group)
	if err != nil {
		return queues.Description{}, err
	}
	d := g.Description
	d.Partitions = slices.Clone(d.Partitions)
	return d, nil
}

// Reset implements httpapi.Shares, but only for partitions in which the group has state.
func (s *Shares) Reset(_ context.Context, group string, r queues.Reset) ([]queues.Move, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g, err := s.groupLocked(group)
	if err != nil {
		return nil, err
	}
	if n := len(g.Members); n > 0 {
		return nil, fmt.Errorf("%w: %s has %d members; stop them first", groups.ErrNonEmptyGroup,
			group, n)
	}
	var moves []queues.Move
	for i, p := range g.Partitions {
		if r.Topic != "" && r.Topic != p.Topic || r.Partition >= 0 && r.Partition != p.Index {
			continue
		}
		to := batch.Offset((r.Time - TimeZero) / 1000)
		if r.Offset != nil {
			to = *r.Offset
		} else if r.Time == partition.LatestTimestamp {
			to = p.End
		}
		to = max(0, min(to, p.End))
		moves = append(moves, queues.Move{Topic: p.Topic, Index: p.Index, From: p.Start, To: to})
		if !r.DryRun {
			g.Partitions[i].Start, g.Partitions[i].Lag = to, int64(p.End-to)
			g.Partitions[i].Undelivered = g.Partitions[i].Lag
		}
	}
	if len(moves) == 0 {
		return nil, fmt.Errorf("%w: %s", metadata.ErrUnknownTopic, r.Topic)
	}
	return moves, nil
}

// Redrive implements httpapi.Shares.
func (s *Shares) Redrive(
	_ context.Context, group string, options jobs.Redrive,
) (jobs.Redriven, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g, err := s.groupLocked(group)
	switch {
	case g == nil:
		return jobs.Redriven{}, err
	case g.DeadLetterTopic == "":
		return jobs.Redriven{}, fmt.Errorf("%w: the group has no dead letters", queues.ErrRefused)
	case err != nil:
		options.Limit = min(options.Limit, 1)
	}
	end := batch.Offset(len(g.deadLetters))
	if options.Until != nil {
		end = min(end, options.Until[0])
	}
	r := jobs.Redriven{Topic: g.DeadLetterTopic, Until: []batch.Offset{end}}
	counts := map[byte]*int64{'s': &r.Sent, 'o': &r.Others, 'l': &r.Lost}
	for ; g.next < end && options.Limit > 0; g.next++ {
		*counts[g.deadLetters[g.next]]++
		options.Limit--
	}
	r.Left = int64(max(end-g.next, 0))
	return r, err
}
