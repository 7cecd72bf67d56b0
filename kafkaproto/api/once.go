package api

import "github.com/twmb/franz-go/pkg/kmsg"

// A request may name one thing half a million times in a megabyte. Before its handler sees it, each
// thing stands there once: in the place where it was named first, with what was said of it last,
// which is what Kafka acts upon. Left as they are:
//   - what Kafka refuses if it stands there twice (CreateTopics, DeleteTopics, AlterConfigs,
//     IncrementalAlterConfigs, ListOffsets, DescribeUserScramCredentials): the handlers count;
//   - entities of quotas: AlterClientQuotas counts;
//   - members that leave a group: the second time they are unknown, in Kafka, too;
//   - batches of Produce: a second one for a partition is a batch like any other, and Kafka would
//     lose the first;
//   - partitions of ShareFetch and ShareAcknowledge: beginShare joins their acknowledgements;
//   - what is no name, such as the markers of several transactions of one producer.

// nameOnce leaves of everything that a request names one.
func nameOnce(request kmsg.Request) {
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
		r.Groups = merged(r.Groups,
			func(g *kmsg.DescribeShareGroupOffsetsRequestGroup) string { return g.GroupID }, last)
		for i := range r.Groups {
			r.Groups[i].Topics = partitionsOnce(r.Groups[i].Topics,
				func(t *kmsg.DescribeShareGroupOffsetsRequestGroupTopic) (topicKey, *[]int32) {
					return topicKey{name: t.Topic}, &t.Partitions
				}, itself)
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
		r.Resources = merged(r.Resources, func(a *kmsg.DescribeConfigsRequestResource) askedResource {
			return askedResource{a.ResourceType, a.ResourceName}
		}, bothConfigs)
		for i := range r.Resources {
			r.Resources[i].ConfigNames = distinct(r.Resources[i].ConfigNames)
		}
	case *kmsg.MetadataRequest:
		r.Topics = merged(r.Topics, func(t *kmsg.MetadataRequestTopic) topicKey {
			if t.TopicID != [16]byte{} {
				return topicKey{id: t.TopicID} // The name beside it is not looked at.
			}
			return topicKey{name: orEmpty(t.Topic)}
		}, last)
	default:
		nameMembersOnce(request)
		namePartitionsOnce(request)
		nameOffsetsOnce(request)
		nameMovesOnce(request)
	}
}

// nameMovesOnce is nameOnce for partitions that are to be led or stored elsewhere.
func nameMovesOnce(request kmsg.Request) {
	switch r := request.(type) {
	case *kmsg.ElectLeadersRequest:
		r.Topics = partitionsOnce(r.Topics,
			func(t *kmsg.ElectLeadersRequestTopic) (topicKey, *[]int32) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, itself)
	case *kmsg.AlterPartitionAssignmentsRequest:
		type partition = kmsg.AlterPartitionAssignmentsRequestTopicPartition
		r.Topics = partitionsOnce(r.Topics,
			func(t *kmsg.AlterPartitionAssignmentsRequestTopic) (topicKey, *[]partition) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, func(p *partition) int32 { return p.Partition })
	case *kmsg.AlterReplicaLogDirsRequest:
		r.Dirs = merged(r.Dirs, func(d *kmsg.AlterReplicaLogDirsRequestDir) string { return d.Dir },
			func(d, again *kmsg.AlterReplicaLogDirsRequestDir) {
				d.Topics = append(d.Topics, again.Topics...)
			})
		for i := range r.Dirs {
			r.Dirs[i].Topics = partitionsOnce(r.Dirs[i].Topics,
				func(t *kmsg.AlterReplicaLogDirsRequestDirTopic) (topicKey, *[]int32) {
					return topicKey{name: t.Topic}, &t.Partitions
				}, itself)
		}
	case *kmsg.UpdateFeaturesRequest:
		r.FeatureUpdates = merged(r.FeatureUpdates,
			func(u *kmsg.UpdateFeaturesRequestFeatureUpdate) string { return u.Feature }, last)
	case *kmsg.DescribeQuorumRequest:
		type partition = kmsg.DescribeQuorumRequestTopicPartition
		r.Topics = partitionsOnce(r.Topics,
			func(t *kmsg.DescribeQuorumRequestTopic) (topicKey, *[]partition) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, func(p *partition) int32 { return p.Partition })
	case *kmsg.DescribeTopicPartitionsRequest:
		r.Topics = merged(r.Topics,
			func(t *kmsg.DescribeTopicPartitionsRequestTopic) string { return t.Topic }, last)
	}
}

// nameMembersOnce is nameOnce for members of groups and what they bring.
func nameMembersOnce(request kmsg.Request) {
	switch r := request.(type) {
	case *kmsg.SyncGroupRequest:
		r.GroupAssignment = merged(r.GroupAssignment,
			func(a *kmsg.SyncGroupRequestGroupAssignment) string { return a.MemberID }, last)
	case *kmsg.ShareGroupHeartbeatRequest:
		r.SubscribedTopicNames = distinct(r.SubscribedTopicNames)
	case *kmsg.ConsumerGroupHeartbeatRequest:
		r.SubscribedTopicNames = distinct(r.SubscribedTopicNames)
		r.Topics = partitionsOnce(r.Topics,
			func(t *kmsg.ConsumerGroupHeartbeatRequestTopic) (topicKey, *[]int32) {
				return topicKey{id: t.TopicID}, &t.Partitions
			}, itself)
	}
}

// namePartitionsOnce is nameOnce for partitions of topics.
func namePartitionsOnce(request kmsg.Request) {
	switch r := request.(type) {
	case *kmsg.FetchRequest:
		r.Topics = partitionsOnce(r.Topics,
			func(t *kmsg.FetchRequestTopic) (topicKey, *[]kmsg.FetchRequestTopicPartition) {
				return topicKey{t.Topic, t.TopicID}, &t.Partitions
			}, func(p *kmsg.FetchRequestTopicPartition) int32 { return p.Partition })
	case *kmsg.OffsetForLeaderEpochRequest:
		type partition = kmsg.OffsetForLeaderEpochRequestTopicPartition
		r.Topics = partitionsOnce(r.Topics,
			func(t *kmsg.OffsetForLeaderEpochRequestTopic) (topicKey, *[]partition) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, func(p *partition) int32 { return p.Partition })
	case *kmsg.DeleteRecordsRequest:
		type partition = kmsg.DeleteRecordsRequestTopicPartition
		r.Topics = partitionsOnce(r.Topics,
			func(t *kmsg.DeleteRecordsRequestTopic) (topicKey, *[]partition) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, func(p *partition) int32 { return p.Partition })
	case *kmsg.DescribeProducersRequest:
		r.Topics = partitionsOnce(r.Topics,
			func(t *kmsg.DescribeProducersRequestTopic) (topicKey, *[]int32) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, itself)
	case *kmsg.AddPartitionsToTxnRequest:
		r.Topics = partitionsOnce(r.Topics,
			func(t *kmsg.AddPartitionsToTxnRequestTopic) (topicKey, *[]int32) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, itself)
		type order struct {
			id     string
			verify bool
		}
		r.Transactions = merged(r.Transactions, func(t *kmsg.AddPartitionsToTxnRequestTransaction) order {
			return order{t.TransactionalID, t.VerifyOnly}
		}, last)
		for i := range r.Transactions {
			t := &r.Transactions[i]
			t.Topics = partitionsOnce(t.Topics,
				func(t *kmsg.AddPartitionsToTxnRequestTransactionTopic) (topicKey, *[]int32) {
					return topicKey{name: t.Topic}, &t.Partitions
				}, itself)
		}
	}
}

// nameOffsetsOnce is nameOnce for the committed offsets of partitions.
func nameOffsetsOnce(request kmsg.Request) {
	switch r := request.(type) {
	case *kmsg.OffsetCommitRequest:
		type partition = kmsg.OffsetCommitRequestTopicPartition
		r.Topics = partitionsOnce(r.Topics,
			func(t *kmsg.OffsetCommitRequestTopic) (topicKey, *[]partition) {
				return topicKey{t.Topic, t.TopicID}, &t.Partitions
			}, func(p *partition) int32 { return p.Partition })
	case *kmsg.TxnOffsetCommitRequest:
		type partition = kmsg.TxnOffsetCommitRequestTopicPartition
		r.Topics = partitionsOnce(r.Topics,
			func(t *kmsg.TxnOffsetCommitRequestTopic) (topicKey, *[]partition) {
				return topicKey{t.Topic, t.TopicID}, &t.Partitions
			}, func(p *partition) int32 { return p.Partition })
	case *kmsg.AlterShareGroupOffsetsRequest:
		type partition = kmsg.AlterShareGroupOffsetsRequestTopicPartition
		r.Topics = partitionsOnce(r.Topics,
			func(t *kmsg.AlterShareGroupOffsetsRequestTopic) (topicKey, *[]partition) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, func(p *partition) int32 { return p.Partition })
	case *kmsg.DeleteShareGroupOffsetsRequest:
		r.Topics = merged(r.Topics,
			func(t *kmsg.DeleteShareGroupOffsetsRequestTopic) string { return t.Topic }, last)
	case *kmsg.OffsetDeleteRequest:
		type partition = kmsg.OffsetDeleteRequestTopicPartition
		r.Topics = partitionsOnce(r.Topics,
			func(t *kmsg.OffsetDeleteRequestTopic) (topicKey, *[]partition) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, func(p *partition) int32 { return p.Partition })
	case *kmsg.OffsetFetchRequest:
		r.Topics = partitionsOnce(r.Topics,
			func(t *kmsg.OffsetFetchRequestTopic) (topicKey, *[]int32) {
				return topicKey{name: t.Topic}, &t.Partitions
			}, itself)
		r.Groups = merged(r.Groups, func(g *kmsg.OffsetFetchRequestGroup) string { return g.Group }, last)
		for i := range r.Groups {
			r.Groups[i].Topics = partitionsOnce(r.Groups[i].Topics,
				func(t *kmsg.OffsetFetchRequestGroupTopic) (topicKey, *[]int32) {
					return topicKey{t.Topic, t.TopicID}, &t.Partitions
				}, itself)
		}
	}
}

// topicKey names a topic as a request does: by name, by id, or by both.
type topicKey struct {
	name string
	id   [16]byte
}

// merged leaves of the elements with one key the first, after merge has told it of each later one.
// The list is changed in place.
func merged[T any, K comparable](list []T, key func(*T) K, merge func(first, again *T)) []T {
	if len(list) < 2 {
		return list
	}
	places := make(map[K]int) // Not as large as the list, which may be one name all over.
	kept := list[:0]
	for i := range list {
		k := key(&list[i])
		if at, again := places[k]; again {
			merge(&kept[at], &list[i])
			continue
		}
		places[k] = len(kept)
		kept = append(kept, list[i])
	}
	clear(list[len(kept):]) // What was dropped is not kept in memory.
	return kept
}

// last is a merge in which what was said last counts.
func last[T any](first, again *T) { *first = *again }

// itself is the key of an element that is nothing but a name.
func itself[T any](name *T) T { return *name }

// distinct are names that each stand there once.
func distinct[K comparable](names []K) []K { return merged(names, itself, last) }

// partitionsOnce merges the partitions of each topic. of returns a topic's name and where its
// partitions are, index the number of one.
func partitionsOnce[T, P any](
	topics []T, of func(*T) (topicKey, *[]P), index func(*P) int32,
) []T {
	topics = merged(topics, func(t *T) topicKey {
		name, _ := of(t)
		return name
	}, func(first, again *T) {
		_, all := of(first)
		_, more := of(again)
		*all = append(*all, *more...)
	})
	for i := range topics {
		if _, partitions := of(&topics[i]); !differ(*partitions, index) {
			*partitions = merged(*partitions, index, last)
		}
	}
	return topics
}

// differ reports that partitions are surely different ones. Nearly all requests name each partition
// once, and fetches come by the thousand a second: a map would cost them fifty times as much.
func differ[P any](partitions []P, index func(*P) int32) bool {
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

// bothConfigs is a merge of two questions about the configs of one resource; no names ask for all.
func bothConfigs(first, again *kmsg.DescribeConfigsRequestResource) {
	if len(first.ConfigNames) == 0 || len(again.ConfigNames) == 0 {
		first.ConfigNames = nil
		return
	}
	first.ConfigNames = append(first.ConfigNames, again.ConfigNames...)
}
