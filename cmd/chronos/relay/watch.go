package relay

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/log/base/task"
)

// This file reads the metadata of both clusters.

const (
	watchInterval = time.Second
	watchTimeout  = 5 * time.Second
)

var quickRetries = []kgo.Opt{
	kgo.RequestRetries(3), kgo.MetadataMinAge(backoff.Min), kgo.DisableClientMetrics(),
	kgo.RetryBackoffFn(func(int) time.Duration { return backoff.Min }),
}

type leader struct{ broker, epoch int32 }

// topic is what a cluster's metadata says about a topic. cluster is empty without a response.
type topic struct {
	cluster  string
	id       [16]byte // zero before Kafka 2.8
	leaders  []leader // by partition
	replicas int16
	brokers  int // of the cluster
	err      error
}

func (t topic) identity() identity { return identity{t.cluster, hex.EncodeToString(t.id[:])} }

func (t topic) isMissing() bool { return errors.Is(t.err, kerr.UnknownTopicOrPartition) }

// view is the state of a route's topics.
type view struct {
	at             time.Duration // before the first request
	source, target topic
	written        map[string]topic // all topics of the target, by name
	sourceDown     time.Duration    // how long the source has failed
}

// describe returns an entry for each name. It creates no topic.
func describe(ctx context.Context, client kmsg.Requestor, names ...string) map[string]topic {
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	response, err := service.Metadata(ctx, client, names...)
	all := map[string]topic{}
	for _, name := range names {
		all[name] = topic{err: cmp.Or[error](err, kerr.LeaderNotAvailable)}
	}
	if err != nil {
		return all
	}
	for _, described := range response.Topics {
		name := *cmp.Or(described.Topic, new(""))
		t := topic{
			cluster: cmp.Or(*cmp.Or(response.ClusterID, new("")), "unknown"), id: described.TopicID,
			leaders: make([]leader, len(described.Partitions)), brokers: len(response.Brokers),
			err: service.Refused("describe topic", name, described.ErrorCode, nil),
		}
		for _, p := range described.Partitions {
			if uint(p.Partition) < uint(len(t.leaders)) {
				t.leaders[p.Partition] = leader{p.Leader, p.LeaderEpoch}
				n := int16(len(p.Replicas)) // A reassignment adds some for a while.
				t.replicas = min(cmp.Or(t.replicas, n), n)
			}
		}
		if t.isMissing() {
			t.err = service.Codef(kerr.UnknownTopicOrPartition, "topic %s does not exist", name)
		}
		if t.err != nil || len(t.leaders) > 0 {
			all[name] = t
		}
	}
	return all
}

func (r *route) writtenTopics() []string {
	if r.o.RejectedTopic == "" {
		return []string{r.Target, r.id}
	}
	return []string{r.Target, r.id, r.o.RejectedTopic}
}

// watch publishes a view and the source's end offsets at each interval, until ctx ends.
func (r *route) watch(ctx context.Context) error {
	hasAnswered, sourceSeen := map[subject]bool{}, r.o.Clock.Elapsed()
	note := func(side subject, c Cluster, t topic) error {
		hasAnswered[side] = hasAnswered[side] || t.cluster != ""
		if t.err == nil || side == aboutTarget && t.isMissing() {
			r.status.set(about{subject: side}, nil)
			return nil
		}
		isFinal, err := c.Explain(ctx, t.err)
		if err = fmt.Errorf("%s: %w", side, err); isFinal && !hasAnswered[side] {
			return err
		} else if ctx.Err() == nil {
			r.status.set(about{subject: side}, err)
		}
		return nil
	}
	for ok := true; ok; ok = task.Sleep(r.o.Clock, watchInterval, ctx.Done()) {
		v := view{at: r.o.Clock.Elapsed(), source: describe(ctx, r.from, r.Source)[r.Source]}
		v.written = describe(ctx, r.to, r.writtenTopics()...)
		v.target = v.written[r.Target]
		if v.source.cluster != "" && v.source.cluster == v.target.cluster && r.o.feedsItself(r.Route) {
			// Clusters from one template can have the same ID, but their topics do not.
			if twin := describe(ctx, r.to, r.Source)[r.Source]; twin.cluster == "" {
				continue
			} else if twin.id == v.source.id {
				return r.errFeedsItself()
			}
		}
		err := cmp.Or(note(aboutSource, r.o.From, v.source), note(aboutTarget, r.o.To, v.target))
		if err != nil {
			return err
		}
		v.sourceDown = v.at - sourceSeen
		if v.source.err == nil {
			v.sourceDown, sourceSeen = 0, v.at
		}
		select {
		case <-r.views:
		default:
		}
		r.views <- v
		if v.source.err == nil {
			r.measureLag(ctx)
		}
	}
	return nil
}

func (r *route) measureLag(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	ends, _ := kadm.NewClient(r.from).ListEndOffsets(ctx, r.Source) // Fetchers report failures.
	ends.Each(func(end kadm.ListedOffset) {
		if end.Err == nil {
			r.status.noteEnd(end.Partition, end.Offset, r.o.Clock.Now())
		}
	})
}

// update replaces v with a later view. It keeps the last known source through a short outage, and
// returns errRejoin after a long one, or if the source is another cluster.
func (v *view) update(later view) error {
	if later.source.err != nil {
		later.source = v.source
	}
	if later.source.cluster != v.source.cluster || later.sourceDown > yieldAfter {
		return errRejoin
	}
	*v = later
	return nil
}

// isReplaced reports whether a topic was deleted, created again or restored since an earlier view.
func isReplaced(earlier, later map[string]topic) bool {
	return !maps.EqualFunc(earlier, later, func(a, b topic) bool {
		return !b.isMissing() && (b.err != nil || a.identity() == b.identity())
	})
}

// broker returns a connection that never repeats a request.
func broker(client *kgo.Client, id int32) kmsg.Requestor { return client.Broker(int(id)) }
