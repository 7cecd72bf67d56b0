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

type reign struct{ partition, epoch int32 }

// reigns is what the brokers have said of the partitions of events.
type reigns struct {
	sync.Mutex
	leaders map[reign]int32
	ends    map[reign]int64
}

// newest returns the highest epoch of each partition.
func (r *reigns) newest() (epochs [partitions]int32) {
	r.Lock()
	defer r.Unlock()
	for at := range r.leaders {
		epochs[at.partition] = max(epochs[at.partition], at.epoch)
	}
	return epochs
}

// floor returns the highest end that a leader has told up to an epoch. One that was deposed may not know it yet, and
// is not held to what its successors say.
func (r *reigns) floor(at reign) (end int64) {
	r.Lock()
	defer r.Unlock()
	for was, told := range r.ends {
		if was.partition == at.partition && was.epoch <= at.epoch {
			end = max(end, told)
		}
	}
	return end
}

func (w *world) startWatchers() {
	w.reigns.leaders, w.reigns.ends = map[reign]int32{}, map[reign]int64{}
	for i, addr := range w.Addrs() {
		w.others.repeat(watchEvery, func(int) { w.watchBroker(int32(i+1), addr) })
	}
	w.others.repeat(watchEvery, func(int) { w.watchOffsets() })
}

// watchBroker is oracle H while the load runs. A broker that does not answer has said nothing wrong.
func (w *world) watchBroker(node int32, addr string) {
	m, err := harness.Metadata(addr, events)
	if err != nil {
		return
	}
	var led []reign
	floors := map[int32]int64{}
	for _, p := range m.Topics[0].Partitions {
		if p.Leader < 0 {
			continue
		}
		at := reign{p.Partition, p.LeaderEpoch}
		w.reigns.Lock()
		if was, ok := w.reigns.leaders[at]; ok && was != p.Leader {
			w.book.breach("H: %+v has had the leader %d, and broker %d names %d", at, was, node, p.Leader)
		}
		w.reigns.leaders[at] = p.Leader
		w.reigns.Unlock()
		if p.Leader == node {
			led, floors[p.Partition] = append(led, at), w.reigns.floor(at)
		}
	}
	ends := endsOf(addr, events, led...)
	for _, at := range led {
		end, ok := ends[at.partition]
		if ok && end < floors[at.partition] {
			w.book.breach("H: broker %d says that %+v ends at %d, after %d", node, at, end, floors[at.partition])
		}
		w.reigns.Lock()
		w.reigns.ends[at] = max(w.reigns.ends[at], end)
		w.reigns.Unlock()
	}
}

// endsOf returns the high watermarks that a broker tells, by partition. The epoch -1 is any.
func endsOf(addr, topic string, of ...reign) map[int32]int64 {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.Topics = 7, []kmsg.ListOffsetsRequestTopic{{Topic: topic}}
	for _, at := range of {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{
			Partition: at.partition, CurrentLeaderEpoch: at.epoch, Timestamp: -1,
		})
	}
	ends := map[int32]int64{}
	if resp, err := harness.Ask[*kmsg.ListOffsetsResponse](addr, req, silenceMax); err == nil && len(resp.Topics) > 0 {
		for _, p := range resp.Topics[0].Partitions {
			if p.ErrorCode == 0 {
				ends[p.Partition] = p.Offset
			}
		}
	}
	return ends
}

// watchOffsets is oracle G while the load runs.
func (w *world) watchOffsets() {
	w.book.Lock()
	floors := maps.Clone(w.book.committed)
	w.book.Unlock()
	told, err := w.offsetsOf(readers)
	for partition := int32(0); err == nil && partition < partitions; partition++ {
		if told[partition] < floors[partition] {
			w.book.breach("G: the offset of partition %d is %d, after %d", partition, told[partition], floors[partition])
		}
		w.book.commit(partition, told[partition])
	}
}

// offsetsOf returns what a group has committed in events, by partition.
func (w *world) offsetsOf(group string) (map[int32]int64, error) {
	ctx, cancel := context.WithTimeout(w.others.ctx, 3*silenceMax)
	defer cancel()
	told, err := w.admin.FetchOffsets(ctx, group)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil, nil
	}
	offsets := map[int32]int64{}
	told.Each(func(o kadm.OffsetResponse) { offsets[o.Partition] = o.At })
	return offsets, errors.Join(err, told.Error())
}
