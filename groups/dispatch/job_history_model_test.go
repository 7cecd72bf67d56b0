package dispatch_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file has the parts of TestHistories and TestQueueHistories that compare the history of each job with what has
// happened to it. A history must never be false. It may lack only the events of a leader's last moments.

// writtenAfter is the time within which a healthy leader writes an event.
const writtenAfter = 1001 * time.Millisecond

// sentAck is an acknowledgement that a member has sent for a record.
type sentAck struct {
	ackType ledger.AckType
	reason  string
	at      clock.UnixMs
	// If the leader has confirmed the acknowledgement, epoch is its leader epoch.
	epoch       batch.LeaderEpoch
	confirmedAt time.Time
	isWritten   bool
}

// explain gives most acknowledgements a reason of their own.
func (h *history) explain(acks []ledger.Ack) {
	for i := range acks {
		h.reasons++
		if h.reasons%4 > 0 {
			acks[i].Failure = &ledger.Failure{Reason: fmt.Sprint("reason ", h.reasons)}
		}
	}
}

// expectEvents remembers acknowledgements. mustCount says that the member holds all their records. The returned
// function takes the response.
func (h *history) expectEvents(m *member, part int, acks []ledger.Ack, mustCount bool) func(error) {
	var all []*sentAck
	for _, a := range acks {
		eachAck(part, []ledger.Ack{a}, func(d delivery, t ledger.AckType) {
			s := &sentAck{ackType: t, at: clock.ToMs(time.Now())}
			if a.Failure != nil {
				s.reason = a.Failure.Reason
			}
			h.of(d).acks, all = append(h.of(d).acks, s), append(all, s)
		})
	}
	epoch := m.n.leads[part]
	return func(err error) {
		for i := 0; i < len(all) && err == nil && mustCount; i++ {
			all[i].epoch, all[i].confirmedAt = epoch, time.Now()
		}
	}
}

// markWritten notes the confirmed acknowledgements whose leader has had the time to write them.
func (h *history) markWritten() {
	for i, b := range h.models {
		for _, r := range b.records {
			for _, s := range r.acks {
				s.isWritten = s.isWritten || s.epoch == h.parts[i].epoch && time.Since(s.confirmedAt) >= writtenAfter
			}
		}
	}
}

func (h *history) checkJobHistories() {
	for i, p := range h.parts[:h.partitions] {
		for offset, j := range h.jobHistories(p) {
			d := delivery{part: int32(i), offset: batch.Offset(offset)}
			r := h.of(d)
			if !h.isPossible(r, &j) {
				h.fail(d, "the history is false: %+v", j)
			}
			for _, f := range j.Failures {
				h.seen["history: "+f.Cause]++
				if !h.mayHaveFailed(r, f) {
					h.fail(d, "the failure %+v has not happened", f)
				}
			}
			for _, s := range r.acks {
				if (s.isWritten || s.epoch == p.epoch) && !r.shows(&j, s) {
					h.fail(d, "the history %+v lacks %+v", j, s)
				}
			}
			h.seen["history: "+string(j.State)]++
		}
	}
}

func (h *history) isPossible(r *record, j *dispatch.JobHistory) bool {
	mayBeGivenUp := j.Why == "rejected" && r.mayBeRejected ||
		j.Why == "delivery_limit" && r.attempt[1] == h.settings.DeliveryLimit
	switch j.State {
	case dispatch.FateCompleted:
		return r.mayBeAccepted && r.letters == 0 && r.hasID
	case dispatch.FateDead:
		return mayBeGivenUp && !r.isAccepted && (r.letters > 0 || j.DeadLetterTopic == "")
	case dispatch.FateDropped:
		return !r.isAccepted && r.letters == 0 &&
			(j.Why == "retention" && r.isDeleted || mayBeGivenUp && !h.settings.WritesDeadLetters)
	case dispatch.FateNotRead:
		return r.deliveries == 0
	case dispatch.FateUnknown:
		return true
	default:
		return !r.isAccepted && r.letters == 0
	}
}

func (h *history) mayHaveFailed(r *record, f dispatch.FailedAttempt) bool {
	if f.Cause == "lock_expired" || f.Cause == "worker_lost" {
		return f.Reason == "" && r.hasID
	}
	return slices.ContainsFunc(r.acks, func(s *sentAck) bool {
		// A release in the request that closes a session has no reason.
		return s.cause() == f.Cause && s.at == f.At && (s.reason == f.Reason || f.Reason == "" && s.epoch == 0)
	})
}

func (s *sentAck) cause() string {
	return map[ledger.AckType]string{ledger.Release: "released", ledger.Reject: "rejected"}[s.ackType]
}

// shows reports whether a history has what it must have of a confirmed acknowledgement.
func (r *record) shows(j *dispatch.JobHistory, s *sentAck) bool {
	switch {
	case s.ackType == ledger.Accept:
		return !r.hasID || j.State == dispatch.FateCompleted && j.At == s.at
	case s.ackType == ledger.Renew, !r.hasID && s.reason == "":
		return true
	}
	return slices.ContainsFunc(j.Failures, func(f dispatch.FailedAttempt) bool {
		return f.Cause == s.cause() && f.At == s.at && f.Reason == s.reason
	})
}

// checkOutcomes compares the outcomes in a finished partition with its totals. They must be equal if the partition
// has had one leader, except that only the acceptances of jobs with an ID are known.
func (w *harness) checkOutcomes(p *partition, firstEpoch batch.LeaderEpoch) {
	counts, t := map[dispatch.Fate]int64{}, w.progress(p).Totals
	for _, j := range w.jobHistories(p) {
		counts[j.State]++
	}
	lost := []int64{t.DeadLettered - counts[dispatch.FateDead], t.Dropped - counts[dispatch.FateDropped]}
	if counts[dispatch.FateCompleted] > t.Accepted || slices.Min(lost) < 0 ||
		p.epoch == firstEpoch && slices.Max(lost) > 0 {
		w.t.Fatalf("partition %d has the totals %+v, but the outcomes %v", p.key.Index, t, counts)
	}
}

// checkJobHistories checks the causes of drops after all jobs have finished.
func (h *queueHistory) checkJobHistories() {
	for i, p := range h.parts {
		firstEpoch := batch.LeaderEpoch(i + 1)
		h.checkOutcomes(p, firstEpoch)
		for offset, got := range h.jobHistories(p) {
			j := h.jobs[i][offset]
			if j == nil {
				continue
			}
			h.seen["history: "+got.Why]++
			isPossible, isListed := map[string]bool{
				"expired": !j.deadline.IsZero() && j.isExpired(got.At.Time()), "overlap": h.mayBeSkipped(j),
				"cancelled": j.name != "" && j.mayHaveEnded, "operator": j.mayHaveEnded, "retention": j.offset < p.start,
				"rejected": j.deliveries > 0 && j.mayHaveEnded, "delivery_limit": j.deliveries > 0,
				"duplicate": j.mayBeDuplicate || h.settings.IsUnique && h.mayBeSkipped(j),
			}[got.Why]
			if got.State == dispatch.FateCompleted {
				isPossible = j.deliveries > 0 && j.mayHaveEnded
			} else if !isListed {
				isPossible = j.name == "" || p.epoch > firstEpoch || got.State == dispatch.FateNotRead && j.deliveries == 0
			}
			if !isPossible {
				h.fail(j, "the history is false or missing: %+v", got)
			}
		}
	}
}
