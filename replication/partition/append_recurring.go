package partition

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file tells a producer that a declaration has no effect. It also warns of effects on a
// recurring record that are seldom intended: a single record or an edit ends it.

// The commands recognize the messages by these parts.
const (
	// RecurringWarning begins the warnings.
	RecurringWarning = "the recurring record "
	// UnchangedNotice follows the ID in the notice about a declaration that is pending already.
	UnchangedNotice = " changes nothing, because the same record is pending"
	// OverWarning and EndsWarning follow the ID of a declaration that leaves no run. The first has no
	// effect, and the second ends a pending record.
	OverWarning = " has ended, so this declaration has no effect"
	EndsWarning = " ends, because its new count or end time leaves no run"
)

// recurringWaitMax bounds the time that a batch waits for the index only for the sake of a warning.
const recurringWaitMax = time.Second

// mayHaveRecurring reports whether a recurring record may be pending in this partition.
func (p *Partition) mayHaveRecurring() bool {
	s := p.staging.Load()
	return s != nil && s.schedule.MayHaveRecurring()
}

// noteRecurring adds id to n.Recurring if it belongs to a recurring record of this partition. It
// fails only when ctx ends, because a missing warning is no reason to reject a batch.
func (p *Partition) noteRecurring(ctx context.Context, id string, n *recordid.Batch) error {
	limited, cancel := context.WithTimeout(ctx, recurringWaitMax)
	defer cancel()
	recurs, err := p.staging.Load().schedule.IsRecurring(limited, id)
	if err != nil {
		return ctx.Err()
	}
	if recurs {
		n.AddRecurring(id, p.index)
	}
	return nil
}

// findRecurringHere finds the recurring records of this partition that single records replace.
func (p *Partition) findRecurringHere(ctx context.Context, n *recordid.Batch) (err error) {
	if len(n.Scheduled) == 0 || !p.mayHaveRecurring() {
		return nil
	}
	ids := slices.DeleteFunc(slices.Clone(n.Scheduled), func(id string) bool {
		return n.Declarations[id].Rule != ""
	})
	// The append itself reports an index that has failed.
	_ = p.staging.Load().schedule.EachPendingID(ids, recordid.Hashes(ids), func(i int) {
		if err == nil {
			err = p.noteRecurring(ctx, ids[i], n)
		}
	})
	return err
}

// findRecurringIn finds the recurring records among those that a lookup has found in parts.
func findRecurringIn(ctx context.Context, parts []*Partition, n *recordid.Batch) error {
	for i := 0; i < len(n.Scheduled) && len(n.Superseded) > 0; i++ {
		for _, at := range n.Superseded[n.Scheduled[i]] {
			if q := parts[at.Partition]; q != nil && q.mayHaveRecurring() {
				if err := q.noteRecurring(ctx, n.Scheduled[i], n); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// describeRecurring adds to r what the appended batch has done to recurring records.
func (st *appendState) describeRecurring(r *progress.AppendResult) {
	n := &st.scheduleIDs
	r.Warnings = append(r.Warnings, endWarnings(&st.effects)...)
	for _, id := range st.effects.Unchanged {
		r.Notices = append(r.Notices, fmt.Sprintf("the declaration of %q"+UnchangedNotice, id))
	}
	if len(n.Recurring) == 0 {
		return
	}
	// Duplicates are not staged with their IDs, and replace nothing.
	staged := slices.Sorted(slices.Values(st.stagedIDs))
	for _, id := range n.Scheduled {
		_, recurs := n.Recurring[id]
		_, isStaged := slices.BinarySearch(staged, staging.HashIDString(id))
		isSingle := n.Declarations[id].Rule == "" && !slices.Contains(n.Cancelled, id) &&
			!slices.Contains(st.effects.Ended, id) && !slices.Contains(st.effects.Over, id)
		if recurs && isStaged && isSingle && len(r.Warnings) < warningsMax {
			r.Warnings = append(r.Warnings, fmt.Sprintf(RecurringWarning+"%q ends, because a single "+
				"record with its schedule ID replaces it: to keep it, declare it again, and add a run with "+
				"chronos schedule trigger or POST /v1/schedules/trigger", id))
		}
	}
}

func endWarnings(effects *staging.Effects) (all []string) {
	for _, id := range effects.Ended {
		all = append(all, fmt.Sprintf(RecurringWarning+"%q"+EndsWarning, id))
	}
	for _, id := range effects.Over {
		all = append(all, fmt.Sprintf(RecurringWarning+"%q"+OverWarning+"; to start a new series, "+
			"cancel its ID first, and name no end in the past", id))
	}
	return all[:min(len(all), warningsMax)]
}

// logEnded warns of one declaration in a transaction that leaves no run, because a commit's
// response has no warnings.
func (p *Partition) logEnded(effects *staging.Effects) {
	if all := endWarnings(effects); len(all) > 0 {
		p.Logger().Warn("a transaction ends a recurring record, or declares one that has ended",
			zap.String("warning", all[0]))
	}
}
