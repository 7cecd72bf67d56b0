package admin

import (
	"context"
	"errors"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// surveyMethod asks a broker for the state of the partitions that it leads.
var surveyMethod = cluster.Method[surveyRequest, surveyResponse]{
	Name: "survey partitions for HTTP", Timeout: changeWait,
}

type surveyRequest struct {
	Topics []surveyedTopic `json:"Topics"`
	Time   int64           `json:"Time"` // the ListOffsets timestamp for partitionState.At
}

type surveyedTopic struct {
	ID      metadata.TopicID `json:"ID"`
	Indexes []int32          `json:"Indexes"`
}

type surveyResponse struct {
	// States is in the order of the request. It has nil for a partition that the broker cannot serve.
	States []*partitionState `json:"States"`
}

type partitionState struct {
	Start    batch.Offset `json:"Start,omitempty"`
	End      batch.Offset `json:"End,omitempty"` // the high watermark
	At       batch.Offset `json:"At,omitempty"`
	Bytes    int64        `json:"Bytes,omitempty"`
	Pending  int64        `json:"Pending,omitempty"`
	IsPaused bool         `json:"IsPaused,omitempty"`

	Tiers *replication.RemoteReport `json:"Tiers,omitempty"`
}

// partitionID names a partition of a topic in the metadata.
type partitionID struct {
	topic *metadata.Topic
	index int32
}

func partitionsOf(t *metadata.Topic) []partitionID {
	all := make([]partitionID, len(t.Partitions))
	for i := range all {
		all[i] = partitionID{t, int32(i)}
	}
	return all
}

// survey runs at the leader.
func (n *Node) survey(ctx context.Context, q *surveyRequest) (response surveyResponse, _ error) {
	var ids []metadata.TopicID
	var indexes []int32
	for _, t := range q.Topics {
		for _, index := range t.Indexes {
			ids, indexes = append(ids, t.ID), append(indexes, index)
		}
	}
	downloads, cancel := context.WithTimeout(ctx, downloadWait)
	defer cancel()
	response.States = make([]*partitionState, len(ids))
	tier.AwaitAll(downloads, nil, len(ids), func(i int) (err error) {
		if ctx.Err() == nil {
			response.States[i], err = n.stateOf(ids[i], indexes[i], q.Time)
		}
		return err
	})
	return response, ctx.Err()
}

func (n *Node) stateOf(id metadata.TopicID, index int32, time int64) (*partitionState, error) {
	p, err := n.o.Replicas.Peers().Leading(id, index)
	if err != nil {
		return nil, err
	}
	s := &partitionState{Start: p.LogStart(), Bytes: p.DiskBytes(), IsPaused: p.IsPaused()}
	s.At, err = p.OffsetAt(time, false)
	if err != nil {
		return nil, err
	}
	s.Tiers = n.o.Replicas.RemoteReportOf(p)
	s.End = p.HighWatermark()
	if p.Schedule() != nil {
		s.Pending = p.Schedule().Pending()
	}
	return s, nil
}

// byLeader groups partitions by their leaders. It leaves out those that have none, and records
// which of their brokers are down.
func (c *Client) byLeader(all []partitionID) map[int32][]partitionID {
	if c.n.broker == nil {
		return map[int32][]partitionID{c.local().node: all}
	}
	view, led := c.n.broker.View(), map[int32][]partitionID{}
	for _, p := range all {
		if leader := view.LeaderOf(p.topic, p.index).Node; leader != topology.NoNode {
			led[leader] = append(led[leader], p)
		} else if group := view.Image.ReplicaGroup(view.GroupOf(p.topic, p.index)); group != nil {
			for _, node := range group.Nodes() {
				if !view.IsAlive(node) {
					c.giveUp(node)
				}
			}
		}
	}
	return led
}

// survey returns the states of those partitions whose leaders respond.
func (c *Client) survey(
	ctx context.Context, all []partitionID, time int64,
) (map[partitionID]*partitionState, error) {
	led, requests := c.byLeader(all), map[int32]*surveyRequest{}
	for node, some := range led {
		q := &surveyRequest{Time: time}
		for i, p := range some {
			if i == 0 || some[i-1].topic != p.topic {
				q.Topics = append(q.Topics, surveyedTopic{ID: p.topic.ID})
			}
			last := &q.Topics[len(q.Topics)-1]
			last.Indexes = append(last.Indexes, p.index)
		}
		requests[node] = q
	}
	states := make(map[partitionID]*partitionState, len(all))
	for node, response := range responsesOf(ctx, c, surveyMethod, requests) {
		for i := range min(len(response.States), len(led[node])) {
			states[led[node][i]] = response.States[i]
		}
	}
	return states, ctx.Err()
}

// topic finds a topic. It catches up with the metadata before it reports that there is none.
func (c *Client) topic(ctx context.Context, name string) (*metadata.Topic, error) {
	t := c.n.o.Replicas.Image().Topic(name)
	if t == nil {
		syncing, cancel := context.WithTimeout(ctx, c.wait)
		defer cancel()
		err := c.n.o.Replicas.Peers().Sync(syncing)
		if errors.Is(err, context.Canceled) {
			return nil, err
		}
		t = c.n.o.Replicas.Image().Topic(name)
		if t == nil && err != nil {
			return nil, errorf(Unavailable, "this broker cannot tell whether topic %.249q exists, because "+
				"the metadata quorum does not respond; try again, or ask another broker", name)
		}
	}
	if t == nil {
		return nil, errorf(UnknownTopic, "there is no topic %.249q", name)
	}
	return t, nil
}

func findPartition(t *metadata.Topic, index int32) (partitionID, error) {
	if int(index) >= len(t.Partitions) {
		return partitionID{}, errorf(UnknownTopic, "topic %s has no partition %d; its last one is %d",
			t.Name, index, len(t.Partitions)-1)
	}
	return partitionID{t, index}, nil
}
