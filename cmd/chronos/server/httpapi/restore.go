package httpapi

import (
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
)

// These are the choices for the overdue records.
const (
	DeliverOverdue = "deliver"
	SkipOverdue    = "skip"
)

// OverdueCounts has the numbers of restored records by kind.
type OverdueCounts struct {
	OneOff    int64 `json:"one_off"`
	Recurring int64 `json:"recurring"`
}

// Total returns the number of records of both kinds.
func (c OverdueCounts) Total() int64 { return c.OneOff + c.Recurring }

func sumOverdue(topics []pending.Overdue) (c OverdueCounts) {
	for _, t := range topics {
		c.OneOff, c.Recurring = c.OneOff+t.OneOff, c.Recurring+t.Recurring
	}
	return c
}

// TopicOverdue has the overdue records of one topic.
type TopicOverdue struct {
	Topic string `json:"topic"`
	OverdueCounts
}

// RestoreStatus is the response of GET /v1/restore. It has only Held unless a restore is
// unfinished.
type RestoreStatus struct {
	Held      bool         `json:"held"`
	Backup    string       `json:"backup,omitempty"`
	TakenAtMs timer.UnixMs `json:"taken_at_ms,omitempty"`
	// AsOfMs is the time at or before which the overdue records are due.
	AsOfMs timer.UnixMs `json:"as_of_ms,omitempty"`
	// Overdue also counts the topics that the caller may not see, because a skip affects them too.
	Overdue *OverdueCounts `json:"overdue,omitempty"`
	Topics  []TopicOverdue `json:"topics,omitzero"`
	// Expired is nil if the records could not be counted.
	Expired *Expired `json:"expired,omitempty"`
}

// FinishResponse is the response of POST /v1/restore/finish.
type FinishResponse struct {
	WasHeld bool          `json:"was_held"` // false if the request has changed nothing
	Backup  string        `json:"backup,omitempty"`
	Skipped OverdueCounts `json:"skipped"` // by this request
}

// FinishRequest is the body of POST /v1/restore/finish.
type FinishRequest struct {
	Overdue string `json:"overdue"` // DeliverOverdue or SkipOverdue
	// AsOf limits a skip to the records that are due at or before it. The default is now.
	AsOf *Timestamp `json:"as_of,omitempty"`
	// Topic selects the restore of one topic, instead of that of the whole server.
	Topic *string `json:"topic,omitempty"`
}

func (*FinishRequest) restrictions() []string { return []string{"as_of", "topic"} }

// asOfAheadMax is how far as_of may be in the future. It may come from another broker's clock.
const asOfAheadMax = time.Minute

// overdueAsOf returns the time up to which restored records are overdue. It is never after now.
func (c *call) overdueAsOf(given *timestamp) (timer.UnixMs, error) {
	now := c.Schedules.ClockState().Server
	if given == nil {
		return now, nil
	}
	asOf := timer.UnixMs(*given)
	if asOf > now.Add(asOfAheadMax) {
		return 0, invalidf("as_of is %s, which is after the server's time, %s; only records that are "+
			"already due are overdue", FormatTimestamp(asOf), FormatTimestamp(now))
	}
	return min(asOf, now), nil
}

func showRestore(c *call) (any, error) {
	text, err := c.query.text("as_of", false)
	given := timeParam(text, "as_of", &err)
	if err != nil {
		return nil, err
	}
	asOf, err := c.overdueAsOf(given)
	if err != nil {
		return nil, err
	}
	name, err := c.query.text("topic", false)
	if err != nil {
		return nil, err
	}
	restore, topic, err := c.unfinishedRestore(name)
	if restore == nil {
		return RestoreStatus{}, err
	}
	topics, err := c.Schedules.CountOverdue(c.ctx, topic, asOf)
	if err != nil {
		return nil, err
	}
	s := RestoreStatus{
		Held: true, Backup: restore.Backup, TakenAtMs: restore.TakenAt, AsOfMs: asOf,
		Overdue: new(sumOverdue(topics)), Topics: []TopicOverdue{}, Expired: c.countExpired(topic),
	}
	for _, t := range topics {
		if c.seesTopic(acl.Describe, t.Topic) {
			s.Topics = append(s.Topics, TopicOverdue{t.Topic, OverdueCounts{t.OneOff, t.Recurring}})
		}
	}
	return s, nil
}

// finishRestore ends the hold after a restore. It has no effect if deliveries are not held.
func finishRestore(c *call, r FinishRequest) (any, error) {
	switch {
	case r.Overdue != DeliverOverdue && r.Overdue != SkipOverdue:
		return nil, invalidf(`overdue is %.40q; set it to "deliver" or "skip"`, r.Overdue)
	case r.Overdue == DeliverOverdue && r.AsOf != nil:
		return nil, invalidf(`as_of limits a skip; leave it out, or set overdue to "skip"`)
	}
	asOf, err := c.overdueAsOf(r.AsOf)
	if err != nil {
		return nil, err
	}
	o := replication.FinishOptions{Skip: r.Overdue == SkipOverdue, AsOf: asOf}
	finished, err := c.endHold(o, r.Topic)
	fields := []zap.Field{
		zap.String("backup", finished.Backup), zap.String("overdue", r.Overdue),
		zap.String("as_of", FormatTimestamp(asOf)), zap.Int64("skipped", finished.Skipped.Total()),
	}
	if r.Topic != nil {
		fields = append(fields, zap.String("topic", *r.Topic))
	}
	switch {
	case err == nil && !finished.WasHeld:
		c.audit("no restore to finish")
	case err == nil:
		c.audit("restore finished", fields...)
	case finished.Skipped.Total() > 0:
		c.audit("finish of a restore interrupted", fields...)
	}
	if errors.Is(err, cluster.ErrNoMetadataQuorum) || errors.Is(err, cluster.ErrNoResponse) {
		return nil, problemf(kindUnavailable, "%v; %s", err, outcomeUnknown)
	}
	return finished, err
}

// endHold resumes deliveries. With an error, the result has the records that were skipped so far.
func (c *call) endHold(o replication.FinishOptions, name *string) (FinishResponse, error) {
	restore, topic, err := c.unfinishedRestore(name)
	if restore == nil {
		return FinishResponse{}, err
	}
	o.Topic = topic
	skipped, err := c.Schedules.FinishRestore(c.ctx, o)
	return FinishResponse{WasHeld: true, Backup: restore.Backup, Skipped: sumOverdue(skipped)}, err
}
