package relay

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/kafkaproto/inputtag"
)

// Metadata counts as current once witnessesMin of up to witnessesMax brokers have given it.
const witnessesMin, witnessesMax = 2, 3

type listed = kmsg.ListOffsetsResponseTopicPartition

// watermarks returns offsets below which the source has all that it had acknowledged by the call.
// ok is false if a partition has not responded.
func (r *route) watermarks(ctx context.Context) (_ identity, ends []int64, ok bool) {
	source := describeCurrent(ctx, r.from, r.Source)
	if source.err != nil {
		return identity{}, nil, false
	}
	found := listEnds(ctx, r.from, r.Source, source, "", nil)
	for i := range source.leaders {
		ends = append(ends, found[int32(i)].Offset)
	}
	return source.identity(), ends, len(found) == len(ends)
}

// describeCurrent is like describe, but does not trust a single broker. One that has been frozen
// still takes itself for a leader, and would give an old high watermark.
func describeCurrent(ctx context.Context, client *kgo.Client, name string) topic {
	asked := client.DiscoveredBrokers()
	if len(asked) == 0 {
		return topic{err: errNoWitness}
	}
	asked = asked[:min(len(asked), witnessesMax)]
	results := make(chan topic, len(asked))
	for _, b := range asked {
		// The request's timeout ends the goroutine. A cancellation would close the connection.
		go func() { results <- describe(ctx, b, name)[name] }()
	}
	newest, witnesses := topic{err: errNoWitness}, 0
	for range asked {
		t := <-results
		if t.err != nil {
			continue
		}
		newest, witnesses = newer(newest, t), witnesses+1
		if witnesses >= min(witnessesMin, newest.brokers) {
			return newest
		}
	}
	describe(ctx, client, name) // The client then knows the brokers that run now.
	return topic{err: errNoWitness}
}

var errNoWitness = service.Errorf("too few brokers describe the topic")

// newer combines two descriptions of a topic. It has each partition's leader of the later epoch.
func newer(a, b topic) topic {
	if a.err != nil {
		return b
	}
	if len(b.leaders) > len(a.leaders) {
		a, b = b, a
	}
	a.leaders, a.brokers = slices.Clone(a.leaders), max(a.brokers, b.brokers)
	for i, l := range b.leaders {
		if l.epoch > a.leaders[i].epoch {
			a.leaders[i] = l
		}
	}
	return a
}

// listEnds asks each leader of t for its high watermarks, and leaves out the partitions that fail.
// With the name of a route, it also returns that route's tickets.
func listEnds(
	ctx context.Context, client *kgo.Client, name string, t topic, route string, report tickets,
) map[int32]listed {
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	byLeader := map[int32][]kmsg.ListOffsetsRequestTopicPartition{}
	for i, l := range t.leaders {
		p := kmsg.ListOffsetsRequestTopicPartition{
			Partition: int32(i), CurrentLeaderEpoch: l.epoch, Timestamp: service.Latest,
		}
		if ticket, ok := report[p.Partition]; ok {
			inputtag.Set(&p.UnknownTags, ticket.encoded)
		}
		if l.broker >= 0 {
			byLeader[l.broker] = append(byLeader[l.broker], p)
		}
	}
	var leaders errgroup.Group
	results := make(chan []listed, len(byLeader))
	for id, partitions := range byLeader {
		request := kmsg.NewPtrListOffsetsRequest()
		request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: name, Partitions: partitions}}
		if route != "" {
			inputtag.Set(&request.UnknownTags, []byte(route))
		}
		leaders.Go(func() error {
			response, err := request.RequestWith(ctx, broker(client, id))
			if err == nil && len(response.Topics) == 1 {
				results <- response.Topics[0].Partitions
			}
			return err
		})
	}
	_ = leaders.Wait() // The watcher and the fetchers report a cluster that fails.
	found := map[int32]listed{}
	for range len(results) {
		for _, p := range <-results {
			if p.ErrorCode == 0 && p.Offset >= 0 && uint(p.Partition) < uint(len(t.leaders)) {
				found[p.Partition] = p
			}
		}
	}
	return found
}
