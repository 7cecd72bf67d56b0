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
	Cursor string // the Next of the previous page; needs Topic
}

// History is what happened to a schedule ID in one topic.
type History struct {
	Topic string
	ID    string // without quotes
	IsOff bool   // the topic keeps no history
	// Since is the time from which the available partitions lack no event. Some of them may have
	// earlier events.
	Since       timer.UnixMs
	Events      []history.Event // oldest first
	IsTruncated bool            // older events are left out
	Next        string          // the cursor of the older events, if they can be read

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

// olderHistory asks for a page other than the first.
type olderHistory struct {
	ID     []byte                   `json:"ID"`
	Before map[int32]history.Bounds `json:"Before"` // by partition index
}

var (
	historyOp = fanOut[[]byte, []partitionHistory]{
		"history of an ID",
		func(ctx context.Context, n *leaderView, id []byte) ([]partitionHistory, error) {
			return historyAsLeader(ctx, n, olderHistory{ID: id})
		},
	}
	olderHistoryOp = fanOut[olderHistory, []partitionHistory]{
		"older history of an ID", historyAsLeader,
	}
)

func historyAsLeader(
	ctx context.Context, n *leaderView, q olderHistory,
) (parts []partitionHistory, _ error) {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	for _, number := range slices.Sorted(maps.Keys(n.parts)) {
		parts = append(parts, historyIn(ctx, n.parts[number], number, &q))
	}
	return parts, nil
}

// scope checks the query, removes the quotes around its ID, and returns the partitions to ask.
func (q *HistoryQuery) scope(image *metadata.Image) (scope, error) {
	q.ID = string(batch.WithoutQuotes([]byte(q.ID)))
	if q.ID == "" {
		return scope{}, fmt.Errorf("%w: a history needs a schedule ID", ErrBadFilter)
	}
	if q.Cursor != "" && q.Topic == "" {
		return scope{}, fmt.Errorf("%w: a history's cursor needs its topic", ErrBadFilter)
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
	at, err := parseHistoryCursor(q.Cursor)
	switch {
	case err != nil:
		return nil, err
	case q.Cursor == "":
		return gatherHistories(ctx, c, s, historyOp, []byte(q.ID), q.ID, at)
	default:
		return gatherHistories(ctx, c, s, olderHistoryOp, olderHistory{[]byte(q.ID), at.before}, q.ID, at)
	}
}

func gatherHistories[Q any](
	ctx context.Context, c *Operations, s scope, op fanOut[Q, []partitionHistory], body Q, id string,
	at historyCursor,
) ([]History, error) {
	g := op.newGathering(c, s, body)
	if err := g.runPartial(ctx, leaderTimeout); err != nil {
		return nil, err
	}
	parts := map[metadata.PartitionNumber]partitionHistory{}
	for _, part := range slices.Concat(responsesOf[[]partitionHistory](g)...) {
		parts[part.Number] = part
	}
	partOf := func(t *metadata.Topic, i int32) partitionHistory {
		part, ok := parts[t.Partitions[i].Number]
		if ok {
			return part
		}
		view := g.b.View() // A single node responds for all partitions.
		switch leader := view.Leadership(t.Partitions[i].Group).Node; {
		case leader == topology.NoNode || view.LacksQuorum(t.Partitions[i].Group):
			part.Cause = "it has no leader"
		default:
			part.Cause = fmt.Sprintf("its leader, broker %d, did not respond", leader)
		}
		return part
	}
	topics, err := s.topics(g.image)
	histories := make([]History, len(topics))
	for i, t := range topics {
		histories[i] = mergeHistory(c.node, t, at, partOf)
		histories[i].ID = id
	}
	return histories, err
}

// historyIn reads the history of one partition.
func historyIn(
	ctx context.Context, part ledPartition, number metadata.PartitionNumber, q *olderHistory,
) partitionHistory {
	if part.err != nil {
		return partitionHistory{Number: number, Cause: causeOf(part.err)}
	}
	id := string(q.ID)
	h, err := part.History(ctx, id, boundsOf(q.Before, part.Index()))
	out := partitionHistory{Number: number, Since: h.Since, IsTruncated: h.IsTruncated}
	if err == nil && part.Schedule() != nil {
		out.Pending, err = pendingWithID(part.Partition, id)
	}
	if err != nil {
		return partitionHistory{Number: number, Cause: causeOf(err)}
	}
	for _, e := range history.Newest(h.Events) {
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

// mergeHistory combines the partitions of a topic into the page at a cursor.
func mergeHistory(
	n Node, t *metadata.Topic, at historyCursor,
	partOf func(t *metadata.Topic, i int32) partitionHistory,
) History {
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
		h.Since = max(h.Since, part.Since)
		h.IsTruncated = h.IsTruncated || part.IsTruncated || len(part.Events) > history.EventsMax
	}
	page, passed, isTruncated := history.Merge(events)
	h.Events, h.IsTruncated = page, h.IsTruncated || isTruncated
	// Each cursor leaves out more than the previous one, so the pages end.
	if h.IsTruncated && len(passed) > 0 {
		h.Next = at.after(passed).String()
	}
	return h
}
