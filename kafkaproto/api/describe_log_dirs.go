package api

import (
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication"
)

// DescribeLogDirs (key 35) reports the disk usage of partitions.
//
// Behavior:
//   - The data directory is the only log dir. A partition's size is the size of its batches,
//     including scheduled batches that are not yet due. offset_lag is 0, and there are no future
//     replicas.
//   - A broker lists all its replicas, both leaders and followers. A replica that is being added
//     has the size that has been copied so far.
//   - A null topic list selects all topics. Unknown topics and partitions are omitted, as in Kafka.
//   - The protocol has no per-partition error, so an offline partition (for example, a corrupt one)
//     is reported as a separate log dir: its directory, with KAFKA_STORAGE_ERROR and size -1.
//
// Version notes:
//   - v2: flexible; v3: top-level error (never set)
//   - v4: size and free space of the volume; v5: cordoned log dirs (never reported)
func (s *Service) describeLogDirs(c *call, r *kmsg.DescribeLogDirsRequest) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrDescribeLogDirsResponse()
		out.Version = c.Version
		found := s.o.Replicas.LogDir(partitionFilter(r.Topics,
			func(t *kmsg.DescribeLogDirsRequestTopic) (string, []int32) { return t.Topic, t.Partitions }))
		dir := kmsg.NewDescribeLogDirsResponseDir()
		dir.Dir = absolute(found.Path)
		dir.TotalBytes, dir.UsableBytes = found.TotalBytes, found.UsableBytes
		var offline []kmsg.DescribeLogDirsResponseDir
		for i := range found.Partitions {
			p := &found.Partitions[i]
			if p.Offline == nil {
				addPartition(&dir, p)
				continue
			}
			offlineDir := kmsg.NewDescribeLogDirsResponseDir()
			offlineDir.Dir, offlineDir.ErrorCode = absolute(p.Path), kerr.KafkaStorageError.Code
			addPartition(&offlineDir, p)
			offline = append(offline, offlineDir)
		}
		out.Dirs = append(append(out.Dirs, dir), offline...)
		return out, nil
	}), nil
}

// absolute returns the absolute path that tools expect. The configured data directory may be
// relative.
func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}

// partitionFilter returns a predicate that matches the partitions in a request's topic list. A null
// list matches all partitions.
func partitionFilter[T any](
	topics []T, fields func(*T) (topic string, indexes []int32),
) func(topic string, index int32) bool {
	if topics == nil {
		return func(string, int32) bool { return true }
	}
	requested := map[string][]int32{}
	for i := range topics {
		topic, indexes := fields(&topics[i])
		requested[topic] = append(requested[topic], indexes...)
	}
	for _, indexes := range requested {
		slices.Sort(indexes)
	}
	return func(topic string, index int32) bool {
		_, ok := slices.BinarySearch(requested[topic], index)
		return ok
	}
}

// addPartition appends p to its topic's entry in dir. Calls must be grouped by topic.
func addPartition(
	dir *kmsg.DescribeLogDirsResponseDir, p *replication.PartitionFiles,
) {
	if n := len(dir.Topics); n == 0 || dir.Topics[n-1].Topic != p.Topic {
		topic := kmsg.NewDescribeLogDirsResponseDirTopic()
		topic.Topic = p.Topic
		dir.Topics = append(dir.Topics, topic)
	}
	topic := &dir.Topics[len(dir.Topics)-1]
	out := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
	out.Partition, out.Size = p.Index, p.Bytes
	topic.Partitions = append(topic.Partitions, out)
}
