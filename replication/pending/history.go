package pending

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/history"
)

// This file collects the history of a schedule ID from all partitions of a topic.

// historyTimeout bounds the wait for a node's indexes. It leaves a leader the time to respond.
const historyTimeout = leaderTimeout - time.Second

// HistoryQuery selects the history of one schedule ID.
type HistoryQuery struct {
	ID     string
	Topic  string // empty: all topics that Allows accepts, except the internal ones
	Allows TopicFilter
}

// History is what happened to a schedule ID in one topic.
type History struct {
	Topic string
	IsOff bool // the topic keeps no history
	// Since is the time from which the available partitions lack no event. Some of them may have
	// earlier events.
	Since       timer.UnixMs
	Events      []history.Event // oldest first
	IsTruncated bool            // older events are left out
	Pending     []Record
	Unavailable []UnavailablePartition // if there are any, the history is incomplete
}

// UnavailablePartition is a partition whose history could not be read.
type UnavailablePartition struct {
	Partition int32
	Cause     string // contains no file paths
}

// partitionHistory is one partition's part of a History.
type partitionHistory struct {
	Number      metadata.PartitionNumber `json:"Number"`
	Since       timer.UnixMs             `json:"Since"`
	Events      []history.Event          `json:"Events,omitempty"`
	IsTruncated bool                     `json:"IsTruncated,omitempty"`
	Pending     []wireRecord             `json:"Pending,omitempty"`
	Cause       string                   `json:"Cause,omitempty"` // set if it is unavailable
}

var historyOp = fanOut[[]byte, []partitionHistory]{
	"history of an ID",
	func(ctx context.Context, n *leaderView, id []byte) (parts []partitionHistory, _ error) {
		ctx, cancel := context.WithTimeout(ctx, historyTimeout)
		defer cancel()
		for _, number := range slices.Sorted(maps.Keys(n.parts)) {
			parts = append(parts, historyIn(ctx, n.parts[number], number, string(id)))
		}
		return parts, nil
	},
}

// scope checks the query, removes the quotes around its ID, and returns the partitions to ask.
func (q *HistoryQuery) scope(image *metadata.Image) (scope, error) {
	if q.ID = string(batch.WithoutQuotes([]byte(q.ID))); q.ID == "" {
		return scope{}, fmt.Errorf("%w: a history needs a schedule ID", ErrBadFilter)
	}
	allows := TopicFilter(func(topic string) bool {
		return !image.Topic(topic).Internal && (q.Allows == nil || q.Allows(topic))
	})
	return allows.scopeOf(image, q.Topic, -1), nil
}

// HistoryOf returns what happened to a schedule ID. The result has an element for each topic of the
// query, in name order, even if the topic has no events.
func (c *Operations) HistoryOf(ctx context.Context, q HistoryQuery) ([]History, error) {
	s, err := q.scope(c.node.Image())
	if err != nil {
		return nil, err
	}
	g, err := historyOp.begin(ctx, c, s, []byte(q.ID))
	if err == nil {
		err = g.runPartial(ctx, leaderTimeout)
	}
	if err != nil {
		return nil, err
	}
	parts := map[metadata.PartitionNumber]partitionHistory{}
	for _, part := range slices.Concat(g.responses...) {
		parts[part.Number] = part
	}
	return mergeHistories(c.node, g.image, s, func(t *metadata.Topic, i int32) partitionHistory {
		part, ok := parts[t.Partitions[i].Number]
		if ok {
			return part
		}
		view := g.b.View() // A single node responds for all partitions.
		switch leader := view.Leadership(t.Partitions[i].Group).Node; {
		case slices.Contains(g.older, leader):
			part.Cause = fmt.Sprintf("its leader, broker %d, runs a version without history", leader)
		case leader == topology.NoNode || view.LacksQuorum(t.Partitions[i].Group):
			part.Cause = "it has no leader"
		default:
			part.Cause = fmt.Sprintf("its leader, broker %d, did not respond", leader)
		}
		return part
	})
}

// historyIn reads the history of one partition.
func historyIn(
	ctx context.Context, part ledPartition, number metadata.PartitionNumber, id string,
) partitionHistory {
	if part.err != nil {
		return partitionHistory{Number: number, Cause: causeOf(part.err)}
	}
	h, err := part.History(ctx, id)
	out := partitionHistory{Number: number, Since: h.Since, IsTruncated: h.IsTruncated}
	if err == nil && part.Schedule() != nil {
		out.Pending, err = pendingWithID(part.Partition, id)
	}
	if err != nil {
		return partitionHistory{Number: number, Cause: causeOf(err)}
	}
	for _, e := range h.Events[max(len(h.Events)-history.EventsMax-1, 0):] {
		e.Partition = part.Index()
		out.Events = append(out.Events, e)
	}
	return out
}

// pendingWithID returns the pending records of a partition that have a schedule ID.
func pendingWithID(part *partition.Partition, id string) (records []wireRecord, _ error) {
	entries, err := part.Schedule().PendingByID(id)
	if err != nil || len(entries) == 0 {
		return nil, err
	}
	for i, isDelivering := range part.Schedule().Delivering(entries) {
		r, _, err := read(part, entries[i])
		if errors.Is(err, errNoLongerPending) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if isDelivering {
			r.State = StateDelivering
		}
		records = append(records, recordToWire(r))
	}
	return records, nil
}

// causeOf describes why a partition is unavailable. The error itself may contain file paths.
func causeOf(err error) string {
	is := func(kind error) bool { return errors.Is(err, kind) }
	switch {
	case is(timer.ErrIndexBehind), is(context.DeadlineExceeded), is(context.Canceled):
		return "its schedule index is still catching up"
	case is(partition.ErrNotLeader), is(timer.ErrNotLeader):
		return "its leader is changing"
	case is(partition.ErrOffline):
		return "it is offline"
	case is(partition.ErrClosed), is(timer.ErrClosed):
		return "it is being closed"
	case is(partition.ErrStorage), log.IsTransient(err):
		return "its server has run out of disk space or file descriptors"
	default:
		return "its data cannot be read; see the server's /health"
	}
}

// mergeHistories combines the partitions of each topic in a scope.
func mergeHistories(
	n Node, image *metadata.Image, s scope, partOf func(t *metadata.Topic, i int32) partitionHistory,
) (histories []History, _ error) {
	topics, err := s.topics(image)
	for _, t := range topics {
		keepMs := t.Config.HistoryMs
		h := History{Topic: t.Name, IsOff: keepMs == 0}
		h.Since = clock.ToMs(n.Clock().Now()) - clock.UnixMs(keepMs)
		var events [][]history.Event
		for i := range int32(len(t.Partitions)) {
			part := partOf(t, i)
			if part.Cause != "" {
				h.Unavailable = append(h.Unavailable, UnavailablePartition{i, part.Cause})
			}
			if len(part.Events) > 0 {
				events = append(events, part.Events)
			}
			for j := range part.Pending {
				h.Pending = append(h.Pending, part.Pending[j].record())
			}
			h.Since, h.IsTruncated = max(h.Since, part.Since), h.IsTruncated || part.IsTruncated
		}
		merged, isTruncated := history.Merge(events)
		h.Events, h.IsTruncated = merged, h.IsTruncated || isTruncated
		histories = append(histories, h)
	}
	return histories, err
}
