package partition

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file warns of effects on a recurring record that its producer seldom intends: a single
// record or an edit ends it, or a changed declaration moves it to another partition.

// RecurringWarning begins these warnings.
const RecurringWarning = "the recurring record "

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
		return n.Declarations[id] != staging.Declaration{}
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
	if len(n.Recurring) == 0 && len(n.Running) == 0 {
		return
	}
	// Duplicates and unchanged declarations are not staged with their IDs, and replace nothing.
	staged := slices.Sorted(slices.Values(st.stagedIDs))
	for _, id := range n.Scheduled {
		from, recurs := n.Recurring[id]
		_, isStaged := slices.BinarySearch(staged, staging.HashIDString(id))
		ends := n.Running[id].Ends
		if !recurs && !ends || !isStaged || len(r.Warnings) >= warningsMax {
			continue
		}
		hasPolicy, shouldStay := n.ShouldStay[id]
		switch isSingle := (n.Declarations[id] == staging.Declaration{}); {
		case ends:
			r.Warnings = append(r.Warnings, endedByEdit(id))
		case isSingle && !slices.Contains(n.Cancelled, id):
			r.Warnings = append(r.Warnings, fmt.Sprintf(RecurringWarning+"%q ends, because a single "+
				"record with its schedule ID replaces it: to keep it, declare it again, and add a run with "+
				"chronos schedule trigger or POST /v1/schedules/trigger", id))
		case !isSingle && shouldStay && !st.txnStaged: // Only a commit compares declarations.
			r.Moves = append(r.Moves, progress.Move{ID: id, From: from, HasPolicy: hasPolicy})
			r.Warnings = append(r.Warnings, fmt.Sprintf(RecurringWarning+"%q has moved here from "+
				"partition %d, so its next run can overlap with an unfinished one there: always declare it "+
				"with the same key or partition", id, from))
		}
	}
}

func endedByEdit(id string) string {
	return fmt.Sprintf(RecurringWarning+"%q ends, because its new count or end time leaves no run: "+
		"remove its declaration, since declaring it again starts it afresh", id)
}

// logEnded warns of one job that a transaction ends, because a commit's response has no warnings.
func (p *Partition) logEnded(running map[string]staging.Running) {
	for _, id := range slices.Sorted(maps.Keys(running)) {
		if running[id].Ends {
			p.Logger().Warn("a transaction ends a recurring record", zap.String("warning", endedByEdit(id)))
			return
		}
	}
}
