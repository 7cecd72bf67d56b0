package reassign

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// sizesRequest asks a broker for the sizes of its replicas.
type sizesRequest struct {
	// Groups limits the response to some Raft groups. It is sorted, and empty for all groups.
	Groups []metadata.ReplicaGroupID `json:"groups,omitempty"`
}

// replicaSize describes one replica of one partition.
type replicaSize struct {
	Number metadata.PartitionNumber `json:"number"`
	Bytes  int64                    `json:"bytes,omitempty"`
	// Written is the mean number of bytes per second that the broker has appended as the leader.
	Written int64 `json:"written,omitempty"`
}

// sizeMax is more than any disk holds, and small enough that sums of sizes cannot overflow.
const sizeMax = 1 << 46

var sizesMethod = cluster.Method[sizesRequest, []replicaSize]{
	Name: "replica sizes", Timeout: time.Second,
	CheckResponse: func(sizes []replicaSize) error {
		if slices.ContainsFunc(sizes, func(s replicaSize) bool {
			return min(s.Bytes, s.Written) < 0 || max(s.Bytes, s.Written) > sizeMax
		}) {
			return errors.New("the size of a replica is out of range")
		}
		return nil
	},
}

func (s *Service) localSizes(_ context.Context, req *sizesRequest) (sizes []replicaSize, _ error) {
	seconds := max(int64(s.now()-s.startedAt)/1000, 1)
	for t := range s.broker.View().Image.EachTopic() {
		for i := range t.Partitions {
			meta := &t.Partitions[i]
			_, isWanted := slices.BinarySearch(req.Groups, meta.Group)
			if !isWanted && len(req.Groups) > 0 || s.broker.Member(meta.Group) == nil {
				continue
			}
			if p, err := s.host.Partition(t.ID, int32(i)); err == nil {
				sizes = append(sizes, replicaSize{
					meta.Number, min(p.DiskBytes(), sizeMax), p.Stats().Traffic.BytesIn / seconds,
				})
			}
		}
	}
	return sizes, nil
}

// sizes holds the total of each partition's replicas: the size of the largest, and the bytes that
// all its leaders have written.
type sizes map[metadata.PartitionNumber]replicaSize

// sizesAt returns the sizes of the requested replicas, by broker. They are estimates for plans and
// progress reports, so a broker that does not respond is left out.
func (s *Service) sizesAt(
	ctx context.Context, requests map[int32]*sizesRequest,
) map[int32][]replicaSize {
	v := s.broker.View()
	maps.DeleteFunc(requests, func(node int32, _ *sizesRequest) bool { return !v.IsAlive(node) })
	responses, _ := sizesMethod.Each(s.broker.Peers(), requests).Responses(ctx)
	return responses
}

// survey is what the brokers have reported for a plan.
type survey struct {
	sizes     sizes
	stored    map[int32]map[metadata.PartitionNumber]int64 // the sizes of the replicas, by broker
	disks     map[int32]cluster.DiskSpace
	lacksRoom roomTest // may be nil
}

// measure returns the sizes of all partitions and disks.
func (s *Service) measure(ctx context.Context) *survey {
	nodes, _ := s.broker.Peers().Running(cluster.Alive)
	requests, disks := cluster.ToAll(nodes, &sizesRequest{}), s.broker.AskDisks()
	all, stored := sizes{}, map[int32]map[metadata.PartitionNumber]int64{}
	for node, list := range s.sizesAt(ctx, requests) {
		stored[node] = make(map[metadata.PartitionNumber]int64, len(list))
		for _, one := range list {
			sum := all[one.Number]
			all[one.Number] = replicaSize{one.Number, max(sum.Bytes, one.Bytes), sum.Written + one.Written}
			stored[node][one.Number] = one.Bytes
		}
	}
	return &survey{all, stored, disks(ctx), s.broker.View().LacksRoom}
}
