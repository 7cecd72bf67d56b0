package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

// This file compares the CPU time of a record on three and on twelve brokers. Each broker has the
// same partitions and requests in both, so with perfect scaling a record would cost the same.

const (
	scalingFew, scalingMany = "scaling, three brokers", "scaling, twelve brokers"
	manyBrokers             = 12
	ringTopic               = topicPrefix + "ring"
	// idGrowthMax is how many times as fast as a plain record's cost that with an ID may grow.
	idGrowthMax = 1.3
)

const (
	metricPaceKept = "share of the planned rate"
	metricRestCPU  = "CPU at rest"
)

// pace is the load of one broker. Each request has one batch for one partition.
type pace struct {
	name              string
	requests, records int // per second, and per request
}

// paces leave twelve brokers room on two CPUs. Near the limit, events share their wake-ups, and the
// dearest load would look too cheap.
var paces = []pace{{"single records", 10, 1}, {"batches of 100", 5, 100}}

func (p pace) costMetric(kind idKind) string { return p.name + ", " + string(kind) }

func (p pace) ratioMetric() string { return p.name + ", IDs to plain" }

func (b *bench) scalingRows() []row {
	few := row{
		name: scalingFew, run: b.runScaling, fresh: true, brokers: clusterSize,
		goals: []goal{absolute(metricPaceKept, 0.95)},
	}
	many := few
	many.name, many.brokers = scalingMany, manyBrokers
	for _, p := range paces {
		many.goals = append(many.goals, goal{
			metric: p.ratioMetric(), value: idGrowthMax,
			server: chronosName, row: suiteReminders + scalingFew,
		})
	}
	return []row{few, many}
}

// pacedCaller sends the requests of one broker, one at a time.
type pacedCaller struct {
	client     *kgo.Client
	partitions []int32
	values     [][]byte
	rng        *rand.Rand
	headers    map[idKind]func() headerList
	acked      map[idKind]int
}

// call sends each request at a random time within its period, so that the callers are not in step.
// A request that is late is sent at once, and keeps its size.
func (c *pacedCaller) call(ctx context.Context, p pace, kind idKind, length time.Duration) error {
	began, period := time.Now(), time.Second/time.Duration(p.requests)
	for i := range max(1, int(length/period)) {
		at := began.Add(time.Duration((float64(i) + c.rng.Float64()) * float64(period)))
		if err := wait(ctx, time.Until(at)); err != nil {
			return err
		}
		acks := kgo.AbortingFirstErrPromise(c.client)
		for n := range p.records {
			c.client.Produce(ctx, &kgo.Record{
				Partition: c.partitions[i%len(c.partitions)], Headers: c.headers[kind](),
				Value: c.values[(c.acked[kind]+n)%len(c.values)],
			}, acks.Promise())
		}
		if err := cmp.Or(c.client.Flush(ctx), acks.Err()); err != nil {
			return err
		}
		c.acked[kind] += p.records
	}
	return nil
}

// pacedCallers has one caller for each broker.
type pacedCallers []*pacedCaller

func (all pacedCallers) call(ctx context.Context, p pace, kind idKind, length time.Duration) error {
	callers, ctx := errgroup.WithContext(ctx)
	for _, c := range all {
		callers.Go(func() error { return c.call(ctx, p, kind, length) })
	}
	return callers.Wait()
}

func (all pacedCallers) acked(kind idKind) (sum int) {
	for _, c := range all {
		sum += c.acked[kind]
	}
	return sum
}

// runScaling measures all loads on the same brokers, because they are slow to start. Further
// clusters run beside a small one, until there are manyBrokers in all, because a request costs
// more on a machine that is nearly idle.
func (b *bench) runScaling(ctx context.Context, t *target) (err error) {
	clusters := make([]*target, manyBrokers/len(t.brokers))
	clusters[0] = t
	var starts errgroup.Group
	for i := 1; i < len(clusters); i++ {
		starts.Go(func() (err error) {
			clusters[i], err = b.startCluster(t.server, row{brokers: len(t.brokers)})
			return err
		})
	}
	var callers pacedCallers
	defer func() {
		for _, c := range callers {
			c.client.Close()
		}
		for _, c := range clusters[1:] {
			if c != nil {
				err = errors.Join(err, killAndRemove(c))
			}
		}
	}()
	if err := starts.Wait(); err != nil {
		return err
	}
	all := &target{}
	for _, c := range clusters {
		if err := createRingTopic(ctx, c); err != nil {
			return err
		}
		all.brokers = append(all.brokers, c.brokers...)
	}
	for _, c := range clusters {
		if callers, err = b.appendCallers(ctx, callers, c); err != nil {
			return err
		}
	}
	if err := b.measurePaces(ctx, all, callers); err != nil {
		return err
	}
	for i, own := range slices.Collect(slices.Chunk(callers, len(t.brokers))) {
		err = errors.Join(err, b.checkCounts(ctx, clusters[i], ringTopic,
			own.acked(withoutIDs), own.acked(withScheduleIDs)))
	}
	return err
}

// createRingTopic makes each broker the leader of two partitions, each in its own replica group,
// and a follower of four. Automatic placement does so only for three brokers, and gives each of
// twelve brokers twice the groups.
func createRingTopic(ctx context.Context, t *target) error {
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = ringTopic, -1, -1
	topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{
		{Name: configSchedules, Value: new("true")}, {Name: configMinInSync, Value: new("2")},
	}
	node := func(i int) int32 { return int32(1 + i%len(t.brokers)) }
	for i := range t.brokers {
		for second := 1; second < clusterSize; second++ {
			topic.ReplicaAssignment = append(topic.ReplicaAssignment,
				kmsg.CreateTopicsRequestTopicReplicaAssignment{
					Partition: int32(len(topic.ReplicaAssignment)),
					Replicas:  []int32{node(i), node(i + second), node(i + clusterSize - second)},
				})
		}
	}
	cl, err := t.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, cl)
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("create %s: %w", ringTopic, err)
	}
	return nil
}

// appendCallers adds a caller for each broker of a cluster. The result is valid even with an error.
func (b *bench) appendCallers(
	ctx context.Context, all pacedCallers, t *target,
) (pacedCallers, error) {
	l, err := t.awaitStable(ctx, ringTopic)
	if err != nil {
		return all, err
	}
	for _, led := range l.byNode {
		cl, err := t.client(kgo.DefaultProduceTopic(ringTopic), kgo.ManualFlushing(),
			kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerBatchCompression(kgo.NoCompression()))
		if err != nil {
			return all, err
		}
		all = append(all, &pacedCaller{
			client: cl, partitions: led, values: b.contents(idValueBytes),
			rng: rand.New(rand.NewPCG(1, uint64(len(all)))), acked: map[idKind]int{},
			headers: map[idKind]func() headerList{
				withoutIDs:      b.idHeaders(withoutIDs, len(all)),
				withScheduleIDs: b.idHeaders(withScheduleIDs, len(all)),
			},
		})
	}
	return all, nil
}

// measurePaces puts each load between two rests, and subtracts their mean. The cores of a resting
// cluster vary with the machine's speed, and can exceed those that a load adds.
func (b *bench) measurePaces(ctx context.Context, t *target, callers pacedCallers) error {
	// The pause counts as part of the load before it. A follower may learn of the last commit after
	// 250 ms, and index it a second later.
	const pause = 1250 * time.Millisecond
	length := b.length() * 3 / 5
	// The warm-up opens the connections and the files of every partition, and fills the directories.
	const warmUp = 400 * time.Millisecond
	if err := cmp.Or(callers.call(ctx, paces[0], withScheduleIDs, max(warmUp, b.length()/3)),
		callers.call(ctx, paces[0], withoutIDs, warmUp)); err != nil {
		return err
	}
	var rests []float64
	rest := func() error {
		u, err := exactUsage(t, func() error { return wait(ctx, b.length()/5) })
		rests = append(rests, u.cpu.Seconds()/u.wall.Seconds())
		return err
	}
	if err := errors.Join(wait(ctx, pause), rest()); err != nil {
		return err
	}
	longest, busiest := length, 0.0
	for _, p := range paces {
		costs := map[idKind]float64{}
		for _, kind := range []idKind{withoutIDs, withScheduleIDs} {
			before := callers.acked(kind)
			u, err := exactUsage(t, func() error {
				return errors.Join(callers.call(ctx, p, kind, length), wait(ctx, pause))
			})
			if err = errors.Join(err, rest()); err != nil {
				return err
			}
			resting := median(rests[len(rests)-2:])
			added := u.cpu.Seconds() - resting*u.wall.Seconds()
			costs[kind] = added / float64(callers.acked(kind)-before)
			b.record(p.costMetric(kind), costs[kind], unitMicros)
			took := u.wall - pause
			longest, busiest = max(longest, took), max(busiest, resting+added/took.Seconds())
		}
		b.record(p.ratioMetric(), costs[withScheduleIDs]/costs[withoutIDs], unitRatio)
	}
	b.record(metricPaceKept, length.Seconds()/longest.Seconds(), unitKept)
	b.record("CPU under the heaviest load", busiest, unitPercent)
	b.record(metricRestCPU, median(rests), unitPercent)
	b.record(metricRestCPU+", highest minus lowest", slices.Max(rests)-slices.Min(rests), unitPercent)
	return nil
}

// exactUsage calls do, and returns its duration and the CPU time of all nodes during the call.
func exactUsage(t *target, do func() error) (usage, error) {
	read := func() (u usage, _ error) {
		u.wall = time.Duration(time.Now().UnixNano())
		for _, n := range t.nodes() {
			cpu, err := exactCPU(n.Pid())
			if err != nil {
				return u, err
			}
			u.cpu += cpu
		}
		return u, nil
	}
	before, err := read()
	doErr := do()
	after, afterErr := read()
	return after.minus(before), errors.Join(err, doErr, afterErr)
}

// scalingTable has the growth of each cost, if both scaling rows have run.
func (rs *report) scalingTable() *table {
	t := newTable("CPU time for a record on 3 and 12 brokers, at the same load for each broker",
		"load", "server", "plain, 3", "12", "growth", "with an ID, 3", "12", "growth",
		"ratio of the growths")
	for _, p := range paces {
		for _, server := range []string{chronosName, otherName} {
			cells, growths := []string{p.name, server}, []float64{}
			for _, kind := range []idKind{withoutIDs, withScheduleIDs} {
				few := rs.find(suiteReminders+scalingFew, p.costMetric(kind))
				many := rs.find(suiteReminders+scalingMany, p.costMetric(kind))
				if few == nil || many == nil || len(few.values[server]) == 0 {
					break
				}
				from, to := few.values.median(server), many.values.median(server)
				growths = append(growths, to/from)
				cells = append(cells, unitMicros.format(from), unitMicros.format(to), formatFactor(to/from))
			}
			if len(growths) > 0 {
				t.add(append(cells, unitRatio.format(growths[1]/growths[0]))...)
			}
		}
	}
	t.note("The times are medians, for all brokers together and without their CPU time at rest.")
	return t
}
