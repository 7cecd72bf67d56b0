package api

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// AlterReplicaLogDirs (key 34) moves replicas between the log dirs of a broker.
//
// Behavior:
//   - The data directory is the only log dir. A move to it succeeds as a no-op, and any other
//     target gets LOG_DIR_NOT_FOUND.
//   - A partition without a replica on this broker gets REPLICA_NOT_AVAILABLE.
//
// Version notes:
//   - v2: flexible
func (s *Service) alterReplicaLogDirs(c *call, r *kmsg.AlterReplicaLogDirsRequest) (Reply, error) {
	out := kmsg.NewPtrAlterReplicaLogDirsResponse()
	out.Version = c.Version
	image, v := s.o.Replicas.Image(), s.view()
	dataDir := absolute(s.o.Replicas.LogDir(func(string, int32) bool { return false }).Path)
	held := int64(0)
	for _, dir := range r.Dirs {
		for _, t := range dir.Topics {
			to := kmsg.AlterReplicaLogDirsResponseTopic{Topic: t.Topic}
			for _, index := range t.Partitions {
				err := findPartition(image.Topic(t.Topic), t.Topic, index)
				if err == nil && v != nil &&
					!slices.Contains(placementOf(v, image.Topic(t.Topic), index).replicas, v.Self) {
					err = refusef(kerr.ReplicaNotAvailable, "broker %d has no replica of the partition", v.Self)
				}
				if err == nil && absolute(dir.Dir) != dataDir {
					err = refusef(kerr.LogDirNotFound, "the only log dir is %s", dataDir)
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
