package api_test

import "github.com/twmb/franz-go/pkg/kerr"

// These are the error codes of a single Kafka 4.4.0 node with a static quorum, streams.version 0
// and a two-partition topic "t", ordered by the first version that returns each. The share group
// codes come from the fakes in package apitest; integration/share_protocol_test.go checks a real
// server. An unlisted API returns no error. Timeouts and errors caused by earlier requests are
// omitted. kafkaproto/APIS.md also lists the differences from Kafka that are noted here.

// smallestCodes are the expected errors for an empty request.
var smallestCodes = map[string][]*kerr.Error{
	"JoinGroup":                             {kerr.InvalidGroupID},
	"Heartbeat":                             {kerr.InvalidGroupID},
	"LeaveGroup":                            {kerr.InvalidGroupID},
	"SyncGroup":                             {kerr.InvalidGroupID}, // Kafka: up to version 4
	"SaslHandshake":                         {kerr.IllegalSaslState},
	"ApiVersions":                           {kerr.InvalidRequest},
	"AddOffsetsToTxn":                       {kerr.InvalidRequest},
	"EndTxn":                                {kerr.InvalidRequest},
	"DescribeAcls":                          {kerr.SecurityDisabled}, // Kafka closes the connection
	"SaslAuthenticate":                      {kerr.IllegalSaslState},
	"CreateDelegationToken":                 {kerr.DelegationTokenRequestNotAllowed},
	"RenewDelegationToken":                  {kerr.DelegationTokenRequestNotAllowed},
	"ExpireDelegationToken":                 {kerr.DelegationTokenRequestNotAllowed},
	"DescribeDelegationToken":               {kerr.DelegationTokenRequestNotAllowed},
	"OffsetDelete":                          {kerr.InvalidGroupID},
	"UnregisterBroker":                      {kerr.InvalidRequest}, // 0 is this node, which cannot be removed
	"ConsumerGroupHeartbeat":                {kerr.InvalidRequest},
	"ShareGroupHeartbeat":                   {kerr.InvalidRequest},
	"ShareFetch":                            {kerr.ShareSessionLimitReached},
	"ShareAcknowledge":                      {kerr.ShareSessionLimitReached},
	"AddRaftVoter":                          {kerr.InvalidRequest},
	"RemoveRaftVoter":                       {kerr.InvalidRequest},
	"StreamsGroupHeartbeat":                 {kerr.UnsupportedVersion},
	"DeleteShareGroupOffsets":               {kerr.InvalidGroupID},
	"StreamsGroupTopologyDescriptionUpdate": {kerr.UnsupportedVersion},
	"UnregisterController":                  {kerr.InvalidRequest}, // 0 is this node
}

// largestCodes are the expected errors for a request populated by fill.
var largestCodes = map[string][]*kerr.Error{
	"Produce":                               {kerr.InvalidRecord, kerr.UnknownTopicID},
	"Fetch":                                 {kerr.NotLeaderForPartition, kerr.FetchSessionIDNotFound},
	"ListOffsets":                           {kerr.InvalidRequest},
	"Metadata":                              {kerr.InvalidRequest, kerr.UnknownTopicID},
	"OffsetCommit":                          {kerr.IllegalGeneration, kerr.GroupIDNotFound, kerr.UnknownTopicID},
	"OffsetFetch":                           {kerr.UnknownTopicID},
	"JoinGroup":                             {kerr.InvalidSessionTimeout},
	"Heartbeat":                             {kerr.UnknownMemberID},
	"LeaveGroup":                            {kerr.UnknownMemberID},
	"SyncGroup":                             {kerr.UnknownMemberID},
	"DescribeGroups":                        {kerr.GroupIDNotFound},
	"SaslHandshake":                         {kerr.IllegalSaslState},
	"ApiVersions":                           {kerr.RebootstrapRequired},
	"CreateTopics":                          {kerr.InvalidRequest},
	"DeleteTopics":                          {kerr.InvalidRequest},
	"DeleteRecords":                         {kerr.OffsetOutOfRange},
	"OffsetForLeaderEpoch":                  {kerr.UnknownLeaderEpoch},
	"AddPartitionsToTxn":                    {kerr.InvalidProducerIDMapping},
	"AddOffsetsToTxn":                       {kerr.InvalidProducerIDMapping},
	"EndTxn":                                {kerr.InvalidProducerIDMapping},
	"TxnOffsetCommit":                       {kerr.InvalidProducerIDMapping, kerr.UnknownTopicID},
	"DescribeAcls":                          {kerr.SecurityDisabled},
	"CreateAcls":                            {kerr.SecurityDisabled},
	"DeleteAcls":                            {kerr.SecurityDisabled},
	"DescribeConfigs":                       {kerr.InvalidRequest},
	"AlterConfigs":                          {kerr.InvalidRequest}, // Kafka closes the connection
	"AlterReplicaLogDirs":                   {kerr.LogDirNotFound},
	"SaslAuthenticate":                      {kerr.IllegalSaslState},
	"CreatePartitions":                      {kerr.InvalidRequest},
	"CreateDelegationToken":                 {kerr.DelegationTokenRequestNotAllowed},
	"RenewDelegationToken":                  {kerr.DelegationTokenRequestNotAllowed},
	"ExpireDelegationToken":                 {kerr.DelegationTokenRequestNotAllowed},
	"DescribeDelegationToken":               {kerr.DelegationTokenRequestNotAllowed},
	"DeleteGroups":                          {kerr.GroupIDNotFound},
	"ElectLeaders":                          {kerr.ElectionNotNeeded},
	"IncrementalAlterConfigs":               {kerr.InvalidRequest},
	"AlterPartitionReassignments":           {kerr.InvalidReplicaAssignment},
	"OffsetDelete":                          {kerr.GroupIDNotFound},
	"DescribeClientQuotas":                  {kerr.UnsupportedVersion},
	"AlterClientQuotas":                     {kerr.InvalidRequest},
	"DescribeUserScramCredentials":          {kerr.DuplicateResource},
	"AlterUserScramCredentials":             {kerr.ResourceNotFound},
	"DescribeQuorum":                        {kerr.UnknownTopicOrPartition},
	"UpdateFeatures":                        {kerr.InvalidUpdateVersion},
	"UnregisterBroker":                      {kerr.BrokerIDNotRegistered},
	"DescribeTransactions":                  {kerr.TransactionalIDNotFound},
	"ConsumerGroupHeartbeat":                {kerr.UnsupportedAssignor},
	"ConsumerGroupDescribe":                 {kerr.GroupIDNotFound},
	"ListConfigResources":                   {kerr.UnsupportedVersion},
	"ShareGroupHeartbeat":                   {kerr.UnknownMemberID},
	"ShareGroupDescribe":                    {kerr.GroupIDNotFound},
	"ShareFetch":                            {kerr.ShareSessionLimitReached, kerr.InvalidRequest},
	"ShareAcknowledge":                      {kerr.ShareSessionLimitReached},
	"AddRaftVoter":                          {kerr.InconsistentClusterID},
	"RemoveRaftVoter":                       {kerr.InconsistentClusterID},
	"StreamsGroupHeartbeat":                 {kerr.UnsupportedVersion},
	"StreamsGroupDescribe":                  {kerr.UnsupportedVersion},
	"DeleteShareGroupOffsets":               {kerr.GroupIDNotFound},
	"StreamsGroupTopologyDescriptionUpdate": {kerr.UnsupportedVersion},
	"UnregisterController":                  {kerr.ControllerIDNotRegistered},
}
