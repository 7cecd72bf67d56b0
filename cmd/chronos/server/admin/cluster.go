package admin

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// direct implements service.Cluster. It treats a topic that the caller may not describe as missing.
type direct struct {
	c *Client
	// authorized is a topic that the request has named, and that is therefore never hidden.
	authorized string
}

// Bootstrap implements service.Cluster.
func (d direct) Bootstrap() kmsg.Requestor { return d.c.local() }

// AnyBroker implements service.Cluster.
func (d direct) AnyBroker(context.Context) (int32, kmsg.Requestor, error) {
	return d.c.local().node, d.c.local(), nil
}

// Coordinator implements service.Cluster.
func (d direct) Coordinator(id string) kmsg.Requestor { return coordinatorOf{d.c, id} }

type coordinatorOf struct {
	c     *Client
	group string
}

// Request implements kmsg.Requestor.
func (o coordinatorOf) Request(ctx context.Context, r kmsg.Request) (_ kmsg.Response, err error) {
	to := o.c.local()
	if o.c.n.broker != nil {
		to.node, err = o.c.n.o.Coordinator(o.group)
		if to.node == topology.NoNode {
			o.c.coordinators() // records the brokers that are down
			return nil, errorf(Unavailable, "%v", err)
		}
	}
	return to.Request(ctx, r)
}

// Offsets implements service.Cluster.
func (d direct) Offsets(
	ctx context.Context, q service.OffsetQuery,
) (map[string]service.Topic, error) {
	image, topics := d.c.n.o.Replicas.Image(), map[string]service.Topic{}
	var all []partitionID
	for _, name := range q.Topics {
		t := image.Topic(name)
		if t != nil && (name == d.authorized || d.c.sees(acl.Describe, acl.OfTopic(name))) {
			topics[name] = service.Topic{ID: t.ID, Partitions: make([]service.Offsets, len(t.Partitions))}
			all = append(all, partitionsOf(t)...)
		}
	}
	isSpared := func(p partitionID) bool { return q.Needs != nil && !q.Needs(p.topic.Name, p.index) }
	states, err := d.c.survey(ctx, slices.DeleteFunc(slices.Clone(all), isSpared), q.Time)
	unknown := service.Codef(kerr.LeaderNotAvailable, "%s", d.c.outage())
	for _, p := range all {
		o := service.Offsets{Err: unknown}
		if s := states[p]; s != nil {
			o = service.Offsets{Start: int64(s.Start), End: int64(s.End), At: int64(s.At)}
		}
		topics[p.topic.Name].Partitions[p.index] = o
	}
	return topics, err
}

// Close implements service.Cluster.
func (direct) Close() {}
