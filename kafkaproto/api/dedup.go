package api

import "github.com/twmb/franz-go/pkg/kmsg"

// A one-megabyte request can name the same resource half a million times, so requests are
// deduplicated before their handler runs. An entry keeps the position of its first occurrence and
// the value of its last, which is the value that Kafka uses. The following are not deduplicated
// here:
//   - Lists in which Kafka rejects duplicates (CreateTopics, DeleteTopics, AlterConfigs,
//     IncrementalAlterConfigs, ListOffsets, DescribeUserScramCredentials). The handlers detect
//     them.
//   - Quota entities. AlterClientQuotas detects duplicates.
//   - LeaveGroup members. The second occurrence is an unknown member, as in Kafka.
//   - Produce batches. A second batch for a partition is appended normally; Kafka would lose the
//     first.
//   - ShareFetch and ShareAcknowledge partitions. beginShare merges their acknowledgements.
//   - Entries without a unique key, such as the markers for several transactions of one producer.

// dedupRequest removes duplicate entries from request in place.
func dedupRequest(request kmsg.Request) {
	switch r := request.(type) {
	case *kmsg.DescribeGroupsRequest:
		r.Groups = distinct(r.Groups)
	case *kmsg.ConsumerGroupDescribeRequest:
		r.Groups = distinct(r.Groups)
	case *kmsg.ShareGroupDescribeRequest:
		r.GroupIDs = distinct(r.GroupIDs)
	case *kmsg.StreamsGroupDescribeRequest:
		r.Groups = distinct(r.Groups)
	case *kmsg.DescribeShareGroupOffsetsRequest:
		r.Groups = mergeByKey(r.Groups,
			func(g *kmsg.DescribeShareGroupOffsetsRequestGroup) string { return g.GroupID }, keepLast)
		for i := range r.Groups {
			r.Groups[i].Topics = dedupPartitions(r.Groups[i].Topics,
				func(t *kmsg.DescribeShareGroupOffsetsRequestGroupTopic) (topicKey, *[]int32) {
					return topicKey{name: t.Topic}, &t.Partitions
				}, identity)
		}
	case *kmsg.DeleteGroupsRequest:
		r.Groups = distinct(r.Groups)
	case *kmsg.FindCoordinatorRequest:
		r.CoordinatorKeys = distinct(r.CoordinatorKeys)
	case *kmsg.DescribeTransactionsRequest:
		r.TransactionalIDs = distinct(r.TransactionalIDs)
	case *kmsg.ListGroupsRequest:
		r.StatesFilter, r.TypesFilter = distinct(r.StatesFilter), distinct(r.TypesFilter)
	case *kmsg.ListTransactionsRequest:
		r.StateFilters, r.ProducerIDFilters = distinct(r.StateFilters), distinct(r.ProducerIDFilters)
	case *kmsg.DescribeConfigsRequest:
		r.Resources = mergeByKey(r.Resources,
			func(a *kmsg.DescribeConfigsRequestResource) configResource {
				return configResource{a.ResourceType, a.ResourceName}
			}, mergeConfigNames)
		for i := range r.Resources {
			r.Resources[i].ConfigNames = distinct(r.Resources[i].ConfigNames)
		}
	case *kmsg.MetadataRequest:
		r.Topics = mergeByKey(r.Topics, func(t *kmsg.MetadataRequestTopic) topicKey {
			if t.TopicID != [16]byte{} {
				return topicKey{id: t.TopicID} // The name is ignored if an ID is set.
			}
			return topicKey{name: orEmpty(t.Topic)}
		}, keepLast)
	default:
		dedupMembers(request)
		dedupPartitionRequests(request)
		dedupOffsets(request)
		dedupAdmin(request)
	}
}

// dedupAdmin deduplicates cluster administration requests, such as elections and reassignments.
func dedupAdmin(request kmsg.Request) {
	switch r := request.(type) {
	case *kmsg.ElectLeadersRequest:
		r.Topics = dedupPartitions(r.Topics,
			func(t *kmsg.ElectLeadersRequestTopic) (topicKey, *[]int32) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, identity)
	case *kmsg.AlterPartitionAssignmentsRequest:
		type partition = kmsg.AlterPartitionAssignmentsRequestTopicPartition
		r.Topics = dedupPartitions(r.Topics,
			func(t *kmsg.AlterPartitionAssignmentsRequestTopic) (topicKey, *[]partition) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, func(p *partition) int32 { return p.Partition })
	case *kmsg.AlterReplicaLogDirsRequest:
		r.Dirs = mergeByKey(r.Dirs, func(d *kmsg.AlterReplicaLogDirsRequestDir) string { return d.Dir },
			func(d, dup *kmsg.AlterReplicaLogDirsRequestDir) {
				d.Topics = append(d.Topics, dup.Topics...)
			})
		for i := range r.Dirs {
			r.Dirs[i].Topics = dedupPartitions(r.Dirs[i].Topics,
				func(t *kmsg.AlterReplicaLogDirsRequestDirTopic) (topicKey, *[]int32) {
					return topicKey{name: t.Topic}, &t.Partitions
				}, identity)
		}
	case *kmsg.UpdateFeaturesRequest:
		r.FeatureUpdates = mergeByKey(r.FeatureUpdates,
			func(u *kmsg.UpdateFeaturesRequestFeatureUpdate) string { return u.Feature }, keepLast)
	case *kmsg.DescribeQuorumRequest:
		type partition = kmsg.DescribeQuorumRequestTopicPartition
		r.Topics = dedupPartitions(r.Topics,
			func(t *kmsg.DescribeQuorumRequestTopic) (topicKey, *[]partition) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, func(p *partition) int32 { return p.Partition })
	case *kmsg.DescribeTopicPartitionsRequest:
		r.Topics = mergeByKey(r.Topics,
			func(t *kmsg.DescribeTopicPartitionsRequestTopic) string { return t.Topic }, keepLast)
	}
}

// dedupMembers deduplicates the subscriptions and assignments in group membership requests.
func dedupMembers(request kmsg.Request) {
	switch r := request.(type) {
	case *kmsg.SyncGroupRequest:
		r.GroupAssignment = mergeByKey(r.GroupAssignment,
			func(a *kmsg.SyncGroupRequestGroupAssignment) string { return a.MemberID }, keepLast)
	case *kmsg.ShareGroupHeartbeatRequest:
		r.SubscribedTopicNames = distinct(r.SubscribedTopicNames)
	case *kmsg.ConsumerGroupHeartbeatRequest:
		r.SubscribedTopicNames = distinct(r.SubscribedTopicNames)
		r.Topics = dedupPartitions(r.Topics,
			func(t *kmsg.ConsumerGroupHeartbeatRequestTopic) (topicKey, *[]int32) {
				return topicKey{id: t.TopicID}, &t.Partitions
			}, identity)
	}
}

// dedupPartitionRequests deduplicates requests that address topic partitions.
func dedupPartitionRequests(request kmsg.Request) {
	switch r := request.(type) {
	case *kmsg.FetchRequest:
		r.Topics = dedupPartitions(r.Topics,
			func(t *kmsg.FetchRequestTopic) (topicKey, *[]kmsg.FetchRequestTopicPartition) {
				return topicKey{t.Topic, t.TopicID}, &t.Partitions
			}, func(p *kmsg.FetchRequestTopicPartition) int32 { return p.Partition })
	case *kmsg.OffsetForLeaderEpochRequest:
		type partition = kmsg.OffsetForLeaderEpochRequestTopicPartition
		r.Topics = dedupPartitions(r.Topics,
			func(t *kmsg.OffsetForLeaderEpochRequestTopic) (topicKey, *[]partition) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, func(p *partition) int32 { return p.Partition })
	case *kmsg.DeleteRecordsRequest:
		type partition = kmsg.DeleteRecordsRequestTopicPartition
		r.Topics = dedupPartitions(r.Topics,
			func(t *kmsg.DeleteRecordsRequestTopic) (topicKey, *[]partition) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, func(p *partition) int32 { return p.Partition })
	case *kmsg.DescribeProducersRequest:
		r.Topics = dedupPartitions(r.Topics,
			func(t *kmsg.DescribeProducersRequestTopic) (topicKey, *[]int32) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, identity)
	case *kmsg.AddPartitionsToTxnRequest:
		r.Topics = dedupPartitions(r.Topics,
			func(t *kmsg.AddPartitionsToTxnRequestTopic) (topicKey, *[]int32) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, identity)
		type txnKey struct {
			id     string
			verify bool
		}
		r.Transactions = mergeByKey(r.Transactions,
			func(t *kmsg.AddPartitionsToTxnRequestTransaction) txnKey {
				return txnKey{t.TransactionalID, t.VerifyOnly}
			}, keepLast)
		for i := range r.Transactions {
			t := &r.Transactions[i]
			t.Topics = dedupPartitions(t.Topics,
				func(t *kmsg.AddPartitionsToTxnRequestTransactionTopic) (topicKey, *[]int32) {
					return topicKey{name: t.Topic}, &t.Partitions
				}, identity)
		}
	}
}

// dedupOffsets deduplicates requests for the offsets of groups.
func dedupOffsets(request kmsg.Request) {
	switch r := request.(type) {
	case *kmsg.OffsetCommitRequest:
		type partition = kmsg.OffsetCommitRequestTopicPartition
		r.Topics = dedupPartitions(r.Topics,
			func(t *kmsg.OffsetCommitRequestTopic) (topicKey, *[]partition) {
				return topicKey{t.Topic, t.TopicID}, &t.Partitions
			}, func(p *partition) int32 { return p.Partition })
	case *kmsg.TxnOffsetCommitRequest:
		type partition = kmsg.TxnOffsetCommitRequestTopicPartition
		r.Topics = dedupPartitions(r.Topics,
			func(t *kmsg.TxnOffsetCommitRequestTopic) (topicKey, *[]partition) {
				return topicKey{t.Topic, t.TopicID}, &t.Partitions
			}, func(p *partition) int32 { return p.Partition })
	case *kmsg.AlterShareGroupOffsetsRequest:
		type partition = kmsg.AlterShareGroupOffsetsRequestTopicPartition
		r.Topics = dedupPartitions(r.Topics,
			func(t *kmsg.AlterShareGroupOffsetsRequestTopic) (topicKey, *[]partition) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, func(p *partition) int32 { return p.Partition })
	case *kmsg.DeleteShareGroupOffsetsRequest:
		r.Topics = mergeByKey(r.Topics,
			func(t *kmsg.DeleteShareGroupOffsetsRequestTopic) string { return t.Topic }, keepLast)
	case *kmsg.OffsetDeleteRequest:
		type partition = kmsg.OffsetDeleteRequestTopicPartition
		r.Topics = dedupPartitions(r.Topics,
			func(t *kmsg.OffsetDeleteRequestTopic) (topicKey, *[]partition) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, func(p *partition) int32 { return p.Partition })
	case *kmsg.OffsetFetchRequest:
		r.Topics = dedupPartitions(r.Topics,
			func(t *kmsg.OffsetFetchRequestTopic) (topicKey, *[]int32) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, identity)
		r.Groups = mergeByKey(r.Groups, func(g *kmsg.OffsetFetchRequestGroup) string {
			return g.Group
		}, keepLast)
		for i := range r.Groups {
			r.Groups[i].Topics = dedupPartitions(r.Groups[i].Topics,
				func(t *kmsg.OffsetFetchRequestGroupTopic) (topicKey, *[]int32) {
					return topicKey{t.Topic, t.TopicID}, &t.Partitions
				}, identity)
		}
	}
}

// topicKey identifies a topic as a request does: by name, by ID, or by both.
type topicKey struct {
	name string
	id   [16]byte
}

// mergeByKey keeps the first element for each key and calls merge to fold each duplicate into it.
// It modifies list in place.
func mergeByKey[T any, K comparable](list []T, key func(*T) K, merge func(first, dup *T)) []T {
	if len(list) < 2 {
		return list
	}
	indexes := make(map[K]int) // Not presized, because the list may repeat a single key.
	kept := list[:0]
	for i := range list {
		k := key(&list[i])
		if at, dup := indexes[k]; dup {
			merge(&kept[at], &list[i])
			continue
		}
		indexes[k] = len(kept)
		kept = append(kept, list[i])
	}
	clear(list[len(kept):]) // Let the dropped elements be garbage collected.
	return kept
}

// keepLast is a merge function in which the last occurrence wins.
func keepLast[T any](first, dup *T) { *first = *dup }

// identity is the key function for elements that are their own key.
func identity[T any](name *T) T { return *name }

// distinct removes duplicates from names in place.
func distinct[K comparable](names []K) []K { return mergeByKey(names, identity, keepLast) }

// dedupPartitions merges duplicate topics and then removes duplicate partitions. fields returns a
// topic's key and partition list, and index returns a partition's number.
func dedupPartitions[T, P any](
	topics []T, fields func(*T) (topicKey, *[]P), index func(*P) int32,
) []T {
	topics = mergeByKey(topics, func(t *T) topicKey {
		name, _ := fields(t)
		return name
	}, func(first, dup *T) {
		_, all := fields(first)
		_, more := fields(dup)
		*all = append(*all, *more...)
	})
	for i := range topics {
		if _, partitions := fields(&topics[i]); !knownDistinct(*partitions, index) {
			*partitions = mergeByKey(*partitions, index, keepLast)
		}
	}
	return topics
}

// knownDistinct is a fast check for the absence of duplicates. It may return false for distinct
// partitions. Nearly all requests have no duplicates, and thousands of fetches arrive per second; a
// map would cost fifty times as much.
func knownDistinct[P any](partitions []P, index func(*P) int32) bool {
	var seen [64]uint64 // one bit for each partition below 4,096
	for i := range partitions {
		n := uint32(index(&partitions[i]))
		if n/64 >= uint32(len(seen)) || seen[n/64]&(1<<(n%64)) != 0 {
			return false
		}
		seen[n/64] |= 1 << (n % 64)
	}
	return true
}

// mergeConfigNames merges two DescribeConfigs entries for one resource. An empty list selects all
// configs.
func mergeConfigNames(first, dup *kmsg.DescribeConfigsRequestResource) {
	if len(first.ConfigNames) == 0 || len(dup.ConfigNames) == 0 {
		first.ConfigNames = nil
		return
	}
	first.ConfigNames = append(first.ConfigNames, dup.ConfigNames...)
}
