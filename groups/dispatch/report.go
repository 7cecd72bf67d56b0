package dispatch

import (
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
)

// reportEvery limits the log lines of a queue about dropped and late records. The records in
// between are gathered for the next line. fullEvery limits the lines about a reached limit.
const reportEvery, fullEvery = time.Second, time.Minute

// reportLocked logs what an operator should know of a queue, or arms its timer for that.
func (g *group) reportLocked(q *queue, at ledger.Moment) {
	if q.ledger.IsFull() && at.Running >= q.fullLogAt {
		q.fullLogAt = at.Running + fullEvery
		g.logger(q).Warn("a share group gets no fresh jobs from a partition, because too many wait for"+
			" a retry or a dead letter; fix the cause of the failures, or add partitions",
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
			log.Warn("a share group has dropped jobs", offsetsField(o), zap.Int64("records", o.Records),
				zap.Stringer("reason", share.DropReason(reason)))
		}
	}
	if r.Late.Records > 0 {
		log.Warn("jobs were accepted after their locks had ended, so they may run again or be dead"+
			" letters", offsetsField(r.Late), zap.Int64("records", r.Late.Records),
			zap.String("remedy", "acknowledge sooner, renew, or raise share.record.lock.duration.ms"))
	}
}

func (g *group) logger(q *queue) *zap.Logger {
	return g.d.o.Logger.With(zap.String("group", g.id), zap.String("topic", q.log.Topic()),
		zap.Int32("partition", q.partition.Index))
}

// offsetsField writes offsets such as "3,7-9".
func offsetsField(o ledger.Offsets) zap.Field {
	parts := make([]string, len(o.Ranges))
	for i, r := range o.Ranges {
		if parts[i] = fmt.Sprint(r[0]); r[1] > r[0] {
			parts[i] = fmt.Sprint(r[0], "-", r[1])
		}
	}
	text := strings.Join(parts, ",")
	if o.Omitted > 0 {
		text += fmt.Sprintf(" and %d more", o.Omitted)
	}
	return zap.String("offsets", text)
}
