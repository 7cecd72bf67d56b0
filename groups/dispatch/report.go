package dispatch

import (
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
)

// This file logs rate-limited warnings. A queue is the state of one partition for one share group,
// and its ledger is the in-memory table of unfinished records. A record counts as dropped if the
// group gives it up without an acceptance or a dead letter; see share.DropReason.

// reportEvery is the minimum interval between a queue's warnings about dropped records and late
// acknowledgements. Events in between are collected for the next warning. fullEvery is the minimum
// interval between warnings that the ledger is full.
const reportEvery, fullEvery = time.Second, time.Minute

// LateRemedy says how to keep jobs from outlasting their locks.
const LateRemedy = "give the group a --timeout above its longest job with chronos queue config; " +
	"an HTTP worker must also extend its locks, and a Kafka client must stay in the group " +
	"(Java and librdkafka: raise max.poll.interval.ms)"

// reportLocked logs the queue's pending warnings, or sets its timer if they are rate-limited.
func (g *group) reportLocked(q *queue, at ledger.Moment) {
	if q.ledger.IsFull() && at.Running >= q.fullLogAt {
		q.fullLogAt = at.Running + fullEvery
		g.logger(q).Warn("a share group receives no new jobs from a partition because too many are "+
			"waiting for a retry, a dead letter or an earlier job with the same key; fix the cause of "+
			"the failures, or add partitions",
			zap.Int("limit", q.settings.WaitingMax))
	}
	switch {
	case !q.ledger.HasReport():
	case at.Running < q.reportAt:
		g.setTimerLocked(q, at, q.reportAt-at.Running)
	default:
		q.reportAt = at.Running + reportEvery
		g.flushReportLocked(q)
	}
}

func (g *group) flushReportLocked(q *queue) {
	if q.ledger == nil || !q.ledger.HasReport() {
		return
	}
	r, log := q.ledger.TakeReport(), g.logger(q)
	for reason, o := range r.Dropped {
		if o.Records > 0 {
			level := zap.WarnLevel
			if share.DropReason(reason).IsRequested() {
				level = zap.InfoLevel
			}
			log.Log(level, "a share group has dropped jobs", offsetsField(o),
				zap.Int64("records", o.Records), zap.Stringer("reason", share.DropReason(reason)))
		}
	}
	if r.Late.Records > 0 {
		log.Warn("jobs were accepted after their locks had expired, so they may run again or become "+
			"dead letters", offsetsField(r.Late), zap.Int64("records", r.Late.Records),
			zap.String("remedy", LateRemedy))
	}
	if r.Interrupted.Records > 0 {
		log.Warn("jobs run again, because Kafka clients held them during a restart or a leader change",
			offsetsField(r.Interrupted), zap.Int64("records", r.Interrupted.Records),
			zap.String("remedy", "make the jobs idempotent, or use HTTP workers or chronos queue work, "+
				"which keep their jobs"))
	}
}

func (g *group) logger(q *queue) *zap.Logger {
	return g.d.o.Logger.With(zap.String("group", g.id), zap.String("topic", q.log.Topic()),
		zap.Int32("partition", q.partition.Index))
}

// offsetsField formats offsets as a log field such as "3,7-9".
func offsetsField(o ledger.Offsets) zap.Field {
	parts := make([]string, len(o.Ranges))
	for i, r := range o.Ranges {
		parts[i] = fmt.Sprint(r[0])
		if r[1] > r[0] {
			parts[i] = fmt.Sprint(r[0], "-", r[1])
		}
	}
	text := strings.Join(parts, ",")
	if o.Omitted > 0 {
		text += fmt.Sprintf(" and %d more", o.Omitted)
	}
	return zap.String("offsets", text)
}
