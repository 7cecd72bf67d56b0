package share

import (
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/flow"
)

// silenceSlack is added to the lock duration before the acquired records of a silent partition stop
// counting. It is several times the interval at which a leader checks its fencing token.
const silenceSlack = 30 * time.Second

// advise checks a leader's report against the group's limits. It runs after the exchange's changes
// have been applied, so that the jobs that they finish make room for those that they start.
func (g *Group) advise(q *Exchange, a *ExchangeResponse, at consumer.Moment) flow.Advice {
	heard := func(p Partition, v Verdict) {
		if s := g.partitions[p]; s != nil && v == Granted {
			s.heardAt = at.Now
		}
	}
	for i, c := range q.Claims {
		heard(c.Partition, a.Claims[i].Verdict)
	}
	for i := range q.Changes {
		heard(q.Changes[i].Partition, a.Changes[i])
	}
	known := flow.Group{IsCommon: func(id assignor.TopicID) bool { return g.isCommon(at.Topics, id) }}
	if q.Flow.Concurrency > 0 {
		known.Running = g.running(at.Now, q.Flow.Lock)
	}
	advice := g.flow.Advise(q.Flow, known, at.Now)
	if q.Flow.Rate > 0 && q.Flow.Starts > 0 && !advice.IsRefused {
		g.startBound.cover(at.NowMs)
	}
	return advice
}

// running counts the acquired records. It uses the latest write of each partition even if that is
// not durable yet, because the members have already finished the records that it finishes. It omits
// a partition whose leader has been silent for longer than any lock lasts, so that an offline
// partition does not stop the others.
func (g *Group) running(now time.Time, lock time.Duration) (records int) {
	for _, s := range g.partitions {
		if s.heardAt.IsZero() {
			s.heardAt = now
		}
		switch {
		case now.Sub(s.heardAt) > lock+silenceSlack:
		case s.inFlight > 0:
			records += int(s.writtenAcquired)
		default:
			records += int(s.acquired)
		}
	}
	return records
}

// isCommon reports whether all members that are not overdue subscribe to a topic.
func (g *Group) isCommon(topics consumer.Topics, id assignor.TopicID) bool {
	for _, m := range g.members {
		if !m.isOverdue && !m.subscribesTo(topics, id) {
			return false
		}
	}
	return true
}
