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

// Cluster runs the operations of this package on the leaders of all affected partitions. A
// partition without a leader is never silently skipped. It causes ErrUnavailable, or the result
// lists unreachable brokers.
type Cluster struct {
	broker       *cluster.Broker
	node         Node
	pausesAtOnce int
}

var (
	listOp = fanOut[wireFilter, wirePage]{"list pending", listAsLeader}
	// browseOp is listOp for a filter with Recurring or ByDue. An older broker refuses it.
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
			return q.count(ctx, n, "")
		},
	}
	getOp = fanOut[Command, wireRecord]{
		"get pending", func(_ context.Context, n *leaderView, o Command) (wireRecord, error) {
			r, err := Get(n, o.Topic, o.Partition, o.Position)
			return recordToWire(r), err
		},
	}
	countOp = fanOut[string, []Count]{
		"count pending", func(ctx context.Context, n *leaderView, topic string) ([]Count, error) {
			return CountByPartition(ctx, n, topic)
		},
	}
	histogramOp = fanOut[timer.UnixMs, Histogram]{
		"count pending by due",
		func(ctx context.Context, n *leaderView, now timer.UnixMs) (Histogram, error) {
			return CountByDue(ctx, n, "", now, ScanMax)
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
			return struct{}{}, InParallel(len(numbers), n.atOnce, func(i int) error {
				return n.parts[numbers[i]].Pause(ctx, pause)
			})
		},
	}
)

func listAsLeader(ctx context.Context, n *leaderView, f wireFilter) (wirePage, error) {
	records, next, err := List(ctx, n, f.filter())
	return pageToWire(records, next), err
}

// NewCluster registers the RPC handlers with which a broker serves the partitions that it leads.
// pausesAtOnce bounds the partitions that are paused concurrently.
func NewCluster(b *cluster.Broker, n Node, pausesAtOnce int) *Cluster {
	c := &Cluster{b, n, pausesAtOnce}
	listOp.serve(c)
	browseOp.serve(c)
	matchOp.serve(c)
	timelineOp.serve(c)
	getOp.serve(c)
	countOp.serve(c)
	histogramOp.serve(c)
	executeOp.serve(c)
	pauseOp.serve(c)
	overdueOp.serve(c)
	expiredOp.serve(c)
	historyOp.serve(c)
	return c
}

// List is the cluster-wide form of the function List. The read limits of a page apply to each
// leader.
func (c *Cluster) List(ctx context.Context, f Filter) (records []Record, next string, err error) {
	if _, err := f.check(); err != nil {
		return nil, "", err
	}
	op := listOp
	if f.Recurring || f.ByDue {
		op = browseOp
	}
	pages, err := op.gather(ctx, c, f.Allows.scopeOf(c.node.Image(), f.Topic, f.Partition),
		filterToWire(f))
	if err != nil {
		return nil, "", err
	}
	return mergePages(&f, pages)
}

// Browse is like List, but leaves out the partitions whose leaders do not respond quickly.
func (c *Cluster) Browse(ctx context.Context, f Filter) (page Page, _ error) {
	if _, err := f.check(); err != nil {
		return page, err
	}
	s := f.Allows.scopeOf(c.node.Image(), f.Topic, f.Partition)
	pages, unreachable, err := browseOp.gatherSome(ctx, c, s, filterToWire(f), nil)
	if page.Unreachable = unreachable; err == nil {
		page.Records, page.Next, err = mergePages(&f, pages)
	}
	return page, err
}

// Match is the cluster-wide form of the function Match.
func (c *Cluster) Match(ctx context.Context, f Filter) (Matches, error) {
	f.ByDue = false
	if _, err := f.check(); err != nil {
		return Matches{}, err
	}
	s := f.Allows.scopeOf(c.node.Image(), f.Topic, f.Partition)
	responses, unreachable, err := matchOp.gatherSome(ctx, c, s, filterToWire(f), nil)
	if err != nil {
		return Matches{}, err
	}
	m, err := mergeMatches(responses)
	m.Unreachable = unreachable
	return m, err
}

// CountByTime is the cluster-wide form of the function CountByTime.
func (c *Cluster) CountByTime(
	ctx context.Context, topic string, allows TopicFilter, r TimeRange,
) (Timeline, error) {
	q, s := timelineRequest{Range: r}, allows.scopeOf(c.node.Image(), topic, -1)
	parts, unreachable, err := timelineOp.gatherSome(ctx, c, s, q, nil)
	largest, isComplete := largestTopics(parts)
	if err == nil && !isComplete {
		q.Topics = largest
		parts, unreachable, err = timelineOp.gatherSome(ctx, c, s, q, unreachable)
	}
	t := mergeTimeline(r, parts, largest)
	t.Unreachable = unreachable
	return t, err
}

// Get runs the function Get on the partition's leader.
func (c *Cluster) Get(topic string, index int32, p entry.Position) (Record, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*leaderTimeout)
	defer cancel()
	r, err := callLeader(ctx, c, getOp, Command{Topic: topic, Partition: index, Position: p})
	return r.record(), err
}

// Execute runs the function Execute on the partition's leader. After ErrUnavailable it is unknown
// whether the command has taken effect.
func (c *Cluster) Execute(ctx context.Context, o Command) (Result, error) {
	// An older leader would report an unknown operation as its own fault.
	if level := c.node.Image().Level(); o.Op >= PauseRecord && level < metadata.Release040Level {
		return Result{}, fmt.Errorf("%w: pausing or resuming a record needs feature level %d, and the "+
			"cluster is at level %d; upgrade all brokers, then run chronos cluster upgrade",
			ErrUnavailable, metadata.Release040Level, level)
	}
	return callLeader(ctx, c, executeOp, o)
}

func (r Result) isDone() bool { return r.Done }

// callLeader sends a request to the leader of the command's partition.
func callLeader[A any](
	ctx context.Context, c *Cluster, e fanOut[Command, A], o Command,
) (a A, err error) {
	if o.Topic == "" { // A scope would treat this as all topics.
		return a, fmt.Errorf("%w: no topic was given", metadata.ErrUnknownTopic)
	}
	responses, err := e.gather(ctx, c, scope{Topic: o.Topic, Partition: max(o.Partition, 0)}, o)
	if err != nil {
		return a, err
	}
	return responses[0], nil
}

// CountByPartition is the cluster-wide form of the function CountByPartition. With an error it also
// returns the counts that did arrive.
func (c *Cluster) CountByPartition(
	ctx context.Context, topic string, allows TopicFilter,
) ([]Count, error) {
	responses, err := countOp.gather(ctx, c, allows.scopeOf(c.node.Image(), topic, -1), topic)
	counts := slices.Concat(responses...)
	slices.SortFunc(counts, func(a, b Count) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return counts, err
}

// CountByDue is the cluster-wide form of the function CountByDue. Each leader scans about ScanMax
// entries at most.
func (c *Cluster) CountByDue(
	ctx context.Context, topic string, allows TopicFilter, now timer.UnixMs,
) (Histogram, error) {
	responses, err := histogramOp.gather(ctx, c, allows.scopeOf(c.node.Image(), topic, -1), now)
	h := newHistogram()
	for _, one := range responses {
		h.Add(one)
	}
	return h, err
}

// growthsMax bounds how often Pause restarts because partitions were added concurrently.
const growthsMax = 3

// Pause pauses or resumes a topic. After an error, the change is in effect in the partitions that
// were reachable.
func (c *Cluster) Pause(ctx context.Context, topic string, pause bool) error {
	if topic == "" {
		return fmt.Errorf("%w: no topic was given", metadata.ErrUnknownTopic)
	}
	for range growthsMax {
		had := c.partitionsOf(topic)
		_, err := pauseOp.gather(ctx, c, scope{Topic: topic, Partition: -1}, pause)
		if err == nil {
			// Partitions that are added after this point copy the new state from the existing ones.
			err = c.Sync(ctx)
		}
		if err != nil || c.partitionsOf(topic) == had {
			return err
		}
	}
	return fmt.Errorf("%w: partitions keep being added to topic %s; retry the request", ErrUnavailable,
		topic)
}

func (c *Cluster) partitionsOf(topic string) int {
	if t := c.node.Image().Topic(topic); t != nil {
		return len(t.Partitions)
	}
	return 0
}

// PauseNewPartitions pauses the partitions from index from onwards, if one of the topic's older
// partitions is paused.
func (c *Cluster) PauseNewPartitions(ctx context.Context, topic string, from int32) error {
	isPaused := func() (bool, error) {
		counts, err := c.CountByPartition(ctx, topic, nil)
		if slices.ContainsFunc(counts, func(c Count) bool { return c.Paused && c.Partition < from }) {
			return true, nil
		}
		return false, err
	}
	if paused, err := isPaused(); !paused {
		return err
	}
	added := scope{Topic: topic, Partition: -1, From: from}
	if _, err := pauseOp.gather(ctx, c, added, true); err != nil {
		return err
	}
	if paused, err := isPaused(); paused || err != nil {
		return err
	}
	_, err := pauseOp.gather(ctx, c, added, false) // The topic was resumed concurrently.
	return err
}

// Sync waits for the newest metadata.
func (c *Cluster) Sync(ctx context.Context) error {
	err := cluster.ErrNoMetadataQuorum
	if !c.broker.View().LacksQuorum(metadata.MetadataGroup) {
		err = c.broker.Sync(ctx)
	}
	if errors.Is(err, cluster.ErrNoMetadataQuorum) {
		return fmt.Errorf("%w: the metadata has no quorum, so the list of partitions is unknown; run "+
			"chronos cluster status to see which brokers are down", ErrUnavailable)
	}
	return err
}
