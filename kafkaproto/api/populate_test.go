package api_test

import (
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/apitest"
	"github.com/chronosdb/chronosdb/log/compression"
)

// populated returns a valid, non-empty request for the given API that refers to topic "t".
func populated(t testing.TB, key, version int16, id [16]byte) kmsg.Request {
	t.Helper()
	request := kmsg.RequestForKey(key)
	request.SetVersion(version)
	populate(t, request, id)
	return request
}

func populate(t testing.TB, request kmsg.Request, id [16]byte) {
	switch r := request.(type) {
	case *kmsg.ProduceRequest:
		r.Acks, r.TimeoutMillis = -1, 1000
		r.Topics = []kmsg.ProduceRequestTopic{{
			Topic: "t", TopicID: id, Partitions: []kmsg.ProduceRequestTopicPartition{
				{Partition: 0, Records: records(t, 2, 10, compression.None)},
				{Partition: 1, Records: records(t, 1, 10, compression.Gzip)},
			},
		}}
	case *kmsg.FetchRequest:
		populateFetch(r, id)
	case *kmsg.ListOffsetsRequest:
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Timestamp = -1
		r.Topics = []kmsg.ListOffsetsRequestTopic{
			{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}},
		}
	case *kmsg.MetadataRequest:
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic = new("t")
		r.Topics = append(r.Topics, topic)
	case *kmsg.InitProducerIDRequest:
		r.ProducerID, r.ProducerEpoch = -1, -1
	case *kmsg.OffsetForLeaderEpochRequest:
		p := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
		p.LeaderEpoch = 3
		r.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{
			{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{p}},
		}
	case *kmsg.ApiVersionsRequest:
		r.ClientSoftwareName, r.ClientSoftwareVersion = "a-client", "1.2.3"
		r.NodeID = -1
	case *kmsg.CreateTopicsRequest:
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "new", 1, 1
		r.Topics = append(r.Topics, topic)
	case *kmsg.DeleteTopicsRequest:
		r.TopicNames = []string{"t"}
		r.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: new("t")}}
	case *kmsg.DescribeConfigsRequest:
		r.IncludeSynonyms, r.IncludeDocumentation = true, true
		r.Resources = []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"},
			{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "7"},
			{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g"},
		}
	default:
		populateAdmin(request)
		populateForOneNode(request)
		populateShares(request, id)
		populateUnsupported(request)
		populateGroup(request, id)
		populateTransaction(request, id)
	}
}

func populateTransaction(request kmsg.Request, id [16]byte) {
	switch r := request.(type) {
	case *kmsg.AddPartitionsToTxnRequest:
		r.TransactionalID, r.ProducerID, r.ProducerEpoch = "x", 5, 3
		r.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{0, 1}}}
		r.Transactions = []kmsg.AddPartitionsToTxnRequestTransaction{{
			TransactionalID: "x", ProducerID: 5, ProducerEpoch: 3,
			Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: "t", Partitions: []int32{0, 1}}},
		}}
	case *kmsg.AddOffsetsToTxnRequest:
		r.TransactionalID, r.ProducerID, r.ProducerEpoch, r.Group = "x", 5, 3, "g"
	case *kmsg.TxnOffsetCommitRequest:
		r.TransactionalID, r.ProducerID, r.ProducerEpoch, r.Group = "x", 5, 3, "g"
		p := kmsg.NewTxnOffsetCommitRequestTopicPartition()
		p.Offset, p.Metadata = 5, new("m")
		r.Topics = []kmsg.TxnOffsetCommitRequestTopic{
			{Topic: "t", TopicID: id, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{p}},
		}
	case *kmsg.EndTxnRequest:
		r.TransactionalID, r.ProducerID, r.ProducerEpoch, r.Commit = "x", 5, 3, true
	case *kmsg.WriteTxnMarkersRequest:
		r.Markers = []kmsg.WriteTxnMarkersRequestMarker{{
			ProducerID: 5, ProducerEpoch: 3, Committed: true, CoordinatorEpoch: 2,
			Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0, 1}}},
		}}
	case *kmsg.DescribeProducersRequest:
		r.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0, 1}}}
	case *kmsg.DescribeTransactionsRequest:
		r.TransactionalIDs = []string{"x"}
	case *kmsg.ListTransactionsRequest:
		r.DurationFilterMillis = -1
	}
}

func populateAdmin(request kmsg.Request) {
	switch r := request.(type) {
	case *kmsg.DeleteRecordsRequest:
		r.Topics = []kmsg.DeleteRecordsRequestTopic{{
			Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: 1, Offset: -1}},
		}}
	case *kmsg.CreatePartitionsRequest:
		r.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 3}}
	case *kmsg.DescribeClusterRequest:
		r.EndpointType = 1
	case *kmsg.AlterConfigsRequest:
		r.Resources = []kmsg.AlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
			Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("5")}},
		}}
	case *kmsg.IncrementalAlterConfigsRequest:
		r.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "retention.ms", Value: new("5")},
				{Name: "segment.ms", Op: kmsg.IncrementalAlterConfigOpDelete},
			},
		}}
	case *kmsg.DescribeLogDirsRequest:
		r.Topics = []kmsg.DescribeLogDirsRequestTopic{{Topic: "t", Partitions: []int32{0, 1}}}
	}
}

// populateForOneNode fills security and cluster administration requests, most of which have no
// effect on an unauthenticated single node.
func populateForOneNode(request kmsg.Request) {
	switch r := request.(type) {
	case *kmsg.CreateACLsRequest:
		r.Creations = []kmsg.CreateACLsRequestCreation{{ResourceName: "t", Principal: "User:a", Host: "*"}}
	case *kmsg.DeleteACLsRequest:
		r.Filters = []kmsg.DeleteACLsRequestFilter{{}}
	case *kmsg.AlterReplicaLogDirsRequest:
		r.Dirs = []kmsg.AlterReplicaLogDirsRequestDir{{
			Dir: "/elsewhere", Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{
				{Topic: "t", Partitions: []int32{0, 1}},
			},
		}}
	case *kmsg.ElectLeadersRequest:
		r.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0, 1}}}
	case *kmsg.AlterPartitionAssignmentsRequest:
		r.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
			Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{
				{Partition: 0, Replicas: []int32{apitest.Node}},
			},
		}}
	case *kmsg.DescribeUserSCRAMCredentialsRequest:
		r.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: "a"}}
	case *kmsg.AlterUserSCRAMCredentialsRequest:
		r.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			{Name: "b", Mechanism: 1, Iterations: 4096, Salt: []byte("s"), SaltedPassword: []byte("p")},
		}
	case *kmsg.DescribeClientQuotasRequest:
		r.Components = []kmsg.DescribeClientQuotasRequestComponent{{EntityType: "client-id", MatchType: 2}}
	case *kmsg.AlterClientQuotasRequest:
		r.Entries = []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: new("a")}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1e9}},
		}}
	case *kmsg.DescribeQuorumRequest:
		r.Topics = []kmsg.DescribeQuorumRequestTopic{{
			Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
		}}
	case *kmsg.UpdateFeaturesRequest:
		r.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "group.version", MaxVersionLevel: 1}}
	case *kmsg.DescribeTopicPartitionsRequest:
		r.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "t"}}
		r.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: "t", Partition: 1}
	}
}

func populateShares(request kmsg.Request, id [16]byte) {
	switch r := request.(type) {
	case *kmsg.ShareGroupHeartbeatRequest:
		r.GroupID, r.MemberID, r.RackID, r.SubscribedTopicNames = "g", "m", new("r"), []string{"t"}
	case *kmsg.ShareGroupDescribeRequest:
		r.GroupIDs, r.IncludeAuthorizedOperations = []string{"g"}, true
	case *kmsg.ShareFetchRequest:
		fill(reflect.ValueOf(r).Elem())
		r.IsRenewAck, r.Topics[0].TopicID = false, id
	case *kmsg.ShareAcknowledgeRequest:
		fill(reflect.ValueOf(r).Elem())
		r.Topics[0].TopicID = id
	case *kmsg.DescribeShareGroupOffsetsRequest:
		fill(reflect.ValueOf(r).Elem())
		r.Groups[0].GroupID, r.Groups[0].Topics[0].Partitions = "g", []int32{0, 1}
	case *kmsg.AlterShareGroupOffsetsRequest:
		fill(reflect.ValueOf(r).Elem())
	case *kmsg.DeleteShareGroupOffsetsRequest:
		r.GroupID, r.Topics = "g", []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: "t"}}
	}
}

// populateUnsupported fills requests for streams groups and voter changes.
func populateUnsupported(request kmsg.Request) {
	switch r := request.(type) {
	case *kmsg.StreamsGroupHeartbeatRequest, *kmsg.StreamsGroupDescribeRequest,
		*kmsg.StreamsGroupTopologyDescriptionUpdateRequest:
		fill(reflect.ValueOf(r).Elem())
	case *kmsg.AddRaftVoterRequest:
		r.VoterID, r.VoterDirectoryID = 8, [16]byte{1}
		r.Listeners = []kmsg.AddRaftVoterRequestListener{{Name: "CONTROLLER", Host: "voter.test", Port: 9093}}
	case *kmsg.RemoveRaftVoterRequest:
		r.VoterID, r.VoterDirectoryID = 8, [16]byte{1}
	}
}

func populateFetch(r *kmsg.FetchRequest, id [16]byte) {
	r.MaxBytes, r.MinBytes = 1<<20, 0
	r.ReplicaID = -1
	r.ReplicaState.ID, r.ReplicaState.Epoch = -1, -1
	r.SessionEpoch = -1
	p := kmsg.NewFetchRequestTopicPartition()
	p.PartitionMaxBytes = 1 << 20
	p.CurrentLeaderEpoch, p.LastFetchedEpoch = -1, -1
	r.Topics = []kmsg.FetchRequestTopic{
		{Topic: "t", TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{p}},
	}
}

func populateGroup(request kmsg.Request, id [16]byte) {
	switch r := request.(type) {
	case *kmsg.FindCoordinatorRequest:
		r.CoordinatorKey, r.CoordinatorKeys = "g", []string{"g", "h"}
	case *kmsg.JoinGroupRequest:
		r.Group, r.SessionTimeoutMillis, r.RebalanceTimeoutMillis = "g", 10_000, 20_000
		r.ProtocolType = "consumer"
		r.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: []byte("meta")}}
	case *kmsg.SyncGroupRequest:
		r.Group, r.MemberID = "g", "member-1"
		r.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{
			{MemberID: "member-1", MemberAssignment: []byte("assigned")},
		}
	case *kmsg.HeartbeatRequest:
		r.Group = "g"
	case *kmsg.LeaveGroupRequest:
		r.Group, r.MemberID = "g", "member-1"
		r.Members = []kmsg.LeaveGroupRequestMember{{MemberID: "member-1"}}
	case *kmsg.OffsetCommitRequest:
		r.Group = "g"
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Offset, p.Metadata = 5, new("m")
		r.Topics = []kmsg.OffsetCommitRequestTopic{
			{Topic: "t", TopicID: id, Partitions: []kmsg.OffsetCommitRequestTopicPartition{p}},
		}
	case *kmsg.DescribeGroupsRequest:
		r.Groups = []string{"g"}
	case *kmsg.DeleteGroupsRequest:
		r.Groups = []string{"g"}
	case *kmsg.OffsetDeleteRequest:
		r.Group = "g"
		r.Topics = []kmsg.OffsetDeleteRequestTopic{{
			Topic: "t", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 0}},
		}}
	case *kmsg.OffsetFetchRequest:
		r.Group = "g"
		r.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0, 1}}}
		g := kmsg.NewOffsetFetchRequestGroup()
		g.Group = "g"
		g.Topics = []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", TopicID: id, Partitions: []int32{0}}}
		r.Groups = []kmsg.OffsetFetchRequestGroup{g}
	case *kmsg.ConsumerGroupHeartbeatRequest:
		r.Group, r.MemberID, r.MemberEpoch, r.RebalanceTimeoutMillis = "g", "m", 4, 20_000
		r.InstanceID, r.RackID, r.ServerAssignor = new("i"), new("r"), new("range")
		r.SubscribedTopicNames, r.SubscribedTopicRegex = []string{"t"}, new("t.*")
		r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: id, Partitions: []int32{0, 2}}}
	case *kmsg.ConsumerGroupDescribeRequest:
		r.Groups = []string{"g"}
	}
}

// firstError returns the first error code in a response that is not 0.
func firstError(response kmsg.Response) int16 {
	var codes []int16
	switch r := response.(type) {
	case *kmsg.ProduceResponse:
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				codes = append(codes, p.ErrorCode)
			}
		}
	case *kmsg.FetchResponse:
		codes = append(codes, r.ErrorCode)
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				codes = append(codes, p.ErrorCode)
			}
		}
	case *kmsg.ListOffsetsResponse:
		codes = append(codes, r.Topics[0].Partitions[0].ErrorCode)
	case *kmsg.MetadataResponse:
		codes = append(codes, r.ErrorCode, r.Topics[0].ErrorCode, r.Topics[0].Partitions[0].ErrorCode)
	case *kmsg.OffsetForLeaderEpochResponse:
		codes = append(codes, r.Topics[0].Partitions[0].ErrorCode)
	case *kmsg.CreateTopicsResponse:
		codes = append(codes, r.Topics[0].ErrorCode)
	case *kmsg.CreatePartitionsResponse:
		codes = append(codes, r.Topics[0].ErrorCode)
	case *kmsg.DeleteTopicsResponse:
		codes = append(codes, r.Topics[0].ErrorCode)
	case *kmsg.DescribeConfigsResponse:
		codes = append(codes, r.Resources[0].ErrorCode, r.Resources[1].ErrorCode)
	case *kmsg.OffsetCommitResponse:
		codes = append(codes, r.Topics[0].Partitions[0].ErrorCode)
	case *kmsg.OffsetFetchResponse:
		codes = append(codes, r.ErrorCode)
		for _, t := range r.Topics {
			codes = append(codes, t.Partitions[0].ErrorCode)
		}
		for _, g := range r.Groups {
			codes = append(codes, g.ErrorCode, g.Topics[0].Partitions[0].ErrorCode)
		}
	default:
		codes = append(codes, topError(response))
	}
	for _, code := range codes {
		if code != 0 {
			return code
		}
	}
	return 0
}

func topError(response kmsg.Response) int16 {
	switch r := response.(type) {
	case *kmsg.DeleteRecordsResponse:
		return r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.AlterConfigsResponse:
		return r.Resources[0].ErrorCode
	case *kmsg.IncrementalAlterConfigsResponse:
		return r.Resources[0].ErrorCode
	case *kmsg.DescribeLogDirsResponse:
		return max(r.ErrorCode, r.Dirs[0].ErrorCode)
	case *kmsg.DescribeClusterResponse:
		return r.ErrorCode
	case *kmsg.InitProducerIDResponse:
		return r.ErrorCode
	case *kmsg.ApiVersionsResponse:
		return r.ErrorCode
	case *kmsg.FindCoordinatorResponse:
		for _, c := range r.Coordinators {
			if c.ErrorCode != 0 {
				return c.ErrorCode
			}
		}
		return r.ErrorCode
	case *kmsg.JoinGroupResponse:
		return r.ErrorCode
	case *kmsg.SyncGroupResponse:
		return r.ErrorCode
	case *kmsg.HeartbeatResponse:
		return r.ErrorCode
	case *kmsg.LeaveGroupResponse:
		return r.ErrorCode
	case *kmsg.ListGroupsResponse:
		return r.ErrorCode
	case *kmsg.DescribeGroupsResponse:
		return r.Groups[0].ErrorCode
	case *kmsg.DeleteGroupsResponse:
		return r.Groups[0].ErrorCode
	case *kmsg.OffsetDeleteResponse:
		return max(r.ErrorCode, r.Topics[0].Partitions[0].ErrorCode)
	case *kmsg.ConsumerGroupHeartbeatResponse:
		return r.ErrorCode
	case *kmsg.ConsumerGroupDescribeResponse:
		return r.Groups[0].ErrorCode
	default:
		return transactionError(response)
	}
}

func transactionError(response kmsg.Response) int16 {
	switch r := response.(type) {
	case *kmsg.AddPartitionsToTxnResponse:
		for _, t := range r.Transactions {
			return t.Topics[0].Partitions[1].ErrorCode
		}
		return r.Topics[0].Partitions[1].ErrorCode
	case *kmsg.AddOffsetsToTxnResponse:
		return r.ErrorCode
	case *kmsg.TxnOffsetCommitResponse:
		return r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.EndTxnResponse:
		return r.ErrorCode
	case *kmsg.WriteTxnMarkersResponse:
		return r.Markers[0].Topics[0].Partitions[1].ErrorCode
	case *kmsg.DescribeProducersResponse:
		return max(r.Topics[0].Partitions[0].ErrorCode, r.Topics[0].Partitions[1].ErrorCode)
	case *kmsg.DescribeTransactionsResponse:
		return r.TransactionStates[0].ErrorCode
	case *kmsg.ListTransactionsResponse:
		return r.ErrorCode
	default:
		codes := map[int16]bool{}
		collectCodes(reflect.ValueOf(r), codes)
		for code := range codes {
			return code
		}
		return 0
	}
}
