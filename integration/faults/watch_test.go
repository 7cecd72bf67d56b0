package faults

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
)

const watchEvery = 100 * time.Millisecond

type partitionEpoch struct{ partition, epoch int32 }

// epochHistory has the leader and the highest high watermark that brokers reported for each leader
// epoch of the events partitions.
type epochHistory struct {
	sync.Mutex
	leaders map[partitionEpoch]int32
	ends    map[partitionEpoch]int64
}

// newest returns the highest epoch of each partition.
func (r *epochHistory) newest() (epochs [partitions]int32) {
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

func (w *world) startWatchers() {
	w.epochs.leaders, w.epochs.ends = map[partitionEpoch]int32{}, map[partitionEpoch]int64{}
	for i, addr := range w.Addrs() {
		w.others.repeat(watchEvery, func(int) { w.watchBroker(int32(i+1), addr) })
	}
	w.others.repeat(watchEvery, func(int) { w.watchOffsets() })
}

// watchBroker checks a broker's leaders and high watermarks during the workload (oracle H). A
// missing response is not a violation.
func (w *world) watchBroker(node int32, addr string) {
	m, err := harness.Metadata(addr, events)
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
			w.tracker.violation("H: %+v has had the leader %d, and broker %d names %d", at, was, node, p.Leader)
		}
		w.epochs.leaders[at] = p.Leader
		w.epochs.Unlock()
		if p.Leader == node {
			led, floors[p.Partition] = append(led, at), w.epochs.floor(at)
		}
	}
	ends := endsOf(addr, events, led...)
	for _, at := range led {
		end, ok := ends[at.partition]
		if ok && end < floors[at.partition] {
			w.tracker.violation("H: broker %d says that %+v ends at %d, after %d", node, at, end, floors[at.partition])
		}
		w.epochs.Lock()
		w.epochs.ends[at] = max(w.epochs.ends[at], end)
		w.epochs.Unlock()
	}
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
	if resp, err := harness.RoundTrip[*kmsg.ListOffsetsResponse](addr, req, requestTimeout); err == nil &&
		len(resp.Topics) > 0 {
		for _, p := range resp.Topics[0].Partitions {
			if p.ErrorCode == 0 {
				ends[p.Partition] = p.Offset
			}
		}
	}
	return ends
}

// watchOffsets checks the committed offsets of the readers group during the workload (oracle G).
func (w *world) watchOffsets() {
	w.tracker.Lock()
	floors := maps.Clone(w.tracker.committed)
	w.tracker.Unlock()
	reported, err := w.offsetsOf(readers)
	for partition := int32(0); err == nil && partition < partitions; partition++ {
		if reported[partition] < floors[partition] {
			w.tracker.violation("G: the offset of partition %d is %d, after %d", partition, reported[partition],
				floors[partition])
		}
		w.tracker.commit(partition, reported[partition])
	}
}

// offsetsOf returns a group's committed offsets in the events topic, by partition.
func (w *world) offsetsOf(group string) (map[int32]int64, error) {
	ctx, cancel := context.WithTimeout(w.others.ctx, 3*requestTimeout)
	defer cancel()
	reported, err := w.admin.FetchOffsets(ctx, group)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil, nil
	}
	offsets := map[int32]int64{}
	reported.Each(func(o kadm.OffsetResponse) { offsets[o.Partition] = o.At })
	return offsets, errors.Join(err, reported.Error())
}
