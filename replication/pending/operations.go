package pending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// Operations runs each operation on the leaders of all affected partitions. No partition is
// silently skipped. It causes an error, or the result has it in its Gaps.
type Operations struct {
	peers        *cluster.Peers
	node         Node
	pausesAtOnce int
}

// Gaps says what a result leaves out.
type Gaps struct {
	// Unreachable lists the brokers whose partitions are missing.
	Unreachable []int32
	// Offline names the offline partitions of a single node, up to offlineNamedMax.
	Offline []string
	// IsLagging says that an index had not applied all acknowledged batches in time. The result may
	// lack records, or have cancelled ones.
	IsLagging bool
}

var (
	listOp = fanOut[wireFilter, wirePage]{"list pending", listAsLeader}
	// browseOp is listOp under a second name, which only version 0.7.0 calls.
	browseOp = fanOut[wireFilter, wirePage]{"browse pending", listAsLeader}
	matchOp  = fanOut[wireFilter, wireMatches]{
		"count matching pending",
		func(ctx context.Context, n *leaderView, f wireFilter) (wireMatches, error) {
			return matchByPartition(ctx, n, f.filter())
		},
	}
	timelineOp = fanOut[timelineRequest, timelinePart]{
		"count pending by time",
		func(ctx context.Context, n *leaderView, q timelineRequest) (timelinePart, error) {
			return q.count(ctx, n)
		},
	}
	getOp = fanOut[Command, wireRecord]{
		"get pending", func(_ context.Context, n *leaderView, o Command) (wireRecord, error) {
			r, err := Get(n, o.Topic, o.Partition, o.Position)
			return recordToWire(r), err
		},
	}
	countOp = fanOut[string, []wireCount]{
		"count pending", func(ctx context.Context, n *leaderView, topic string) ([]wireCount, error) {
			counts, err := CountByPartition(ctx, n, topic)
			return countsToWire(counts), err
		},
	}
	histogramOp = fanOut[timer.UnixMs, wireHistogram]{
		"count pending by due",
		func(ctx context.Context, n *leaderView, now timer.UnixMs) (wireHistogram, error) {
			h, err := CountByDue(ctx, n, "", now, ScanMax)
			return wireHistogram{h, h.IsLagging}, err
		},
	}
	executeOp = fanOut[Command, Result]{
		"steer", func(ctx context.Context, n *leaderView, o Command) (Result, error) {
			r, err := Execute(ctx, n, o)
			n.isDone = r.Done
			return r, err
		},
	}
	pauseOp = fanOut[bool, struct{}]{
		"pause", func(ctx context.Context, n *leaderView, pause bool) (struct{}, error) {
			numbers := slices.Sorted(maps.Keys(n.parts))
			return struct{}{}, inParallel(len(numbers), n.atOnce, func(i int) error {
				part := n.parts[numbers[i]]
				if part.err != nil {
					return part.err
				}
				return part.Pause(ctx, pause)
			})
		},
	}
)

func listAsLeader(ctx context.Context, n *leaderView, f wireFilter) (wirePage, error) {
	l := newLister(ctx, new(f.filter()))
	next, err := l.run(n)
	page := pageToWire(l.records, next)
	page.IsLagging, page.IsBound = l.isLagging, f.Reach != nil
	return page, err
}

func isPageLagging(page wirePage) bool { return page.IsLagging }

// NewOperations also registers the RPC handlers with which a broker serves the partitions that it
// leads. pausesAtOnce bounds the partitions that are paused concurrently.
func NewOperations(peers *cluster.Peers, n Node, pausesAtOnce int) *Operations {
	c := &Operations{peers, n, pausesAtOnce}
	if peers.Broker() == nil {
		return c
	}
	listOp.serve(c)
	browseOp.serve(c)
	matchOp.serve(c)
	timelineOp.serve(c)
	getOp.serve(c)
	countOp.serve(c)
	histogramOp.serve(c)
	executeOp.serve(c)
	cancelIDOp.serve(c)
	cancelCountedOp.serve(c)
	endedOp.serve(c)
	pauseOp.serve(c)
	overdueOp.serve(c)
	expiredOp.serve(c)
	historyOp.serve(c)
	olderHistoryOp.serve(c)
	unusedOp.serve(c)
	return c
}

// ListPending merges the leaders' results of List. The read limits of a page apply to each leader.
func (c *Operations) ListPending(ctx context.Context, f Filter) (page Page, _ error) {
	if _, err := f.check(); err != nil {
		return page, err
	}
	s := f.Allows.scopeOf(c.node.Image(), f.Topic, f.Partition)
	pages, gaps, err := listOp.gather(ctx, c, s, filterToWire(f))
	gaps.IsLagging = slices.ContainsFunc(pages, isPageLagging)
	page.Gaps = gaps
	if err == nil {
		page.Records, page.Next, err = mergePages(&f, pages)
	}
	return page, err
}

// BrowsePending is like ListPending, but leaves out the leaders that do not respond quickly.
func (c *Operations) BrowsePending(ctx context.Context, f Filter) (page Page, _ error) {
	if _, err := f.check(); err != nil {
		return page, err
	}
	s := f.Allows.scopeOf(c.node.Image(), f.Topic, f.Partition)
	pages, gaps, err := listOp.gatherSome(ctx, c, s, filterToWire(f), nil)
	gaps.IsLagging = slices.ContainsFunc(pages, isPageLagging)
	page.Gaps = gaps
	if err == nil {
		page.Records, page.Next, err = mergePages(&f, pages)
	}
	return page, err
}

// MatchPending counts the records that a list would return, as far as the read limits of one page
// allow. It reads the records only for a filter by key. It ignores the filter's order and limit.
func (c *Operations) MatchPending(ctx context.Context, f Filter) (Matches, error) {
	f.ByDue, f.Limit = false, LimitMax
	if _, err := f.check(); err != nil {
		return Matches{}, err
	}
	s := f.Allows.scopeOf(c.node.Image(), f.Topic, f.Partition)
	responses, gaps, err := matchOp.gatherSome(ctx, c, s, filterToWire(f), nil)
	if err != nil {
		return Matches{}, err
	}
	parts, next, err := mergeMatches(responses)
	m := Matches{Next: next, Gaps: gaps}
	for i := range parts {
		m.Matched += parts[i].Matched
	}
	m.IsLagging = slices.ContainsFunc(responses, func(r wireMatches) bool { return r.IsLagging })
	return m, err
}

// PendingTimeline builds the timeline of a topic, or of all topics if topic is empty. The counts
// are exact up to ScanMax pending records. A bucket gets an estimate only if it has a record.
func (c *Operations) PendingTimeline(
	ctx context.Context, topic string, allows TopicFilter, r TimeRange,
) (Timeline, error) {
	q, s := timelineRequest{Range: r}, allows.scopeOf(c.node.Image(), topic, -1)
	parts, gaps, err := timelineOp.gatherSome(ctx, c, s, q, nil)
	largest, isComplete := largestTopics(parts)
	if err == nil && !isComplete {
		q.Topics = largest
		parts, gaps, err = timelineOp.gatherSome(ctx, c, s, q, gaps.Unreachable)
	}
	t := mergeTimeline(r, parts, largest)
	t.Gaps = gaps
	t.IsLagging = slices.ContainsFunc(parts, func(p timelinePart) bool { return p.IsLagging })
	return t, err
}

// GetPending runs the function Get on the partition's leader.
func (c *Operations) GetPending(topic string, index int32, p entry.Position) (Record, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*leaderTimeout)
	defer cancel()
	r, err := callLeader(ctx, c, getOp, Command{Topic: topic, Partition: index, Position: p})
	return r.record(), err
}

// Execute runs the function Execute on the partition's leader. After ErrUnavailable it is unknown
// whether the command has taken effect.
func (c *Operations) Execute(ctx context.Context, o Command) (Result, error) {
	return callLeader(ctx, c, executeOp, o)
}

func (r Result) isDone() bool { return r.Done }

// callLeader sends a request to the leader of the command's partition.
func callLeader[A any](
	ctx context.Context, c *Operations, e fanOut[Command, A], o Command,
) (a A, err error) {
	if o.Topic == "" { // A scope would treat this as all topics.
		return a, fmt.Errorf("%w: no topic was given", metadata.ErrUnknownTopic)
	}
	responses, _, err := e.gather(ctx, c, scope{Topic: o.Topic, Partition: max(o.Partition, 0)}, o)
	if err != nil {
		return a, err
	}
	return responses[0], nil
}

// CountPending is CountAllowedPending for a caller that cannot show gaps. A missing partition is
// an error.
func (c *Operations) CountPending(ctx context.Context, topic string) ([]Count, error) {
	counts, gaps, err := c.CountAllowedPending(ctx, topic, nil)
	if err == nil && len(gaps.Offline) > 0 {
		err = fmt.Errorf("%w: partition %s is offline", ErrUnavailable, gaps.Offline[0])
	}
	return counts, err
}

// CountAllowedPending merges the leaders' results of CountByPartition. With an error it also
// returns the counts that did arrive.
func (c *Operations) CountAllowedPending(
	ctx context.Context, topic string, allows TopicFilter,
) ([]Count, Gaps, error) {
	responses, gaps, err := countOp.gather(ctx, c, allows.scopeOf(c.node.Image(), topic, -1), topic)
	var counts []Count
	for _, w := range slices.Concat(responses...) {
		counts = append(counts, w.count())
	}
	gaps.IsLagging = slices.ContainsFunc(counts, func(c Count) bool { return c.IsLagging })
	slices.SortFunc(counts, func(a, b Count) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return counts, gaps, err
}

// PendingHistogram adds up the leaders' results of CountByDue. Each leader scans about ScanMax
// entries at most.
func (c *Operations) PendingHistogram(
	ctx context.Context, topic string, allows TopicFilter, now timer.UnixMs,
) (Histogram, error) {
	responses, gaps, err := histogramOp.gather(ctx, c, allows.scopeOf(c.node.Image(), topic, -1), now)
	h := newHistogram()
	h.Gaps = gaps
	for _, one := range responses {
		h.Add(one.Histogram)
		h.IsLagging = h.IsLagging || one.Lagging
	}
	return h, err
}

// growthsMax bounds how often PauseTopic restarts because partitions were added concurrently.
const growthsMax = 3

// PauseTopic pauses or resumes a topic. After an error, the change is in effect in the partitions
// that were reachable.
func (c *Operations) PauseTopic(ctx context.Context, topic string, pause bool) error {
	if topic == "" {
		return fmt.Errorf("%w: no topic was given", metadata.ErrUnknownTopic)
	}
	for range growthsMax {
		had := c.partitionsOf(topic)
		_, _, err := pauseOp.gather(ctx, c, scope{Topic: topic, Partition: -1}, pause)
		if err == nil {
			// Partitions that are added after this point copy the new state from the existing ones.
			err = c.SyncPartitions(ctx)
		}
		if err != nil || c.partitionsOf(topic) == had {
			return err
		}
	}
	return fmt.Errorf("%w: partitions keep being added to topic %s; retry the request", ErrUnavailable,
		topic)
}

func (c *Operations) partitionsOf(topic string) int {
	if t := c.node.Image().Topic(topic); t != nil {
		return len(t.Partitions)
	}
	return 0
}

// PauseNewPartitions pauses the partitions from index from onwards, if one of the topic's older
// partitions is paused.
func (c *Operations) PauseNewPartitions(ctx context.Context, topic string, from int32) error {
	isPaused := func() (bool, error) {
		counts, err := c.CountPending(ctx, topic)
		if slices.ContainsFunc(counts, func(c Count) bool { return c.Paused && c.Partition < from }) {
			return true, nil
		}
		if slices.ContainsFunc(counts, func(c Count) bool { return c.Partition < from }) {
			return false, nil // A pause that has succeeded is in every partition.
		}
		return false, err
	}
	if paused, err := isPaused(); !paused {
		return err
	}
	added := scope{Topic: topic, Partition: -1, From: from}
	if _, _, err := pauseOp.gather(ctx, c, added, true); err != nil {
		return err
	}
	if paused, err := isPaused(); paused || err != nil {
		return err
	}
	_, _, err := pauseOp.gather(ctx, c, added, false) // The topic was resumed concurrently.
	return err
}

// SyncPartitions waits for the newest metadata, and so for the current list of partitions.
func (c *Operations) SyncPartitions(ctx context.Context) error {
	err := cluster.ErrNoMetadataQuorum
	if b := c.peers.Broker(); b == nil || !b.View().LacksQuorum(metadata.MetadataGroup) {
		err = c.peers.Sync(ctx)
	}
	if errors.Is(err, cluster.ErrNoMetadataQuorum) {
		return fmt.Errorf("%w: the metadata has no quorum, so the list of partitions is unknown; run "+
			"chronos cluster status to see which brokers are down", ErrUnavailable)
	}
	return err
}
