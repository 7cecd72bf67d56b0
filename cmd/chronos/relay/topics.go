package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file creates the topics that a route lacks, and checks those that exist.

const (
	// These are the defaults of max.message.bytes and message.timestamp.after.max.ms.
	messageBytesDefault, aheadMsDefault = 1_048_588, 3_600_000
	// headroomBytes is for the headers that a delivery or a rejection adds, and for a batch that
	// compresses less well than its original.
	headroomBytes    = 64 << 10
	rejectedBytesMin = 8 << 20
	// replicasWanted applies to the Kafka topics of a pair. Kafka's own default is 1.
	replicasWanted = 3
)

// Topic is a topic as the relay creates it. A count of -1 means the cluster's default.
type Topic struct {
	Name       string
	Partitions int32
	Replicas   int16
	Configs    map[string]string
	// Limits are the configs that a cluster may refuse. The topic is then created without them.
	Limits map[string]string
}

// limits are what a source accepts.
type limits struct{ messageBytes, aheadMs int64 }

// limitsOf returns the defaults for a source whose configs cannot be read.
func limitsOf(ctx context.Context, client *kgo.Client, name string) limits {
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	found, _ := configs.Query{Kind: configs.Topic}.Get(ctx, client, name)
	number := func(key string) int64 {
		n, _ := strconv.ParseInt(found[key].Text, 10, 64)
		return n
	}
	ahead := cmp.Or(number(metadata.ConfigTimestampAfterMax),
		number(metadata.ConfigTimestampDifference))
	return limits{max(number(metadata.ConfigMaxMessageBytes), messageBytesDefault), ahead}
}

func kafkaReplicas(model topic) int16 {
	return cmp.Or(max(model.replicas, int16(min(model.brokers, replicasWanted))), -1)
}

// inputTopic is the source of an inbound route. cluster is any description from that Kafka.
func (r *route) inputTopic(cluster topic) Topic {
	return Topic{
		Name: r.Source, Partitions: -1, Replicas: kafkaReplicas(cluster),
		Configs: map[string]string{metadata.ConfigTimestampType: logAppendTime},
	}
}

// targetTopic fits a source. input is the partner's source, if the route is outbound.
func (r *route) targetTopic(partitions int32, l limits, input topic) Topic {
	t := Topic{Name: r.Target, Partitions: partitions, Replicas: -1, Limits: map[string]string{}}
	if r.o.side != alone || l.messageBytes > messageBytesDefault {
		t.Limits[metadata.ConfigMaxMessageBytes] = l.bytesAtLeast(0)
	}
	if l.aheadMs > aheadMsDefault {
		t.Limits[metadata.ConfigTimestampAfterMax] = fmt.Sprint(l.aheadMs)
	}
	switch r.o.side {
	case inbound:
		t.Configs = map[string]string{metadata.ConfigInputRoutes: r.id}
	case outbound:
		t.Replicas = kafkaReplicas(input)
	case alone:
	}
	return t
}

func (l limits) bytesAtLeast(least int64) string {
	return fmt.Sprint(min(max(l.messageBytes+headroomBytes, least), 1<<31-1))
}

// ownTopics are the position topic and the rejected topic, which are as durable as the target.
func (r *route) ownTopics(replicas int16, l limits) []Topic {
	all := []Topic{{
		Name: r.id, Partitions: 1, Replicas: replicas,
		Configs: map[string]string{metadata.ConfigCleanupPolicy: "compact"},
	}}
	if r.o.RejectedTopic == "" {
		return all
	}
	return append(all, Topic{
		Name: r.o.RejectedTopic, Partitions: 1, Replicas: replicas,
		Configs: map[string]string{
			metadata.ConfigCleanupPolicy: "delete", "retention.ms": "-1", "retention.bytes": "-1",
		},
		Limits: map[string]string{metadata.ConfigMaxMessageBytes: l.bytesAtLeast(rejectedBytesMin)},
	})
}

// create gives up the limits one by one while the cluster refuses the configs.
func (r *route) create(ctx context.Context, client *kgo.Client, t Topic) error {
	settings := map[string]*string{}
	for key, value := range t.Settings() {
		settings[key] = &value
	}
	created, err := kadm.NewClient(client).CreateTopic(ctx, t.Partitions, t.Replicas, settings, t.Name)
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		err = service.ErrorOf(code.Code, &created.ErrMessage)
	}
	isRefused := errors.Is(err, kerr.InvalidConfig) || errors.Is(err, kerr.PolicyViolation)
	for _, key := range []string{metadata.ConfigTimestampAfterMax, metadata.ConfigMaxMessageBytes} {
		if isRefused && t.Limits[key] != "" {
			t.Limits = maps.Clone(t.Limits)
			delete(t.Limits, key)
			return r.create(ctx, client, t)
		}
	}
	switch {
	case err == nil:
		r.logger.Info("topic created", zap.String("topic", t.Name), zap.Int32("partitions", t.Partitions),
			zap.Any("limits", t.Limits))
	case errors.Is(err, kerr.TopicAlreadyExists):
	case t.Configs[metadata.ConfigInputRoutes] != "":
		return fmt.Errorf("cannot create topic %s: %w; %s", t.Name, err, waitNeeds)
	default:
		return fmt.Errorf("cannot create topic %s: %w; see docs/kafka/beside.md", t.Name, err)
	}
	return nil
}

// createInput creates the source of a new inbound route.
func (r *route) createInput(ctx context.Context, v view) error {
	if r.o.side != inbound || !v.source.isMissing() || !v.written[r.id].isMissing() {
		return nil
	}
	if err := r.create(ctx, r.from, r.inputTopic(v.source)); err != nil {
		return fmt.Errorf("source: %w", err)
	}
	return nil
}

// createTopics creates the topics that the route writes, unless they exist.
func (r *route) createTopics(ctx context.Context, v view) error {
	if v.target.isMissing() && v.written[r.id].err == nil {
		return fmt.Errorf("topic %s was deleted; restore it or create it again, or delete topic %s to "+
			"copy the source from its start", r.Target, r.id)
	}
	var l limits
	if r.o.side == inbound || v.target.isMissing() || v.written[r.o.RejectedTopic].isMissing() {
		l = limitsOf(ctx, r.from, r.Source)
	}
	if v.target.isMissing() {
		var input topic
		if name := r.o.partner.Source; r.o.side == outbound {
			input = describe(ctx, r.to, name)[name]
		}
		if err := r.create(ctx, r.to, r.targetTopic(int32(len(v.source.leaders)), l, input)); err != nil {
			return err
		}
		v.target = describe(ctx, r.to, r.Target)[r.Target]
	}
	if v.target.isMissing() || v.target.err == nil && v.target.replicas == 0 {
		return errRejoin // A broker lags, so the target's replicas are not known yet.
	} else if v.target.err != nil {
		return v.target.err
	}
	for _, t := range r.ownTopics(v.target.replicas, l) {
		err := v.written[t.Name].err
		if v.written[t.Name].isMissing() {
			err = r.create(ctx, r.to, t)
		}
		if err != nil {
			return err
		}
	}
	return r.checkPositions(ctx, v)
}

func (r *route) checkPositions(ctx context.Context, v view) error {
	var warning error
	if own := v.written[r.id]; own.err == nil && own.replicas < v.target.replicas {
		warning = fmt.Errorf("topic %s has %d replicas, and %s has %d, so a lost broker can take the "+
			"position with it; reassign it to more brokers", r.id, own.replicas, r.Target, v.target.replicas)
	}
	r.status.warn(aboutReplicas, warning)
	q := configs.Query{Kind: configs.Topic, Keys: []string{metadata.ConfigCleanupPolicy}}
	found, _ := q.Get(ctx, r.to, r.id) // Without the permission, a deleted position shows later.
	if policy := found[q.Keys[0]].Text; policy != "" && policy != "compact" {
		return fmt.Errorf("retention would delete the position in topic %s; set its cleanup.policy to "+
			"compact", r.id)
	}
	return nil
}
