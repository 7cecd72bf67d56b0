package pending

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// IDCancellation cancels a schedule ID in every state, including the jobs of share groups.
type IDCancellation struct {
	Topic string `json:"Topic"`
	// Partition stores the cancellation, and should be that of the pending record. IsLocal keeps it
	// from reaching the other partitions.
	Partition int32  `json:"Partition"`
	IsLocal   bool   `json:"IsLocal"`
	ID        []byte `json:"ID"`
	// IsPrefix selects all IDs that begin with ID, but only in delivered and ended records.
	IsPrefix bool `json:"IsPrefix"`
	// IsPending means that the caller has found a pending record.
	IsPending bool `json:"IsPending"`
	// Reach, if set, keeps the cancellation of a prefix from the jobs that came after a preview.
	Reach *Reach `json:"Reach,omitempty"`
}

// prefixRoundsMax bounds the rounds of a cancellation by prefix.
const prefixRoundsMax = 16

// idResult is a leader's response to an IDCancellation.
type idResult struct {
	Result
	// QuietFrom has the result of Partition.CancelJobsByPrefix for each partition.
	QuietFrom map[int32]entry.Position `json:"quiet_from,omitempty"`
}

var (
	cancelIDOp = fanOut[IDCancellation, idResult]{"cancel ID", cancelIDAsLeader}
	// cancelCountedOp is cancelIDOp under a second name, which only version 0.7.0 calls.
	cancelCountedOp = fanOut[IDCancellation, idResult]{"cancel counted IDs", cancelIDAsLeader}
)

func cancelIDAsLeader(ctx context.Context, n *leaderView, c IDCancellation) (idResult, error) {
	r, parts := idResult{Done: true}, slices.Collect(maps.Values(n.parts))
	quietFrom := make([]entry.Position, len(parts))
	err := inParallel(len(parts), n.atOnce, func(i int) (err error) {
		switch p := parts[i]; {
		case p.err != nil:
			return p.err
		case p.Config().HoldsRuns:
			return fmt.Errorf("%w: %s", ErrBadFilter, reasonWakeUp)
		case c.IsPrefix:
			var end *entry.Position
			if c.Reach != nil {
				end = new(c.Reach.Partitions[p.Index()].End)
			}
			quietFrom[i], err = p.CancelJobsByPrefix(ctx, string(c.ID), end)
			if err != nil {
				return err
			}
			return p.ForgetEnded(ctx, string(c.ID), end)
		default:
			removed, err := p.CancelID(ctx, string(c.ID), c.IsLocal)
			r.Done, n.isDone = removed > 0 || !c.IsPending, removed > 0
			return err
		}
	})
	if err == nil && c.IsPrefix {
		r.QuietFrom = map[int32]entry.Position{}
		for i, p := range parts {
			r.QuietFrom[p.Index()] = quietFrom[i]
		}
	}
	return r, err
}

// CancelID reports whether the cancellation has removed the pending record that the caller has
// found. After ErrUnavailable it is unknown whether it has taken effect.
func (c *Operations) CancelID(ctx context.Context, o IDCancellation) (bool, error) {
	if o.Topic == "" { // A scope would treat this as all topics.
		return false, fmt.Errorf("%w: no topic was given", metadata.ErrUnknownTopic)
	}
	s := scope{Topic: o.Topic, Partition: max(o.Partition, 0)}
	if o.IsPrefix && !o.IsLocal {
		s.Partition = -1
	}
	if s.Partition < 0 && o.Reach == nil {
		err := c.cancelChains(ctx, s, o)
		return err == nil, err
	}
	results, _, err := cancelIDOp.gather(ctx, c, s, o)
	return err == nil && results[0].Done, err
}

// cancelChains repeats a cancellation by prefix until no successor has come between two rounds. One
// may follow its partition's cutoff before its parent's partition has one. See "Chains" in
// timer/DESIGN.md.
func (c *Operations) cancelChains(ctx context.Context, s scope, o IDCancellation) error {
	var before map[int32]entry.Position
	for round := range prefixRoundsMax {
		results, _, err := cancelIDOp.gather(ctx, c, s, o)
		now := map[int32]entry.Position{}
		for _, r := range results {
			maps.Copy(now, r.QuietFrom)
		}
		if err != nil || round > 0 && maps.Equal(now, before) {
			return err
		}
		before = now
	}
	return fmt.Errorf("%w: jobs whose IDs begin with %q keep adding successors, so some may have "+
		"escaped the cancellation; repeat it", ErrUnavailable, o.ID)
}
