package apitest

import (
	"context"
	"slices"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// Hold simulates an unfinished restore, from which all pending records came. A skip removes the
// overdue records one by one, and each counts as a command for FailAfter. A failed skip starts that
// count again.
func (s *Schedules) Hold(r metadata.Restore) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.restore = &r
}

// IsHeld implements httpapi.Schedules.
func (s *Schedules) IsHeld() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.restore != nil
}

// UnfinishedRestore implements httpapi.Schedules.
func (s *Schedules) UnfinishedRestore(context.Context) (*metadata.Restore, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.restore, nil
}

// CountOverdue implements httpapi.Schedules. It fails if some broker is Unreachable.
func (s *Schedules) CountOverdue(
	_ context.Context, _ string, asOf clock.UnixMs,
) (overdue []pending.Overdue, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.Unreachable) > 0 {
		return nil, pending.ErrUnavailable
	}
	for _, r := range s.mu.records {
		if r.Due <= asOf {
			overdue = countIn(overdue, &r)
		}
	}
	return overdue, nil
}

// Expire sets the result of CountExpired.
func (s *Schedules) Expire(topics ...pending.Expired) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.expired = topics
}

// CountExpired implements httpapi.Schedules.
func (s *Schedules) CountExpired(context.Context, string) ([]pending.Expired, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.expired, nil
}

// FinishRestore implements httpapi.Schedules.
func (s *Schedules) FinishRestore(
	_ context.Context, o replication.FinishOptions,
) (skipped []pending.Overdue, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.records = slices.DeleteFunc(s.mu.records, func(r pending.Record) bool {
		if !o.Skip || r.Due > o.AsOf || err != nil {
			return false
		}
		if s.mu.failure != nil && s.mu.commands >= s.mu.failAt {
			s.mu.commands, err = 0, s.mu.failure
			return false
		}
		s.mu.commands++
		skipped = countIn(skipped, &r)
		return true
	})
	if err == nil {
		s.mu.restore = nil
	}
	return skipped, err
}

func countIn(topics []pending.Overdue, r *pending.Record) []pending.Overdue {
	i := slices.IndexFunc(topics, func(t pending.Overdue) bool { return t.Topic == r.Topic })
	if i < 0 {
		i, topics = len(topics), append(topics, pending.Overdue{Topic: r.Topic})
	}
	if r.Recurs() {
		topics[i].Recurring++
	} else {
		topics[i].OneOff++
	}
	return topics
}
