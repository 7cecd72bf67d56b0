package workload

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// WatchEvery is the pause between two checks of a broker.
const WatchEvery = 100 * time.Millisecond

type partitionEpoch struct{ partition, epoch int32 }

// epochHistory has the leader and the highest high watermark that brokers reported for each leader
// epoch of the events partitions.
type epochHistory struct {
	sync.Mutex
	leaders map[partitionEpoch]int32
	ends    map[partitionEpoch]int64
}

// NewestEpochs returns the highest leader epoch that a broker has reported for each partition of
// Events.
func (w *World) NewestEpochs() (epochs [Partitions]int32) {
	r := &w.epochs
	r.Lock()
	defer r.Unlock()
	for at := range r.leaders {
		epochs[at.partition] = max(epochs[at.partition], at.epoch)
	}
	return epochs
}

// floor returns the highest high watermark reported in the given epoch or an earlier one. Later
// epochs do not count, because a deposed leader may not yet know that it was replaced.
func (r *epochHistory) floor(at partitionEpoch) (end int64) {
	r.Lock()
	defer r.Unlock()
	for was, reported := range r.ends {
		if was.partition == at.partition && was.epoch <= at.epoch {
			end = max(end, reported)
		}
	}
	return end
}

func (w *World) startWatchers() {
	w.epochs.leaders, w.epochs.ends = map[partitionEpoch]int32{}, map[partitionEpoch]int64{}
	for _, node := range w.Nodes() {
		w.Watch(node)
	}
	w.others.Repeat(WatchEvery, func(int) { w.watchOffsets() })
}

// Watch applies oracle H to a broker. StartLoad does so for the brokers that exist then.
func (w *World) Watch(node int32) {
	addr := w.Broker(node).Addr()
	w.others.Repeat(WatchEvery, func(int) { w.watchBroker(node, addr) })
}

// watchBroker checks a broker's leaders and high watermarks during the workload (oracle H). A
// missing response is not a violation.
func (w *World) watchBroker(node int32, addr string) {
	m, err := harness.Metadata(addr, Events)
	if err != nil {
		return
	}
	var led []partitionEpoch
	floors := map[int32]int64{}
	for _, p := range m.Topics[0].Partitions {
		if p.Leader < 0 {
			continue
		}
		at := partitionEpoch{p.Partition, p.LeaderEpoch}
		w.epochs.Lock()
		if was, ok := w.epochs.leaders[at]; ok && was != p.Leader {
			w.Tracker.Violation("H: %+v has had the leader %d, and broker %d names %d", at, was, node,
				p.Leader)
		}
		w.epochs.leaders[at] = p.Leader
		w.epochs.Unlock()
		if p.Leader == node {
			led, floors[p.Partition] = append(led, at), w.epochs.floor(at)
		}
	}
	ends := endsOf(addr, Events, led...)
	for _, at := range led {
		end, ok := ends[at.partition]
		if ok && end < floors[at.partition] {
			w.Tracker.Violation("H: broker %d says that %+v ends at %d, after %d", node, at, end,
				floors[at.partition])
		}
		w.epochs.Lock()
		w.epochs.ends[at] = max(w.epochs.ends[at], end)
		w.epochs.Unlock()
	}
}

// HighWatermark returns what a broker reports for partition 0 of a topic, in any leader epoch.
func HighWatermark(addr, topic string) (offset int64, ok bool) {
	offset, ok = endsOf(addr, topic, partitionEpoch{0, -1})[0]
	return offset, ok
}

// endsOf returns the high watermarks that a broker reports, by partition. The epoch -1 matches any
// leader epoch.
func endsOf(addr, topic string, of ...partitionEpoch) map[int32]int64 {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.Topics = 7, []kmsg.ListOffsetsRequestTopic{{Topic: topic}}
	for _, at := range of {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{
			Partition: at.partition, CurrentLeaderEpoch: at.epoch, Timestamp: -1,
		})
	}
	ends := map[int32]int64{}
	resp, err := harness.RoundTrip[*kmsg.ListOffsetsResponse](addr, req, RequestTimeout)
	if err == nil && len(resp.Topics) > 0 {
		for _, p := range resp.Topics[0].Partitions {
			if p.ErrorCode == 0 {
				ends[p.Partition] = p.Offset
			}
		}
	}
	return ends
}

// watchOffsets checks the committed offsets of the readers group during the workload (oracle G).
func (w *World) watchOffsets() {
	floors := w.Tracker.Committed()
	reported, err := w.OffsetsOf(Readers)
	for partition := int32(0); err == nil && partition < Partitions; partition++ {
		if reported[partition] < floors[partition] {
			w.Tracker.Violation("G: the offset of partition %d is %d, after %d", partition,
				reported[partition],
				floors[partition])
		}
		w.Tracker.commit(partition, reported[partition])
	}
}

// fetchOffsets also works after the group's coordinator has gone for good. For OffsetFetch, kgo
// forgets a coordinator only when that broker responds, so it takes a new client to find the next.
func (w *World) fetchOffsets(ctx context.Context, group string) (kadm.OffsetResponses, error) {
	reported, err := w.Admin.FetchOffsets(ctx, group)
	if !errors.Is(err, syscall.ECONNREFUSED) {
		return reported, err
	}
	admin, err := kadm.NewOptClient(ClientOptions(w.seedAddrs)...)
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	return admin.FetchOffsets(ctx, group)
}

// OffsetsOf returns a group's committed offsets in the events topic, by partition.
func (w *World) OffsetsOf(group string) (map[int32]int64, error) {
	ctx, cancel := context.WithTimeout(w.Ctx, 3*RequestTimeout)
	defer cancel()
	reported, err := w.fetchOffsets(ctx, group)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil, nil
	}
	offsets := map[int32]int64{}
	reported.Each(func(o kadm.OffsetResponse) { offsets[o.Partition] = o.At })
	return offsets, errors.Join(err, reported.Error())
}
