package restores

import (
	"context"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// These are the choices for the overdue records.
const (
	Deliver = "deliver"
	Skip    = "skip"
)

// Replicas holds deliveries after a restore. *replication.Manager implements it and documents the
// methods.
type Replicas interface {
	IsHeld() bool
	UnfinishedRestore(ctx context.Context) (*metadata.Restore, error)
	CountOverdue(ctx context.Context, asOf clock.UnixMs) ([]pending.Overdue, error)
	FinishRestore(ctx context.Context, o replication.FinishOptions) ([]pending.Overdue, error)
}

// Counts has the numbers of restored records by kind.
type Counts struct {
	OneOff    int64 `json:"one_off"`
	Recurring int64 `json:"recurring"`
}

// Total returns the number of records of both kinds.
func (c Counts) Total() int64 { return c.OneOff + c.Recurring }

func sum(topics []pending.Overdue) (c Counts) {
	for _, t := range topics {
		c.OneOff, c.Recurring = c.OneOff+t.OneOff, c.Recurring+t.Recurring
	}
	return c
}

// TopicCounts has the overdue records of one topic.
type TopicCounts struct {
	Topic string `json:"topic"`
	Counts
}

// Status is the response of GET /v1/restore. It has only Held unless a restore is unfinished.
type Status struct {
	Held      bool         `json:"held"`
	Backup    string       `json:"backup,omitempty"`
	TakenAtMs clock.UnixMs `json:"taken_at_ms,omitempty"`
	// AsOfMs is the time at or before which the overdue records are due.
	AsOfMs clock.UnixMs `json:"as_of_ms,omitempty"`
	// Overdue also counts the topics that the caller may not see, because a skip affects them too.
	Overdue *Counts       `json:"overdue,omitempty"`
	Topics  []TopicCounts `json:"topics,omitzero"`
}

// Show counts the records that are overdue as of a time. It names only the topics that sees allows.
func Show(
	ctx context.Context, r Replicas, asOf clock.UnixMs, sees func(topic string) bool,
) (Status, error) {
	restore, err := r.UnfinishedRestore(ctx)
	if restore == nil {
		return Status{}, err
	}
	topics, err := r.CountOverdue(ctx, asOf)
	if err != nil {
		return Status{}, err
	}
	s := Status{
		Held: true, Backup: restore.Backup, TakenAtMs: restore.TakenAt, AsOfMs: asOf,
		Overdue: new(sum(topics)), Topics: []TopicCounts{},
	}
	for _, t := range topics {
		if sees(t.Topic) {
			s.Topics = append(s.Topics, TopicCounts{t.Topic, Counts{t.OneOff, t.Recurring}})
		}
	}
	return s, nil
}

// Finished is the response of POST /v1/restore/finish.
type Finished struct {
	WasHeld bool   `json:"was_held"` // false if the request has changed nothing
	Backup  string `json:"backup,omitempty"`
	Skipped Counts `json:"skipped"` // by this request
}

// Finish ends the hold. With an error, the result has the records that were skipped so far.
func Finish(ctx context.Context, r Replicas, o replication.FinishOptions) (Finished, error) {
	restore, err := r.UnfinishedRestore(ctx)
	if restore == nil {
		return Finished{}, err
	}
	skipped, err := r.FinishRestore(ctx, o)
	return Finished{WasHeld: true, Backup: restore.Backup, Skipped: sum(skipped)}, err
}
