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

// Cluster does what the functions of this package do, at the leaders of all partitions. One without
// a leader is ErrUnavailable, and never left out.
type Cluster struct {
	broker       *cluster.Broker
	node         Node
	pausesAtOnce int
}

var (
	listErrand = errand[wireFilter, wirePage]{
		"list pending", func(ctx context.Context, n *led, f wireFilter) (wirePage, error) {
			records, next, err := List(ctx, n, f.filter())
			return pageToWire(records, next), err
		},
	}
	getErrand = errand[Order, wireRecord]{
		"get pending", func(_ context.Context, n *led, o Order) (wireRecord, error) {
			r, err := Get(n, o.Topic, o.Partition, o.Position)
			return recordToWire(r), err
		},
	}
	countErrand = errand[string, []Count]{
		"count pending", func(ctx context.Context, n *led, topic string) ([]Count, error) {
			return CountByPartition(ctx, n, topic)
		},
	}
	histogramErrand = errand[timer.UnixMs, Histogram]{
		"count pending by due", func(ctx context.Context, n *led, now timer.UnixMs) (Histogram, error) {
			return CountByDue(ctx, n, "", now, ScanMax)
		},
	}
	steerErrand = errand[Order, Result]{
		"steer", func(ctx context.Context, n *led, o Order) (Result, error) {
			r, err := Steer(ctx, n, o)
			n.isDone = r.Done
			return r, err
		},
	}
	pauseErrand = errand[bool, struct{}]{
		"pause", func(ctx context.Context, n *led, pause bool) (struct{}, error) {
			numbers := slices.Sorted(maps.Keys(n.parts))
			return struct{}{}, InParallel(len(numbers), n.atOnce, func(i int) error {
				return n.parts[numbers[i]].Pause(ctx, pause)
			})
		},
	}
)

// NewCluster makes a broker answer for the partitions that it leads. It pauses so many at once.
func NewCluster(b *cluster.Broker, n Node, pausesAtOnce int) *Cluster {
	c := &Cluster{b, n, pausesAtOnce}
	listErrand.serve(c)
	getErrand.serve(c)
	countErrand.serve(c)
	histogramErrand.serve(c)
	steerErrand.serve(c)
	pauseErrand.serve(c)
	return c
}

// List is the function of that name. Each leader makes a page, so it may read that much.
func (c *Cluster) List(ctx context.Context, f Filter) (records []Record, next string, err error) {
	if _, err := f.check(); err != nil {
		return nil, "", err
	}
	pages, err := listErrand.gather(ctx, c, scope{Topic: f.Topic, Partition: f.Partition},
		filterToWire(f))
	if err != nil {
		return nil, "", err
	}
	return mergePages(&f, pages)
}

// Get is the function of that name.
func (c *Cluster) Get(topic string, index int32, p entry.Position) (Record, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*leaderPatience)
	defer cancel()
	r, err := askOne(ctx, c, getErrand, Order{Topic: topic, Partition: index, Position: p})
	return r.record(), err
}

// Steer is the function of that name. After ErrUnavailable, too, the order may be done or not.
func (c *Cluster) Steer(ctx context.Context, o Order) (Result, error) {
	return askOne(ctx, c, steerErrand, o)
}

func (r Result) isDone() bool { return r.Done }

// askOne asks the leader of an order's partition.
func askOne[A any](ctx context.Context, c *Cluster, e errand[Order, A], o Order) (a A, err error) {
	if o.Topic == "" { // which a scope takes for all
		return a, fmt.Errorf("%w: none is named", metadata.ErrUnknownTopic)
	}
	answers, err := e.gather(ctx, c, scope{Topic: o.Topic, Partition: max(o.Partition, 0)}, o)
	if err != nil {
		return a, err
	}
	return answers[0], nil
}

// CountByPartition is the function of that name. With an error, it returns what it has heard.
func (c *Cluster) CountByPartition(ctx context.Context, topic string) ([]Count, error) {
	answers, err := countErrand.gather(ctx, c, scope{Topic: topic, Partition: -1}, topic)
	counts := slices.Concat(answers...)
	slices.SortFunc(counts, func(a, b Count) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return counts, err
}

// CountByDue is the function of that name, with ScanMax for each leader.
func (c *Cluster) CountByDue(
	ctx context.Context, topic string, now timer.UnixMs,
) (Histogram, error) {
	answers, err := histogramErrand.gather(ctx, c, scope{Topic: topic, Partition: -1}, now)
	h := newHistogram()
	for _, one := range answers {
		h.Add(one)
	}
	return h, err
}

// growthsMax bounds how often Pause begins again because the topic has grown meanwhile.
const growthsMax = 3

// Pause pauses or resumes a topic. After an error, the partitions that could be reached have it.
func (c *Cluster) Pause(ctx context.Context, topic string, pause bool) error {
	if topic == "" {
		return fmt.Errorf("%w: none is named", metadata.ErrUnknownTopic)
	}
	for range growthsMax {
		had := c.partitionsOf(topic)
		_, err := pauseErrand.gather(ctx, c, scope{Topic: topic, Partition: -1}, pause)
		if err == nil {
			// Who adds partitions after this finds the old ones as they are now.
			err = c.sync(ctx)
		}
		if err != nil || c.partitionsOf(topic) == had {
			return err
		}
	}
	return fmt.Errorf("%w: topic %s gets more partitions all the time; ask again", ErrUnavailable,
		topic)
}

func (c *Cluster) partitionsOf(topic string) int {
	if t := c.node.Image().Topic(topic); t != nil {
		return len(t.Partitions)
	}
	return 0
}

// PauseNewcomers pauses the partitions of a topic from an index on, if an older one is paused.
func (c *Cluster) PauseNewcomers(ctx context.Context, topic string, from int32) error {
	isPaused := func() (bool, error) {
		counts, err := c.CountByPartition(ctx, topic)
		if slices.ContainsFunc(counts, func(c Count) bool { return c.Paused && c.Partition < from }) {
			return true, nil
		}
		return false, err
	}
	if paused, err := isPaused(); !paused {
		return err
	}
	newcomers := scope{Topic: topic, Partition: -1, From: from}
	if _, err := pauseErrand.gather(ctx, c, newcomers, true); err != nil {
		return err
	}
	if paused, err := isPaused(); paused || err != nil {
		return err
	}
	_, err := pauseErrand.gather(ctx, c, newcomers, false) // It was resumed meanwhile.
	return err
}

// sync waits for the newest metadata.
func (c *Cluster) sync(ctx context.Context) error {
	err := cluster.ErrNoMajority
	if !c.broker.View().IsStranded(metadata.MetadataGroup) {
		err = c.broker.Sync(ctx)
	}
	if errors.Is(err, cluster.ErrNoMajority) {
		return fmt.Errorf("%w: most brokers do not answer, so it is not known which partitions there"+
			" are; chronos cluster status says which are missing", ErrUnavailable)
	}
	return err
}
