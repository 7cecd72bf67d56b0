package api

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

const (
	produceKey     = 0
	apiVersionsKey = 18
)

// row is the entry for one API in the API table.
type row struct {
	key      int16
	name     string
	min, max int16 // advertised version range
	// refusedBelow is the lowest accepted version, if that is higher than the advertised min.
	refusedBelow int16
	access       access
	shape        structure
	handle       handler
}

func (r row) servedFrom() int16 { return max(r.min, r.refusedBelow) }

// handler runs the first stage of a request. A nil Reply means that no response is sent. An error
// closes the connection.
type handler func(s *Service, c *call, r kmsg.Request) (Reply, error)

// handlerFor adapts a method that takes a concrete request type to a handler.
func handlerFor[R kmsg.Request](f func(s *Service, c *call, r R) (Reply, error)) handler {
	return func(s *Service, c *call, r kmsg.Request) (Reply, error) {
		typed, ok := r.(R)
		if !ok {
			return nil, fmt.Errorf("API table mismatch: request %T passed to the handler for %T", r, typed)
		}
		return f(s, c, typed)
	}
}

// table returns the only list of supported APIs. The versions are those of Kafka 4.4.
//
// Produce is advertised from version 0 because librdkafka up to 2.11 silently disables compression
// for a broker that does not list version 0 (KAFKA-18659). JoinGroup starts at 0 because librdkafka
// up to 2.10 cannot subscribe otherwise (KAFKA-19444).
func table() []row {
	return []row{
		{
			key: 0, name: "Produce", max: 13, refusedBelow: 3, access: perItem,
			shape: produceShape(), handle: handlerFor((*Service).produce),
		},
		{
			key: 1, name: "Fetch", min: 4, max: 18, access: perItem,
			shape: fetchShape(), handle: handlerFor((*Service).fetch),
		},
		{
			key: 2, name: "ListOffsets", min: 1, max: 11, access: perItem,
			shape: listOffsetsShape(), handle: handlerFor((*Service).listOffsets),
		},
		{
			key: 3, name: "Metadata", max: 13, access: perItem,
			shape: metadataShape(), handle: handlerFor((*Service).metadata),
		},
		{
			key: 8, name: "OffsetCommit", min: 2, max: 10, access: onGroup(acl.Read),
			shape: offsetCommitShape(), handle: handlerFor((*Service).offsetCommit),
		},
		{
			key: 9, name: "OffsetFetch", min: 1, max: 10, access: perItem,
			shape: offsetFetchShape(), handle: handlerFor((*Service).offsetFetch),
		},
		{
			key: 10, name: "FindCoordinator", max: 6, access: perItem,
			shape: findCoordinatorShape(), handle: handlerFor((*Service).findCoordinator),
		},
		{
			key: 11, name: "JoinGroup", max: 9, access: onGroup(acl.Read),
			shape: joinGroupShape(), handle: handlerFor((*Service).joinGroup),
		},
		{
			key: 12, name: "Heartbeat", max: 4, access: onGroup(acl.Read),
			shape: heartbeatShape(), handle: handlerFor((*Service).heartbeat),
		},
		{
			key: 13, name: "LeaveGroup", max: 5, access: onGroup(acl.Read),
			shape: leaveGroupShape(), handle: handlerFor((*Service).leaveGroup),
		},
		{
			key: 14, name: "SyncGroup", max: 5, access: onGroup(acl.Read),
			shape: syncGroupShape(), handle: handlerFor((*Service).syncGroup),
		},
		{
			key: 15, name: "DescribeGroups", max: 6, access: perItem,
			shape: describeGroupsShape(), handle: handlerFor((*Service).describeGroups),
		},
		{
			key: 16, name: "ListGroups", max: 5, access: perItem,
			shape: listGroupsShape(), handle: handlerFor((*Service).listGroups),
		},
		{
			key: 17, name: "SaslHandshake", max: 1, access: unrestricted,
			shape: saslHandshakeShape(), handle: handlerFor((*Service).saslHandshake),
		},
		{
			key: 18, name: "ApiVersions", max: 5, access: unrestricted,
			shape: apiVersionsShape(), handle: handlerFor((*Service).apiVersions),
		},
		{
			key: 19, name: "CreateTopics", min: 2, max: 7, access: perItem,
			shape: createTopicsShape(), handle: handlerFor((*Service).createTopics),
		},
		{
			key: 20, name: "DeleteTopics", min: 1, max: 6, access: perItem,
			shape: deleteTopicsShape(), handle: handlerFor((*Service).deleteTopics),
		},
		{
			key: 21, name: "DeleteRecords", max: 2, access: perItem,
			shape: deleteRecordsShape(), handle: handlerFor((*Service).deleteRecords),
		},
		{
			key: 22, name: "InitProducerId", max: 5, access: checkedBy(authorizeInitProducerID),
			shape: initProducerIDShape(), handle: handlerFor((*Service).initProducerID),
		},
		{
			key: 23, name: "OffsetForLeaderEpoch", min: 2, max: 4, access: perItem,
			shape: offsetForLeaderEpochShape(), handle: handlerFor((*Service).offsetForLeaderEpoch),
		},
		{
			key: 24, name: "AddPartitionsToTxn", max: 5, access: checkedBy(authorizeAddPartitionsToTxn),
			shape: addPartitionsToTxnShape(), handle: handlerFor((*Service).addPartitionsToTxn),
		},
		{
			key: 25, name: "AddOffsetsToTxn", max: 4, access: checkedBy(authorizeAddOffsetsToTxn),
			shape: addOffsetsToTxnShape(), handle: handlerFor((*Service).addOffsetsToTxn),
		},
		{
			key: 26, name: "EndTxn", max: 5, access: checkedBy(authorizeEndTxn),
			shape: endTxnShape(), handle: handlerFor((*Service).endTxn),
		},
		{
			key: 27, name: "WriteTxnMarkers", min: 1, max: 2, access: checkedBy(authorizeWriteTxnMarkers),
			shape: writeTxnMarkersShape(), handle: handlerFor((*Service).writeTxnMarkers),
		},
		{
			key: 28, name: "TxnOffsetCommit", max: 6, access: checkedBy(authorizeTxnOffsetCommit),
			shape: txnOffsetCommitShape(), handle: handlerFor((*Service).txnOffsetCommit),
		},
		{
			key: 29, name: "DescribeAcls", min: 1, max: 3, access: onCluster(acl.Describe),
			shape: shapeOf(aclFields()...), handle: handlerFor((*Service).describeACLs),
		},
		{
			key: 30, name: "CreateAcls", min: 1, max: 3, access: securityChange,
			shape: shapeOf(arrayOf(aclFields()...)), handle: handlerFor((*Service).createACLs),
		},
		{
			key: 31, name: "DeleteAcls", min: 1, max: 3, access: securityChange,
			shape: shapeOf(arrayOf(aclFields()...)), handle: handlerFor((*Service).deleteACLs),
		},
		{
			key: 32, name: "DescribeConfigs", min: 1, max: 4, access: perItem,
			shape: describeConfigsShape(), handle: handlerFor((*Service).describeConfigs),
		},
		{
			key: 33, name: "AlterConfigs", max: 2, access: perItem,
			shape: alterConfigsShape(), handle: handlerFor((*Service).alterConfigs),
		},
		{
			key: 34, name: "AlterReplicaLogDirs", min: 1, max: 2, access: operatorCommand,
			shape: alterReplicaLogDirsShape(), handle: handlerFor((*Service).alterReplicaLogDirs),
		},
		{
			key: 35, name: "DescribeLogDirs", min: 1, max: 5, access: onCluster(acl.Describe),
			shape: describeLogDirsShape(), handle: handlerFor((*Service).describeLogDirs),
		},
		{
			key: 36, name: "SaslAuthenticate", max: 2, access: unrestricted,
			shape: saslAuthenticateShape(), handle: handlerFor((*Service).saslAuthenticate),
		},
		{
			key: 37, name: "CreatePartitions", max: 3, access: perItem,
			shape: createPartitionsShape(), handle: handlerFor((*Service).createPartitions),
		},
		{
			key: 38, name: "CreateDelegationToken", min: 1, max: 3, access: unrestricted,
			shape: createDelegationTokenShape(), handle: handlerFor((*Service).createDelegationToken),
		},
		{
			key: 39, name: "RenewDelegationToken", min: 1, max: 2, access: unrestricted,
			shape: delegationTokenShape(), handle: handlerFor((*Service).renewDelegationToken),
		},
		{
			key: 40, name: "ExpireDelegationToken", min: 1, max: 2, access: unrestricted,
			shape: delegationTokenShape(), handle: handlerFor((*Service).expireDelegationToken),
		},
		{
			key: 41, name: "DescribeDelegationToken", min: 1, max: 3, access: unrestricted,
			shape: describeDelegationTokenShape(), handle: handlerFor((*Service).describeDelegationToken),
		},
		{
			key: 42, name: "DeleteGroups", max: 3, access: perItem,
			shape: deleteGroupsShape(), handle: handlerFor((*Service).deleteGroups),
		},
		{
			key: 43, name: "ElectLeaders", max: 2, access: operatorCommand,
			shape: electLeadersShape(), handle: handlerFor((*Service).electLeaders),
		},
		{
			key: 44, name: "IncrementalAlterConfigs", max: 1, access: perItem,
			shape: incrementalAlterConfigsShape(), handle: handlerFor((*Service).incrementalAlterConfigs),
		},
		{
			key: 45, name: "AlterPartitionReassignments", max: 1, access: operatorCommand,
			shape:  alterPartitionReassignmentsShape(),
			handle: handlerFor((*Service).alterPartitionReassignments),
		},
		{
			key: 46, name: "ListPartitionReassignments", access: onCluster(acl.Describe),
			shape:  listPartitionReassignmentsShape(),
			handle: handlerFor((*Service).listPartitionReassignments),
		},
		{
			key: 47, name: "OffsetDelete", access: onGroup(acl.Delete),
			shape: offsetDeleteShape(), handle: handlerFor((*Service).offsetDelete),
		},
		{
			key: 48, name: "DescribeClientQuotas", max: 1, access: onCluster(acl.DescribeConfigs),
			shape: describeClientQuotasShape(), handle: handlerFor((*Service).describeClientQuotas),
		},
		{
			key: 49, name: "AlterClientQuotas", max: 1, access: onCluster(acl.AlterConfigs),
			shape: alterClientQuotasShape(), handle: handlerFor((*Service).alterClientQuotas),
		},
		{
			key: 50, name: "DescribeUserScramCredentials", access: onCluster(acl.Describe),
			shape:  describeUserSCRAMCredentialsShape(),
			handle: handlerFor((*Service).describeUserSCRAMCredentials),
		},
		{
			key: 51, name: "AlterUserScramCredentials", access: securityChange,
			shape:  alterUserSCRAMCredentialsShape(),
			handle: handlerFor((*Service).alterUserSCRAMCredentials),
		},
		{
			key: 55, name: "DescribeQuorum", max: 2, access: onCluster(acl.Describe),
			shape: describeQuorumShape(), handle: handlerFor((*Service).describeQuorum),
		},
		{
			key: 57, name: "UpdateFeatures", max: 2, access: operatorCommand,
			shape: updateFeaturesShape(), handle: handlerFor((*Service).updateFeatures),
		},
		{
			key: 60, name: "DescribeCluster", max: 2, access: unrestricted,
			shape: describeClusterShape(), handle: handlerFor((*Service).describeCluster),
		},
		{
			key: 61, name: "DescribeProducers", access: perItem,
			shape: describeProducersShape(), handle: handlerFor((*Service).describeProducers),
		},
		{
			key: 64, name: "UnregisterBroker", access: operatorCommand,
			shape: shapeOf(bytesOf(4)), handle: handlerFor((*Service).unregisterBroker),
		},
		{
			key: 65, name: "DescribeTransactions", access: perItem,
			shape: describeTransactionsShape(), handle: handlerFor((*Service).describeTransactions),
		},
		{
			key: 66, name: "ListTransactions", max: 2, access: perItem,
			shape: listTransactionsShape(), handle: handlerFor((*Service).listTransactions),
		},
		{
			key: 68, name: "ConsumerGroupHeartbeat", max: 1,
			access: checkedBy(authorizeConsumerGroupHeartbeat),
			shape:  consumerGroupHeartbeatShape(), handle: handlerFor((*Service).consumerGroupHeartbeat),
		},
		{
			key: 69, name: "ConsumerGroupDescribe", max: 1, access: perItem,
			shape: consumerGroupDescribeShape(), handle: handlerFor((*Service).consumerGroupDescribe),
		},
		{
			key: 74, name: "ListConfigResources", max: 1, access: onCluster(acl.DescribeConfigs),
			shape: listConfigResourcesShape(), handle: handlerFor((*Service).listConfigResources),
		},
		{
			key: 75, name: "DescribeTopicPartitions", access: perItem,
			shape: describeTopicPartitionsShape(), handle: handlerFor((*Service).describeTopicPartitions),
		},
		{
			key: 76, name: "ShareGroupHeartbeat", min: 1, max: 1,
			access: checkedBy(authorizeShareGroupHeartbeat),
			shape:  shareGroupHeartbeatShape(), handle: handlerFor((*Service).shareGroupHeartbeat),
		},
		{
			key: 77, name: "ShareGroupDescribe", min: 1, max: 1, access: perItem,
			shape: shareGroupDescribeShape(), handle: handlerFor((*Service).shareGroupDescribe),
		},
		{
			key: 78, name: "ShareFetch", min: 1, max: 2, access: onGroup(acl.Read),
			shape: shareFetchShape(), handle: handlerFor((*Service).shareFetch),
		},
		{
			key: 79, name: "ShareAcknowledge", min: 1, max: 2, access: onGroup(acl.Read),
			shape: shareAcknowledgeShape(), handle: handlerFor((*Service).shareAcknowledge),
		},
		{
			key: 80, name: "AddRaftVoter", max: 1, access: operatorCommand,
			shape: addRaftVoterShape(), handle: handlerFor((*Service).addRaftVoter),
		},
		{
			key: 81, name: "RemoveRaftVoter", access: operatorCommand,
			shape: removeRaftVoterShape(), handle: handlerFor((*Service).removeRaftVoter),
		},
		{
			key: 88, name: "StreamsGroupHeartbeat", max: 1, access: unrestricted,
			shape: streamsGroupHeartbeatShape(), handle: handlerFor((*Service).streamsGroupHeartbeat),
		},
		{
			key: 89, name: "StreamsGroupDescribe", max: 1, access: unrestricted,
			shape: streamsGroupDescribeShape(), handle: handlerFor((*Service).streamsGroupDescribe),
		},
		{
			key: 90, name: "DescribeShareGroupOffsets", max: 1, access: perItem,
			shape:  describeShareGroupOffsetsShape(),
			handle: handlerFor((*Service).describeShareGroupOffsets),
		},
		{
			key: 91, name: "AlterShareGroupOffsets", access: onGroup(acl.Read),
			shape: alterShareGroupOffsetsShape(), handle: handlerFor((*Service).alterShareGroupOffsets),
		},
		{
			key: 92, name: "DeleteShareGroupOffsets", access: onGroup(acl.Delete),
			shape: deleteShareGroupOffsetsShape(), handle: handlerFor((*Service).deleteShareGroupOffsets),
		},
		{
			key: 93, name: "StreamsGroupTopologyDescriptionUpdate", access: unrestricted,
			shape: streamsTopologyUpdateShape(), handle: handlerFor((*Service).streamsTopologyUpdate),
		},
		{
			key: 94, name: "UnregisterController", access: operatorCommand,
			shape: shapeOf(bytesOf(4)), handle: handlerFor((*Service).unregisterController),
		},
	}
}

// API is one entry of the list of APIs.
type API struct {
	Key        int16
	Name       string
	Min, Max   int16 // advertised version range
	ServedFrom int16 // lowest accepted version; equals Min except for Produce
}

// List returns the supported APIs, ordered by key.
func (s *Service) List() []API { return listed(s.list) }

func listed(rows []row) []API {
	out := make([]API, len(rows))
	for i, r := range rows {
		out[i] = API{Key: r.key, Name: r.name, Min: r.min, Max: r.max, ServedFrom: r.servedFrom()}
	}
	return out
}

// Markdown returns the supported APIs as the table in APIS.md.
func Markdown() string {
	var b strings.Builder
	b.WriteString("| key | API | versions |\n|---|---|---|\n")
	for _, a := range listed(table()) {
		note := ""
		if a.ServedFrom != a.Min {
			note = fmt.Sprintf(" (below %d: advertised for old clients, rejected when used)", a.ServedFrom)
		}
		fmt.Fprintf(&b, "| %d | %s | %d to %d%s |\n", a.Key, a.Name, a.Min, a.Max, note)
	}
	return b.String()
}
