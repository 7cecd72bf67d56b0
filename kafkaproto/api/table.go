package api

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	produceKey     = 0
	apiVersionsKey = 18
)

// row is one API.
type row struct {
	key      int16
	name     string
	min, max int16 // advertised
	// refusedBelow is the first version that is served, where it is above min.
	refusedBelow int16
	shape        structure
	handle       handler
}

func (r row) served() int16 { return max(r.min, r.refusedBelow) }

// handler runs a request's first stage. A nil reply means that the client wants none; an error
// closes the connection.
type handler func(s *Service, c *call, r kmsg.Request) (Reply, error)

// on makes a handler of a method that takes its own request type.
func on[R kmsg.Request](f func(s *Service, c *call, r R) (Reply, error)) handler {
	return func(s *Service, c *call, r kmsg.Request) (Reply, error) {
		typed, ok := r.(R)
		if !ok {
			return nil, fmt.Errorf("the table gives %T to a handler of %T", r, typed)
		}
		return f(s, c, typed)
	}
}

// table is the one list of APIs, in the versions of Kafka 4.4.
//
// Produce is advertised from 0 because librdkafka up to 2.11 sends its batches uncompressed,
// without a word, to a broker that does not list version 0 (KAFKA-18659). JoinGroup starts at 0
// because librdkafka up to 2.10 cannot subscribe otherwise (KAFKA-19444).
func table() []row {
	return []row{
		{
			key: 0, name: "Produce", max: 13, refusedBelow: 3,
			shape: produceShape(), handle: on((*Service).produce),
		},
		{
			key: 1, name: "Fetch", min: 4, max: 18,
			shape: fetchShape(), handle: on((*Service).fetch),
		},
		{
			key: 2, name: "ListOffsets", min: 1, max: 11,
			shape: listOffsetsShape(), handle: on((*Service).listOffsets),
		},
		{
			key: 3, name: "Metadata", max: 13,
			shape: metadataShape(), handle: on((*Service).metadata),
		},
		{
			key: 8, name: "OffsetCommit", min: 2, max: 10,
			shape: offsetCommitShape(), handle: on((*Service).offsetCommit),
		},
		{
			key: 9, name: "OffsetFetch", min: 1, max: 10,
			shape: offsetFetchShape(), handle: on((*Service).offsetFetch),
		},
		{
			key: 10, name: "FindCoordinator", max: 6,
			shape: findCoordinatorShape(), handle: on((*Service).findCoordinator),
		},
		{
			key: 11, name: "JoinGroup", max: 9,
			shape: joinGroupShape(), handle: on((*Service).joinGroup),
		},
		{
			key: 12, name: "Heartbeat", max: 4,
			shape: heartbeatShape(), handle: on((*Service).heartbeat),
		},
		{
			key: 13, name: "LeaveGroup", max: 5,
			shape: leaveGroupShape(), handle: on((*Service).leaveGroup),
		},
		{
			key: 14, name: "SyncGroup", max: 5,
			shape: syncGroupShape(), handle: on((*Service).syncGroup),
		},
		{
			key: 15, name: "DescribeGroups", max: 6,
			shape: describeGroupsShape(), handle: on((*Service).describeGroups),
		},
		{
			key: 16, name: "ListGroups", max: 5,
			shape: listGroupsShape(), handle: on((*Service).listGroups),
		},
		{
			key: 17, name: "SaslHandshake", max: 1,
			shape: saslHandshakeShape(), handle: on((*Service).saslHandshake),
		},
		{
			key: 18, name: "ApiVersions", max: 5,
			shape: apiVersionsShape(), handle: on((*Service).apiVersions),
		},
		{
			key: 19, name: "CreateTopics", min: 2, max: 7,
			shape: createTopicsShape(), handle: on((*Service).createTopics),
		},
		{
			key: 20, name: "DeleteTopics", min: 1, max: 6,
			shape: deleteTopicsShape(), handle: on((*Service).deleteTopics),
		},
		{
			key: 21, name: "DeleteRecords", max: 2,
			shape: deleteRecordsShape(), handle: on((*Service).deleteRecords),
		},
		{
			key: 22, name: "InitProducerId", max: 5,
			shape: initProducerIDShape(), handle: on((*Service).initProducerID),
		},
		{
			key: 23, name: "OffsetForLeaderEpoch", min: 2, max: 4,
			shape: offsetForLeaderEpochShape(), handle: on((*Service).offsetForLeaderEpoch),
		},
		{
			key: 24, name: "AddPartitionsToTxn", max: 5,
			shape: addPartitionsToTxnShape(), handle: on((*Service).addPartitionsToTxn),
		},
		{
			key: 25, name: "AddOffsetsToTxn", max: 4,
			shape: addOffsetsToTxnShape(), handle: on((*Service).addOffsetsToTxn),
		},
		{
			key: 26, name: "EndTxn", max: 5,
			shape: endTxnShape(), handle: on((*Service).endTxn),
		},
		{
			key: 27, name: "WriteTxnMarkers", min: 1, max: 2,
			shape: writeTxnMarkersShape(), handle: on((*Service).writeTxnMarkers),
		},
		{
			key: 28, name: "TxnOffsetCommit", max: 6,
			shape: txnOffsetCommitShape(), handle: on((*Service).txnOffsetCommit),
		},
		{
			key: 29, name: "DescribeAcls", min: 1, max: 3,
			shape: shapeOf(aclFields()...), handle: on((*Service).describeACLs),
		},
		{
			key: 30, name: "CreateAcls", min: 1, max: 3,
			shape: shapeOf(each(aclFields()...)), handle: on((*Service).createACLs),
		},
		{
			key: 31, name: "DeleteAcls", min: 1, max: 3,
			shape: shapeOf(each(aclFields()...)), handle: on((*Service).deleteACLs),
		},
		{
			key: 32, name: "DescribeConfigs", min: 1, max: 4,
			shape: describeConfigsShape(), handle: on((*Service).describeConfigs),
		},
		{
			key: 33, name: "AlterConfigs", max: 2,
			shape: alterConfigsShape(), handle: on((*Service).alterConfigs),
		},
		{
			key: 34, name: "AlterReplicaLogDirs", min: 1, max: 2,
			shape: alterReplicaLogDirsShape(), handle: on((*Service).alterReplicaLogDirs),
		},
		{
			key: 35, name: "DescribeLogDirs", min: 1, max: 5,
			shape: describeLogDirsShape(), handle: on((*Service).describeLogDirs),
		},
		{
			key: 36, name: "SaslAuthenticate", max: 2,
			shape: saslAuthenticateShape(), handle: on((*Service).saslAuthenticate),
		},
		{
			key: 37, name: "CreatePartitions", max: 3,
			shape: createPartitionsShape(), handle: on((*Service).createPartitions),
		},
		{
			key: 38, name: "CreateDelegationToken", min: 1, max: 3,
			shape: createDelegationTokenShape(), handle: on((*Service).createDelegationToken),
		},
		{
			key: 39, name: "RenewDelegationToken", min: 1, max: 2,
			shape: delegationTokenShape(), handle: on((*Service).renewDelegationToken),
		},
		{
			key: 40, name: "ExpireDelegationToken", min: 1, max: 2,
			shape: delegationTokenShape(), handle: on((*Service).expireDelegationToken),
		},
		{
			key: 41, name: "DescribeDelegationToken", min: 1, max: 3,
			shape: describeDelegationTokenShape(), handle: on((*Service).describeDelegationToken),
		},
		{
			key: 42, name: "DeleteGroups", max: 3,
			shape: deleteGroupsShape(), handle: on((*Service).deleteGroups),
		},
		{
			key: 43, name: "ElectLeaders", max: 2,
			shape: electLeadersShape(), handle: on((*Service).electLeaders),
		},
		{
			key: 44, name: "IncrementalAlterConfigs", max: 1,
			shape: incrementalAlterConfigsShape(), handle: on((*Service).incrementalAlterConfigs),
		},
		{
			key: 45, name: "AlterPartitionReassignments", max: 1,
			shape: alterPartitionReassignmentsShape(), handle: on((*Service).alterPartitionReassignments),
		},
		{
			key: 46, name: "ListPartitionReassignments",
			shape: listPartitionReassignmentsShape(), handle: on((*Service).listPartitionReassignments),
		},
		{
			key: 47, name: "OffsetDelete",
			shape: offsetDeleteShape(), handle: on((*Service).offsetDelete),
		},
		{
			key: 48, name: "DescribeClientQuotas", max: 1,
			shape: describeClientQuotasShape(), handle: on((*Service).describeClientQuotas),
		},
		{
			key: 49, name: "AlterClientQuotas", max: 1,
			shape: alterClientQuotasShape(), handle: on((*Service).alterClientQuotas),
		},
		{
			key: 50, name: "DescribeUserScramCredentials",
			shape: describeUserSCRAMCredentialsShape(), handle: on((*Service).describeUserSCRAMCredentials),
		},
		{
			key: 51, name: "AlterUserScramCredentials",
			shape: alterUserSCRAMCredentialsShape(), handle: on((*Service).alterUserSCRAMCredentials),
		},
		{
			key: 55, name: "DescribeQuorum", max: 2,
			shape: describeQuorumShape(), handle: on((*Service).describeQuorum),
		},
		{
			key: 57, name: "UpdateFeatures", max: 2,
			shape: updateFeaturesShape(), handle: on((*Service).updateFeatures),
		},
		{
			key: 60, name: "DescribeCluster", max: 2,
			shape: describeClusterShape(), handle: on((*Service).describeCluster),
		},
		{
			key: 61, name: "DescribeProducers",
			shape: describeProducersShape(), handle: on((*Service).describeProducers),
		},
		{
			key: 64, name: "UnregisterBroker",
			shape: shapeOf(bytesOf(4)), handle: on((*Service).unregisterBroker),
		},
		{
			key: 65, name: "DescribeTransactions",
			shape: describeTransactionsShape(), handle: on((*Service).describeTransactions),
		},
		{
			key: 66, name: "ListTransactions", max: 2,
			shape: listTransactionsShape(), handle: on((*Service).listTransactions),
		},
		{
			key: 68, name: "ConsumerGroupHeartbeat", max: 1,
			shape: consumerGroupHeartbeatShape(), handle: on((*Service).consumerGroupHeartbeat),
		},
		{
			key: 69, name: "ConsumerGroupDescribe", max: 1,
			shape: consumerGroupDescribeShape(), handle: on((*Service).consumerGroupDescribe),
		},
		{
			key: 74, name: "ListConfigResources", max: 1,
			shape: listConfigResourcesShape(), handle: on((*Service).listConfigResources),
		},
		{
			key: 75, name: "DescribeTopicPartitions",
			shape: describeTopicPartitionsShape(), handle: on((*Service).describeTopicPartitions),
		},
		{
			key: 76, name: "ShareGroupHeartbeat", min: 1, max: 1,
			shape: shareGroupHeartbeatShape(), handle: on((*Service).shareGroupHeartbeat),
		},
		{
			key: 77, name: "ShareGroupDescribe", min: 1, max: 1,
			shape: shareGroupDescribeShape(), handle: on((*Service).shareGroupDescribe),
		},
		{
			key: 78, name: "ShareFetch", min: 1, max: 2,
			shape: shareFetchShape(), handle: on((*Service).shareFetch),
		},
		{
			key: 79, name: "ShareAcknowledge", min: 1, max: 2,
			shape: shareAcknowledgeShape(), handle: on((*Service).shareAcknowledge),
		},
		{
			key: 80, name: "AddRaftVoter", max: 1,
			shape: addRaftVoterShape(), handle: on((*Service).addRaftVoter),
		},
		{
			key: 81, name: "RemoveRaftVoter",
			shape: removeRaftVoterShape(), handle: on((*Service).removeRaftVoter),
		},
		{
			key: 88, name: "StreamsGroupHeartbeat", max: 1,
			shape: streamsGroupHeartbeatShape(), handle: on((*Service).streamsGroupHeartbeat),
		},
		{
			key: 89, name: "StreamsGroupDescribe", max: 1,
			shape: streamsGroupDescribeShape(), handle: on((*Service).streamsGroupDescribe),
		},
		{
			key: 90, name: "DescribeShareGroupOffsets", max: 1,
			shape: describeShareGroupOffsetsShape(), handle: on((*Service).describeShareGroupOffsets),
		},
		{
			key: 91, name: "AlterShareGroupOffsets",
			shape: alterShareGroupOffsetsShape(), handle: on((*Service).alterShareGroupOffsets),
		},
		{
			key: 92, name: "DeleteShareGroupOffsets",
			shape: deleteShareGroupOffsetsShape(), handle: on((*Service).deleteShareGroupOffsets),
		},
		{
			key: 93, name: "StreamsGroupTopologyDescriptionUpdate",
			shape: streamsTopologyUpdateShape(), handle: on((*Service).streamsTopologyUpdate),
		},
		{
			key: 94, name: "UnregisterController",
			shape: shapeOf(bytesOf(4)), handle: on((*Service).unregisterController),
		},
	}
}

// API is one entry of the list of APIs.
type API struct {
	Key        int16
	Name       string
	Min, Max   int16 // advertised
	ServedFrom int16 // the first version that is served: Min, but for Produce
}

// List returns what is served, in the order of the API keys.
func (s *Service) List() []API { return listed(s.list) }

func listed(rows []row) []API {
	out := make([]API, len(rows))
	for i, r := range rows {
		out[i] = API{Key: r.key, Name: r.name, Min: r.min, Max: r.max, ServedFrom: r.served()}
	}
	return out
}

// Markdown returns the list as a table for people.
func Markdown() string {
	var b strings.Builder
	b.WriteString("| key | API | versions |\n|---|---|---|\n")
	for _, a := range listed(table()) {
		note := ""
		if a.ServedFrom != a.Min {
			note = fmt.Sprintf(" (below %d: listed for old clients, refused when used)", a.ServedFrom)
		}
		fmt.Fprintf(&b, "| %d | %s | %d to %d%s |\n", a.Key, a.Name, a.Min, a.Max, note)
	}
	return b.String()
}
