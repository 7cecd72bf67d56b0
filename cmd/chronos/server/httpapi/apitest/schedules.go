package apitest

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// Schedules is an in-memory httpapi.Schedules. Each topic has one partition.
type Schedules struct {
	// Gaps is copied into every result that can be partial.
	pending.Gaps
	Report *topology.Report // nil for a single node
	// Histories holds the results of HistoryOf, by topic and ID.
	Histories map[[2]string]pending.History

	clock clock.Clock
	mu    struct {
		sync.Mutex
		records  []pending.Record
		topics   map[string]bool // true if the topic is paused
		commands int
		failAt   int
		failure  error
		jump     time.Duration // simulated clock jump
		restore  *metadata.Restore
		expired  []pending.Expired
	}
}

// New returns a backend with the given topics and no pending records.
func New(c clock.Clock, topics ...string) *Schedules {
	s := &Schedules{clock: c}
	s.mu.topics = map[string]bool{}
	for _, topic := range topics {
		s.mu.topics[topic] = false
	}
	return s
}

// Add adds a pending record.
func (s *Schedules) Add(r pending.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.records = append(s.mu.records, r)
}

// FailAfter lets the next n commands succeed and makes all later commands fail with err.
func (s *Schedules) FailAfter(n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.commands, s.mu.failAt, s.mu.failure = 0, n, err
}

// Jump simulates a clock jump of d.
func (s *Schedules) Jump(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.jump = d
}

// ClockState implements httpapi.Schedules.
func (s *Schedules) ClockState() replication.ClockState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return replication.ClockState{
		Now: clock.ToMs(s.clock.Now()), Server: clock.ToMs(s.clock.Now()), Offset: s.mu.jump,
		Jump: max(s.mu.jump, 0), MaxJump: time.Minute,
	}
}

// AcceptClock implements httpapi.Schedules.
func (s *Schedules) AcceptClock() (jump time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	jump, s.mu.jump = max(s.mu.jump, 0), min(s.mu.jump, 0)
	return jump
}

// Pending returns all records, sorted by topic and due time.
func (s *Schedules) Pending() []pending.Record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sortedLocked()
}

func compare(a, b pending.Record) int {
	return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Due, b.Due),
		a.Position.Compare(b.Position))
}

func (s *Schedules) sortedLocked() []pending.Record {
	all := slices.Clone(s.mu.records)
	slices.SortFunc(all, compare)
	return all
}

// checkTopicLocked returns an error if topic is not empty and does not exist.
func (s *Schedules) checkTopicLocked(topic string) error {
	if _, ok := s.mu.topics[topic]; !ok && topic != "" {
		return fmt.Errorf("%w: %s", metadata.ErrUnknownTopic, topic)
	}
	return nil
}

// ListPending implements httpapi.Schedules.
func (s *Schedules) ListPending(ctx context.Context, f pending.Filter) (pending.Page, error) {
	records, next, err := s.list(ctx, f)
	gaps := pending.Gaps{Offline: s.Offline, IsLagging: s.IsLagging}
	return pending.Page{Records: records, Next: next, Gaps: gaps}, err
}

func (s *Schedules) list(
	ctx context.Context, f pending.Filter,
) ([]pending.Record, string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := cmp.Or(ctx.Err(), s.checkTopicLocked(f.Topic)); err != nil {
		return nil, "", err
	}
	after, err := readCursor(f.Cursor)
	if err != nil {
		return nil, "", err
	}
	page := []pending.Record{}
	for _, r := range s.sortedLocked() {
		if f.Cursor != "" && compare(r, after) <= 0 || !matches(f, r) {
			continue
		}
		if len(page) == f.Limit {
			return page, writeCursor(page[len(page)-1]), nil
		}
		r.Value, r.Headers = nil, nil
		page = append(page, r)
	}
	return page, "", nil
}

// BrowsePending implements httpapi.Schedules. It sorts by due time only within a page.
func (s *Schedules) BrowsePending(ctx context.Context, f pending.Filter) (pending.Page, error) {
	records, next, err := s.list(ctx, f)
	if f.ByDue {
		slices.SortStableFunc(records, func(a, b pending.Record) int { return cmp.Compare(a.Due, b.Due) })
	}
	return pending.Page{Records: records, Next: next, Gaps: s.Gaps}, err
}

// MatchPending implements httpapi.Schedules.
func (s *Schedules) MatchPending(ctx context.Context, f pending.Filter) (pending.Matches, error) {
	records, next, err := s.list(ctx, f)
	return pending.Matches{Matched: int64(len(records)), Next: next, Gaps: s.Gaps}, err
}

// PreviewPending implements httpapi.Schedules. It counts everything in one page.
func (s *Schedules) PreviewPending(ctx context.Context, f pending.Filter) (pending.Preview, error) {
	f.Limit = math.MaxInt
	records, _, err := s.list(ctx, f)
	p := pending.Preview{Reach: new(*f.Reach), Offline: s.Offline}
	p.Reach.IsComplete, p.Reach.Partitions = true, map[int32]pending.Counted{}
	for _, r := range records {
		one, due := pending.Outlook{Matched: 1}, f.Reach.Due
		if reason := r.WhyNotDue(due, clock.ToMs(s.clock.Now())); due != 0 && reason != "" {
			one.Refused, one.Reason = 1, reason
		}
		one.MovesRuns = due != 0 && one.Refused == 0 && r.Recurs()
		p.Add(one)
		end := max(p.Reach.Partitions[r.Partition].End.Offset, r.Position.Offset+1)
		p.Reach.Partitions[r.Partition] = pending.Counted{End: entry.Position{Offset: end}}
	}
	return p, err
}

// PendingTimeline implements httpapi.Schedules. All topics share one series.
func (s *Schedules) PendingTimeline(
	ctx context.Context, topic string, allows pending.TopicFilter, r pending.TimeRange,
) (pending.Timeline, error) {
	records, _, err := s.list(ctx,
		pending.Filter{Topic: topic, Partition: -1, Allows: allows, Limit: math.MaxInt})
	t := pending.Timeline{Pending: int64(len(records)), Gaps: s.Gaps}
	series := pending.Series{Topic: topic, Counts: make([]int64, r.Buckets)}
	for _, one := range records {
		switch bucket := int64(one.Due-r.From) / r.StepMs; {
		case one.Due < r.From:
			t.Before++
		case bucket >= int64(r.Buckets):
			t.After++
		default:
			series.Counts[bucket]++
			series.Total++
		}
	}
	t.Series = append(t.Series, series)
	return t, err
}

// selects reports whether a request for one topic, or for all allowed topics, includes name.
func selects(topic string, allows pending.TopicFilter, name string) bool {
	return name == topic || topic == "" && (allows == nil || allows(name))
}

func matches(f pending.Filter, r pending.Record) bool {
	isLater := f.Reach != nil && f.Reach.IsComplete &&
		r.Position.Offset >= f.Reach.Partitions[r.Partition].End.Offset
	return selects(f.Topic, f.Allows, r.Topic) && !isLater &&
		(f.Partition < 0 || r.Partition == f.Partition) &&
		(f.Key == nil || r.Key != nil && bytes.Equal(r.Key, f.Key)) &&
		(f.ID == "" || r.ID == f.ID) &&
		strings.HasPrefix(r.ID, f.IDPrefix) && (!f.Recurring || r.Recurs()) &&
		r.Due >= f.DueFrom && (f.DueTo == 0 || r.Due < f.DueTo)
}

func writeCursor(r pending.Record) string {
	return fmt.Sprintf("%s/%d/%s", r.Topic, r.Due, r.Position)
}

func readCursor(text string) (r pending.Record, err error) {
	if text == "" {
		return r, nil
	}
	parts := strings.Split(text, "/")
	if len(parts) != 3 {
		return r, fmt.Errorf("%w: %.40q", pending.ErrBadCursor, text)
	}
	due, err := strconv.ParseInt(parts[1], 10, 64)
	if err != nil {
		return r, fmt.Errorf("%w: %.40q", pending.ErrBadCursor, text)
	}
	r.Topic, r.Due = parts[0], timer.UnixMs(due)
	r.Position, err = entry.ParsePosition([]byte(parts[2]))
	return r, err
}

// findLocked returns the index of a record, or -1 if it is not pending.
func (s *Schedules) findLocked(topic string, partition int32, p entry.Position) int {
	for i := range s.mu.records { // Copying each record is slow under the race detector.
		if r := &s.mu.records[i]; r.Position == p && r.Topic == topic && r.Partition == partition {
			return i
		}
	}
	return -1
}

// GetPending implements httpapi.Schedules.
func (s *Schedules) GetPending(
	topic string, partition int32, p entry.Position,
) (pending.Record, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkTopicLocked(topic); err != nil {
		return pending.Record{}, err
	}
	if i := s.findLocked(topic, partition, p); i >= 0 {
		return s.mu.records[i], nil
	}
	return pending.Record{}, fmt.Errorf("%w: %s-%d %s",
		pending.ErrNotPending, topic, partition, p)
}

// CountAllowedPending implements httpapi.Schedules.
func (s *Schedules) CountAllowedPending(
	ctx context.Context, topic string, allows pending.TopicFilter,
) ([]pending.Count, pending.Gaps, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := cmp.Or(ctx.Err(), s.checkTopicLocked(topic)); err != nil {
		return nil, s.Gaps, err
	}
	counts := map[string]*pending.Count{}
	for name, paused := range s.mu.topics {
		if selects(topic, allows, name) {
			counts[name] = &pending.Count{Topic: name, Paused: paused}
		}
	}
	for _, r := range s.sortedLocked() {
		if c := counts[r.Topic]; c != nil {
			if c.NextDue == 0 && !r.Paused {
				c.NextDue = r.Due
			}
			c.Pending++
		}
	}
	all := make([]pending.Count, 0, len(counts))
	for _, c := range counts {
		all = append(all, *c)
	}
	slices.SortFunc(all, func(a, b pending.Count) int {
		return strings.Compare(a.Topic, b.Topic)
	})
	return all, s.Gaps, nil
}

// PendingHistogram implements httpapi.Schedules.
func (s *Schedules) PendingHistogram(
	ctx context.Context, topic string, allows pending.TopicFilter, now timer.UnixMs,
) (pending.Histogram, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := cmp.Or(ctx.Err(), s.checkTopicLocked(topic)); err != nil {
		return pending.Histogram{}, err
	}
	h := pending.Histogram{Gaps: s.Gaps, Buckets: []pending.Bucket{
		{}, {Within: time.Second}, {Within: time.Minute}, {Within: time.Hour}, {Within: math.MaxInt64},
	}}
	for _, r := range s.mu.records {
		if !selects(topic, allows, r.Topic) {
			continue
		}
		i := slices.IndexFunc(h.Buckets, func(b pending.Bucket) bool {
			return r.Due.Sub(now) <= b.Within
		})
		h.Buckets[i].Pending++
		h.Pending++
	}
	return h, nil
}

// FindEnded implements httpapi.Schedules. No record ever ends.
func (s *Schedules) FindEnded(_ context.Context, topic, _ string) (*pending.EndedRecord, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return nil, s.checkTopicLocked(topic)
}

// CancelID implements httpapi.Schedules.
func (s *Schedules) CancelID(ctx context.Context, o pending.IDCancellation) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := cmp.Or(ctx.Err(), s.checkTopicLocked(o.Topic), s.mu.failure); err != nil || o.IsPrefix {
		return false, err
	}
	had := len(s.mu.records)
	s.mu.records = slices.DeleteFunc(s.mu.records, func(r pending.Record) bool {
		return r.Topic == o.Topic && r.ID == string(o.ID) && (!o.IsLocal || r.Partition == o.Partition)
	})
	return len(s.mu.records) < had, nil
}

// Execute implements httpapi.Schedules.
func (s *Schedules) Execute(ctx context.Context, o pending.Command) (pending.Result, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := cmp.Or(ctx.Err(), s.checkTopicLocked(o.Topic)); err != nil {
		return pending.Result{}, err
	}
	s.mu.commands++
	if s.mu.failure != nil && s.mu.commands > s.mu.failAt {
		return pending.Result{}, s.mu.failure
	}
	i := s.findLocked(o.Topic, o.Partition, o.Position)
	if i < 0 {
		return pending.Result{Reason: "no longer pending"}, nil
	}
	r, moves := &s.mu.records[i], o.Op == pending.Move || o.Op == pending.Now
	if reason := r.WhyNotDue(o.Due, clock.ToMs(s.clock.Now())); moves && reason != "" {
		return pending.Result{Reason: reason, IsRefused: true}, nil
	}
	switch o.Op {
	case pending.Move:
		r.Due = max(o.Due, clock.ToMs(s.clock.Now()))
	case pending.PauseRecord, pending.ResumeRecord:
		if !r.Recurs() {
			return pending.Result{Reason: pending.ReasonNotRecurring}, nil
		}
		r.Paused = o.Op == pending.PauseRecord
	default:
		s.mu.records = slices.Delete(s.mu.records, i, i+1)
	}
	return pending.Result{Done: true}, nil
}

// PauseTopic implements httpapi.Schedules.
func (s *Schedules) PauseTopic(_ context.Context, topic string, pause bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkTopicLocked(topic); err != nil {
		return err
	}
	s.mu.topics[topic] = pause
	return nil
}

// ClusterReport implements httpapi.Schedules.
func (s *Schedules) ClusterReport() *topology.Report { return s.Report }

// Broker implements httpapi.Schedules, as a single node does.
func (s *Schedules) Broker() *cluster.Broker { return nil }
