package api

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// AlterReplicaLogDirs (key 34): move partitions to other log dirs of the node.
//
// Behavior:
//   - There is one, the data directory: to keep a partition there is done at once, any other place
//     is refused with LOG_DIR_NOT_FOUND.
//   - A partition that only other brokers have gets REPLICA_NOT_AVAILABLE.
//
// Version notes:
//   - v2: flexible
func (s *Service) alterReplicaLogDirs(c *call, r *kmsg.AlterReplicaLogDirsRequest) (Reply, error) {
	out := kmsg.NewPtrAlterReplicaLogDirsResponse()
	out.Version = c.Version
	image, v := s.o.Replicas.Image(), s.view()
	home := absolute(s.o.Replicas.LogDir(func(string, int32) bool { return false }).Path)
	held := int64(0)
	for _, dir := range r.Dirs {
		for _, t := range dir.Topics {
			to := kmsg.AlterReplicaLogDirsResponseTopic{Topic: t.Topic}
			for _, index := range t.Partitions {
				err := findPartition(image.Topic(t.Topic), t.Topic, index)
				if err == nil && v != nil &&
					!slices.Contains(placeOf(v, image.Topic(t.Topic), index).replicas, v.Self) {
					err = refusef(kerr.ReplicaNotAvailable, "broker %d has no replica of it", v.Self)
				}
				if err == nil && absolute(dir.Dir) != home {
					err = refusef(kerr.LogDirNotFound, "the only log dir is %s", home)
				}
				to.Partitions = append(to.Partitions, kmsg.AlterReplicaLogDirsResponseTopicPartition{
					Partition: index, ErrorCode: c.codeOf(err, aboutPartition(t.Topic, [16]byte{}, index)),
				})
			}
			held += int64(1+len(to.Partitions)) * elementBytes
			out.Topics = append(out.Topics, to)
		}
	}
	return ready{out, held}, nil
}
