package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/operations"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
)

const operationsPath = "/v1/cluster/operations"

// follow shows the progress of some operations until they have ended, and then prints how they
// have ended. ids must be sorted. It fails unless all of them are done.
func (w *watcher) follow(ctx context.Context, p *output.Printer, ids ...int64) error {
	var failures []error
	for _, id := range ids {
		last, err := w.await(ctx, id)
		switch {
		case err != nil:
			return fmt.Errorf("%w; operation %d does not depend on this command: watch it with chronos "+
				"cluster operations %[2]d --watch, or stop it with chronos cluster cancel %[2]d", err, id)
		case last == nil:
			failures = append(failures, fmt.Errorf("operation %d has ended, but the cluster no longer "+
				"knows whether it was cancelled; repeat its command to see what is left", id))
		case last.State == operations.StateCancelled:
			failures = append(failures, fmt.Errorf("operation %d was cancelled after %d of %s", id,
				last.MovesDone, output.CountOf(int64(last.Moves), "move")))
			if p.JSON {
				err = p.Object(last)
			}
		default:
			err = p.Result(last, "%s", doneText(last))
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(failures...)
}

// await returns the final state of an operation, or nil if the cluster has forgotten it.
func (w *watcher) await(ctx context.Context, id int64) (last *operations.Progress, _ error) {
	err := w.watch(ctx, func(ctx context.Context) (observation, error) {
		var list operations.List
		if err := w.client.Call(ctx, "GET", operationsPath, nil, &list); err != nil {
			return observation{}, err
		}
		all := list.Operations
		switch last = findOperation(all, id); {
		case last != nil && last.HasEnded(), last == nil && len(all) > 0 && all[len(all)-1].ID > id:
			return observation{isOver: true}, nil
		case last == nil:
			return observation{}, fmt.Errorf("the broker does not know operation %d yet", id)
		case list.IsStale:
			return observation{}, errStale
		}
		text := fmt.Sprintf("operation %d: %s", id, progressText(last))
		return observation{share: shareOf(last), text: text, waitsFor: last.WaitsFor}, nil
	})
	return last, err
}

func findOperation(all []operations.Progress, id int64) *operations.Progress {
	if i := slices.IndexFunc(all, func(o operations.Progress) bool { return o.ID == id }); i >= 0 {
		return &all[i]
	}
	return nil
}

func shareOf(o *operations.Progress) float64 {
	if o.Bytes > 0 {
		return float64(o.BytesDone) / float64(o.Bytes)
	}
	return float64(o.MovesDone) / float64(max(o.Moves, 1))
}

func progressText(o *operations.Progress) string {
	parts := []string{fmt.Sprintf("%d of %s", o.MovesDone, output.CountOf(int64(o.Moves), "move"))}
	if o.Bytes > 0 {
		parts = append(parts, copiedCell(o))
	}
	if o.TimeLeftMs != nil && o.BytesDone < o.Bytes {
		parts = append(parts, roughly(*o.TimeLeftMs)+" left")
	}
	text := strings.Join(parts, ", ")
	if o.WaitsFor != "" {
		text += "; waiting: " + output.Graphic(o.WaitsFor)
	}
	return text
}

func copiedCell(o *operations.Progress) string {
	return flagvalue.RoundedSize(o.BytesDone) + " of " + flagvalue.RoundedSize(o.Bytes)
}

// roughly formats a duration in whole seconds, and at least one.
func roughly(ms int64) string {
	d := time.Duration(ms) * time.Millisecond
	return flagvalue.ShortDuration(max(d.Round(time.Second), time.Second))
}

func doneText(o *operations.Progress) string {
	text := fmt.Sprintf("operation %d is done after %s", o.ID, roughly(o.EndedMs-o.StartedMs))
	if len(o.Brokers) > 0 {
		text += "; removed " + topology.NameBrokers(o.Brokers)
	}
	return text
}
