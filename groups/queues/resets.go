package queues

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file announces a reset to the leaders of its partitions, and gets from them what the
// coordinator stores beside each start offset.

var endsCall = Call[[]announcedStart, []leaderEnd]{Name: "ends for shares"}

// announcedStart says that a group may soon need the records from an offset on.
type announcedStart struct {
	share.Partition
	From batch.Offset `json:"From,omitempty"`
}

// leaderEnd has a partition's leader epoch and high watermark. The epoch is batch.NoLeaderEpoch if
// the broker is not the leader.
type leaderEnd struct {
	share.EpochEnd
	Baseline entry.Position `json:"Baseline,omitzero"`
}

func (n *Node) handleEnds(ctx context.Context, _ string, q *[]announcedStart) ([]leaderEnd, error) {
	ctx, cancel := context.WithTimeout(ctx, epochTimeout)
	defer cancel()
	ends, confirmations := make([]leaderEnd, len(*q)), map[int]dispatch.Confirmation{}
	for i, start := range *q {
		ends[i].Epoch = batch.NoLeaderEpoch
		p, err := n.Leading(start.Partition)
		if err != nil {
			continue
		}
		l, err := n.OpenLog(start.Partition)
		if err != nil {
			continue
		}
		// Each cancellation after the baseline must store its own cutoff. One that a recall finds has
		// the position of a mark, so it would count as earlier.
		l.Claimed(start.From)
		if l.HasForgotten(max(start.From, l.Start())) {
			if err := p.ResetDirectories(ctx); err != nil {
				n.o.Logger.Warn("a share group cannot start at older jobs, because another partition of "+
					"their topic has not responded", zap.String("partition", p.Name()), zap.Error(err))
				continue
			}
		}
		end := leaderEnd{share.EpochEnd{Epoch: l.LeaderEpoch(), End: l.End(false)}, p.Baseline()}
		if l.Check() != nil {
			continue
		}
		ends[i] = end
		if end.Baseline == (entry.Position{}) {
			continue
		}
		// The baseline of a deposed leader would be below the cutoffs of its successor.
		if c := l.Confirm(); c != nil {
			confirmations[i] = c
		}
	}
	for i, c := range confirmations {
		select {
		case <-c.Done():
		case <-ctx.Done():
		}
		if !task.IsClosed(c.Done()) || !c.IsConfirmed() {
			ends[i].Epoch = batch.NoLeaderEpoch
		}
	}
	return ends, nil
}

// The timeout and the retry interval for fetching leader epochs. A leader may be missing during an
// election or just after a partition is created.
const (
	epochTimeout       = 3 * time.Second
	epochRetryInterval = 50 * time.Millisecond
)

// FillLeaderEpochs sets the LeaderEpoch of each start offset to the partition's current epoch,
// unless the offset is beyond the high watermark. A later leader uses the epoch to detect that the
// log has lost records before that offset. The call therefore fails unless every leader responds.
//
// It also sets the baselines, and announces the reset to the leaders. The caller repeats it once
// the reset is stored, for a leader that was elected in between.
func (n *Node) FillLeaderEpochs(ctx context.Context, starts []groups.ShareStart) error {
	ctx, cancel := context.WithTimeout(ctx, epochTimeout)
	defer cancel()
	remaining := map[share.Partition]*groups.ShareStart{}
	for i := range starts {
		starts[i].LeaderEpoch, remaining[starts[i].Partition] = batch.NoLeaderEpoch, &starts[i]
	}
	for n.fetchEpochs(ctx, remaining); len(remaining) > 0; n.fetchEpochs(ctx, remaining) {
		if !task.Sleep(n.o.Replicas.Clock(), epochRetryInterval, ctx.Done()) {
			return n.noLeaderError(slices.MinFunc(slices.Collect(maps.Keys(remaining)),
				share.Partition.Compare))
		}
	}
	return nil
}

// fetchEpochs asks each leader once, and removes the partitions that got a response from remaining.
func (n *Node) fetchEpochs(ctx context.Context, remaining map[share.Partition]*groups.ShareStart) {
	requests := map[int32][]announcedStart{}
	for p, s := range remaining {
		leader := n.LeaderOf(p)
		requests[leader] = append(requests[leader], announcedStart{p, s.Offset})
	}
	for _, r := range endsCall.Each(n, requests).Wait(ctx) {
		led, ends := requests[r.Node], r.Response
		for i := range min(len(ends), len(led)) {
			if ends[i].Epoch == batch.NoLeaderEpoch {
				continue
			}
			s := remaining[led[i].Partition]
			s.Baseline = ends[i].Baseline
			if s.Offset <= ends[i].End {
				s.LeaderEpoch = ends[i].Epoch
			}
			delete(remaining, s.Partition)
		}
	}
}

// noLeaderError returns an error with a retriable code that a coordinator may send. The message
// asks for a retry, because franz-go leaves the retry to the application.
func (n *Node) noLeaderError(p share.Partition) error {
	name := "a deleted topic"
	if topic := n.o.Replicas.Image().TopicByID(metadata.TopicID(p.Topic)); topic != nil {
		name = fmt.Sprintf("%s-%d", topic.Name, p.Index)
	}
	return fmt.Errorf("%w: no leader responds for %s; nothing was reset, so try again",
		groups.ErrCoordinatorLoading, name)
}
