package partition

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/names"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// produced is a checked batch on its way to a log.
type produced struct {
	kind               progress.LogKind
	epoch              batch.LeaderEpoch // in which it has come
	options            *AppendOptions
	cfg                *metadata.TopicConfig
	limits             validator.Limits
	hasScheduleHeaders bool            // any control header but a message id: a cancel is one, too
	txnStaged          bool            // it has control headers, and belongs to a transaction
	mixed              bool            // it has schedules, and plain records too
	showDue            bool            // what is due now may go with its plain records
	rest               rest            // its plain part, if something else of it is staged
	ids                *dedup.Question // nil: no record has a message id
	names              names.Batch
	// replaces is how many records wait under the ids that it takes, if asked is set; asks are these
	// ids once somebody wants to know.
	replaces int64
	asked    bool
	asks     map[string]struct{}
	doubtful batch.NameGuess // a plain header that was perhaps meant to be a control header
	judged   clock.UnixMs    // when the ids were judged last
	line     uint8           // of the time of its append: see clock.Line
}

// checkHeader refuses what can be refused without a look at the records.
func (p *Partition) checkHeader(b batch.Batch, how *produced) error {
	cfg := how.cfg
	if how.options.AllReplicas && cfg.MinInsyncReplicas > 1 && p.isReplica() {
		if err := p.checkInSync(cfg); err != nil {
			return err
		}
	}
	how.limits = validator.LimitsOf(b, cfg)
	if err := batch.CheckFromClient(b, how.limits.Bytes); err != nil {
		return err
	}
	if b.IsTransactional() && !how.options.Transactional {
		return fmt.Errorf("%w: set transactional.id", ErrNoTransactionalID)
	}
	return nil
}

// checkInSync refuses, in Kafka's words, while too few replicas are in sync.
func (p *Partition) checkInSync(cfg *metadata.TopicConfig) error {
	s := p.group.Status()
	if !s.Leads || min(int(cfg.MinInsyncReplicas), len(s.Voters)) <= len(s.InSync) {
		return nil
	}
	return fmt.Errorf("%w: The size of the current ISR : %d is insufficient to satisfy the "+
		"min.isr requirement of %d for partition %s", ErrNotEnoughReplicas, len(s.InSync),
		cfg.MinInsyncReplicas, p.Name())
}

// readsRecords says whether the topic has any rule or feature for which each record is looked at.
func (how *produced) readsRecords() bool {
	cfg := how.cfg
	return cfg.ScheduleEnable || cfg.DedupEnable || cfg.CleanupCompact || cfg.LimitsRecords()
}

// checkRecords refuses records and timestamps that the topic does not take, and notes in how what
// the records ask for.
func (p *Partition) checkRecords(b batch.Batch, how *produced) error {
	now := clock.ToMs(p.node.Clock.Now())
	times := [2]clock.UnixMs{b.BaseTimestamp(), b.MaxTimestamp()}
	if how.readsRecords() {
		sum, ids, err := p.walk(b, how)
		if err != nil {
			return err
		}
		if err := p.node.Validator.CheckRecords(b, how.cfg, sum, how.limits, p.Name); err != nil {
			return err
		}
		times = [2]clock.UnixMs{sum.MinTimestamp, sum.MaxTimestamp}
		if sum.MaxTimestamp != b.MaxTimestamp() {
			// Retention and look-ups by time go by it: the records say it, not the producer.
			b.SetMaxTimestamp(sum.MaxTimestamp)
			b.SealCRC()
		}
		how.ids = ids
		p.route(b, &sum, how)
	}
	return validator.CheckTimestamps(p.node.Clock, times, how.cfg, now)
}

// walk looks at every record once, and once more at those of a batch that has message ids.
func (p *Partition) walk(
	b batch.Batch, how *produced,
) (sum batch.ControlSummary, ids *dedup.Question, err error) {
	var r batch.Reader
	sum, release, err := p.node.Validator.Walk(&r, b, how.cfg, &how.limits)
	defer release()
	defer r.Close()
	if err != nil {
		return sum, nil, err
	}
	if sum.Cancels > 0 || sum.Named > 0 && (sum.Recurring > 0 || p.siblings.all() != nil) {
		again := r
		how.names, err = names.OfRecords(&again, how.cfg, sum.Recurring > 0)
	}
	if err == nil && sum.MessageIDs > 0 {
		ids, err = validator.MessageIDs(&r, sum.MessageIDs)
	}
	if err != nil {
		p.node.refused.count(err)
	}
	return sum, ids, err
}

// route chooses the log by the control headers of a batch. Message ids that came before may still
// send it to the staging log: see judgeIDsLocked.
func (p *Partition) route(b batch.Batch, sum *batch.ControlSummary, how *produced) {
	how.doubtful = sum.Doubtful
	how.hasScheduleHeaders = sum.Schedules > 0
	how.txnStaged = b.IsTransactional() && sum.Control > 0
	how.mixed = how.hasScheduleHeaders && sum.Schedules < sum.Records
	how.showDue = how.mixed && !how.txnStaged && p.trustsClock()
	if how.hasScheduleHeaders || how.txnStaged {
		how.kind = progress.Staging
	}
}

// prepare makes ready what can be before the lock: a batch for the partition log gets the form in
// which consumers read it, and one for the staging log gets that log.
func (p *Partition) prepare(b batch.Batch, how *produced) (batch.Batch, error) {
	if how.kind == progress.Visible {
		return p.node.Validator.Convert(b, how.cfg, how.ids != nil, &how.limits)
	}
	_, err := p.stageOf()
	return b, err
}

// result is that of an entry, with the notes about the batch.
func (how *produced) result(e *producers.Entry, logStart batch.Offset) progress.AppendResult {
	r := e.Result(logStart)
	r.Notes = how.notes()
	return r
}

// notesMax bounds the notes of one batch.
const notesMax = 8

// notes say what was accepted and does not do what its producer may have wanted.
func (how *produced) notes() (notes []string) {
	if guess := how.doubtful; guess.Name != "" {
		notes = append(notes, guess.Sentence())
	}
	if unasked := how.names.Unasked; len(unasked) > 0 {
		return append(notes, fmt.Sprintf("partition %d of the topic is offline: what waits there is not"+
			" replaced or cancelled, and its message ids are not known; when it is back, look at: chronos"+
			" schedule list", unasked[0]))
	}
	effect := "has done nothing"
	if how.txnStaged {
		effect = "does nothing, unless something comes before the commit"
	}
	for _, id := range how.names.Idle {
		if len(notes) == notesMax {
			break
		}
		notes = append(notes, fmt.Sprintf("%s: nothing waits under %q in the topic, so the order %s",
			batch.HeaderScheduleCancel, id, effect))
	}
	return notes
}

// admitLocked refuses a batch that would make more records wait than the topic lets. A record that
// takes the place of one that waits makes no more. Those that are due at once wait only while the
// deliveries are paused.
//
// It returns how many there are that will wait, or errAskNames if it has to know first how many of
// the ids are taken: to look up thousands of them would hold up everybody else.
func (p *Partition) admitLocked(info *staging.Info, how *produced) (waits int64, err error) {
	s := p.stage.Load().schedule
	waiting, to := s.Waiting()
	waiting += p.mu.arriving.Followed(to) + p.mu.window.TxnStaged.Waiting()
	more := info.Waits()
	if !s.IsPaused() {
		more -= int64(info.DueNow)
	}
	waits = more
	most := how.cfg.ScheduleMaxPending
	if more <= 0 || more <= most && waiting <= most-more {
		return waits, nil
	}
	if len(info.Names) > 0 && !how.asked {
		return 0, errAskNames
	}
	more -= how.replaces
	if more <= 0 || more <= most && waiting <= most-more {
		return waits, nil
	}
	return 0, fmt.Errorf("%w: %d records wait in partition %s, and the batch brings %d more;"+
		" %s is %d: send it later, or raise the limit", ErrTooManyPending, waiting, p.Name(), more,
		metadata.ConfigScheduleMaxPending, most)
}

// errAskNames asks for countReplaced, without the lock.
var errAskNames = errors.New("how many records a batch replaces is not known yet")

// refuse counts a rejected batch. errAskNames is not a rejection: the decision depends on how many
// pending records the batch replaces, so the attempt is repeated once that is known.
func (p *Partition) refuse(err error, info *staging.Info, how *produced) attempt {
	if errors.Is(err, errAskNames) {
		how.asks = info.Names
		return attempt{next: stepCountReplaced}
	}
	p.node.refused.count(err)
	return attempt{err: err}
}

// countReplaced counts the pending records that have one of the batch's schedule IDs.
func (p *Partition) countReplaced(how *produced) error {
	how.replaces, how.asked = 0, true
	for id := range how.asks {
		replaced, err := p.stage.Load().schedule.WaitingUnder(id)
		if err != nil {
			return p.ScheduleError(err)
		}
		how.replaces += int64(len(replaced))
	}
	return nil
}

// refusals counts the batches of scheduled records that were not taken.
type refusals struct{ invalid, limit atomic.Int64 }

// count takes a refusal. The error of a new limit must be named here, or it counts as invalid.
func (r *refusals) count(err error) {
	if errors.Is(err, ErrTooManyPending) {
		r.limit.Add(1)
	} else {
		r.invalid.Add(1)
	}
}

// originGatesMax bounds the partitions that one connection is remembered for. At the bound the ones
// that have nothing to wait for, or have closed, are forgotten; each of the others has batches in
// flight, whose number is bounded by the connection's own limits.
const originGatesMax = 1024

// Origin is the place that producers without a producer id come from: one connection. It holds
// their gate states. It belongs to the goroutine that calls Append for that connection.
type Origin struct {
	gates map[*Partition]*originGate // nil before the first
}

// originGate is a gate in one leader epoch. In a later one, the offsets that it waits for may have
// been cut.
type originGate struct {
	producers.Gate
	epoch batch.LeaderEpoch
}

// NewOrigin returns the origin of a new connection.
func NewOrigin() *Origin { return new(Origin) }

// gate returns the state for a partition, making it if need be.
func (o *Origin) gate(p *Partition, epoch batch.LeaderEpoch) *producers.Gate {
	g := o.gates[p]
	if g == nil || g.epoch != epoch {
		if len(o.gates) >= originGatesMax {
			for other, state := range o.gates {
				m := other.marks()
				isOpen := state.IsOpen(progress.Visible, m) && state.IsOpen(progress.Staging, m)
				if other.closed.Load() || other.leadsIn(state.epoch) != nil || isOpen {
					delete(o.gates, other)
				}
			}
		}
		g = &originGate{epoch: epoch}
		if o.gates == nil {
			o.gates = map[*Partition]*originGate{}
		}
		o.gates[p] = g
	}
	return &g.Gate
}
