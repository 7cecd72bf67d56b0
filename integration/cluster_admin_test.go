package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// TestClusterAdmin uses two topics. listedTopic has the replicas 3, 1 and 2 and requires all of
// them in the ISR. loneTopic has a single replica on broker 1.
const listedTopic, loneTopic = "listed", "lone"

// adminCluster is a cluster of three brokers with an admin client.
type adminCluster struct {
	*harness.Cluster
	admin *kadm.Client
}

// TestClusterAdmin checks Kafka's admin APIs on three brokers, and the offline commands on their
// data directories. Each step depends on the earlier steps.
func TestClusterAdmin(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, 3, "--rack", "r{n}")
	a := &adminCluster{c, kadm.NewClient(newClient(t, c.Broker(1).Addr()))}
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"factors", a.factors},
		{"lists", a.lists},
		{"quorum", a.quorum},
		{"configs", a.configs},
		{"follower", a.follower},
		{"leaders only", a.leadersOnly},
		{"coordinators", a.coordinators},
		{"broker down", a.brokerDown},
		{"files", a.files},
		{"no quorum", a.noQuorum},
		{"timeouts", a.timeouts},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

// TestMeasuredAdminTimeouts runs the last step of TestClusterAdmin with its limit on time.
func TestMeasuredAdminTimeouts(t *testing.T) {
	a := &adminCluster{Cluster: harness.StartCluster(t, 3)}
	createNamedTopic(t, a.Broker(1).Addr(), listedTopic, 1)
	a.AwaitInSync()
	a.Broker(2).Kill()
	a.Broker(3).Kill()
	a.timeouts(t)
}

// requestAt sends r to one broker without version negotiation, and returns the response.
func requestAt[R kmsg.Response](t *testing.T, s *harness.Server, r kmsg.Request) R {
	t.Helper()
	c := dial(t, s.Addr())
	resp, err := c.Do(r)
	if err := errors.Join(err, c.Close()); err != nil {
		t.Fatal(err)
	}
	return resp.(R)
}

func wantCode(t *testing.T, what string, code int16, want error) {
	t.Helper()
	if got := kerr.ErrorForCode(code); !errors.Is(got, want) {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func (a *adminCluster) await(t *testing.T, what string, cond func() bool) {
	t.Helper()
	for ctx := testContext(t); !cond(); time.Sleep(10 * time.Millisecond) {
		if ctx.Err() != nil {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// partitionInfo returns broker 1's metadata for partition 0 of a topic.
func (a *adminCluster) partitionInfo(t *testing.T, topic string) kmsg.MetadataResponseTopicPartition {
	t.Helper()
	r := &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	return requestAt[*kmsg.MetadataResponse](t, a.Broker(1), r).Topics[0].Partitions[0]
}

func (a *adminCluster) create(
	t *testing.T, name string, factor int16, list []int32, validateOnly bool,
) kmsg.CreateTopicsResponseTopic {
	t.Helper()
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1, ReplicationFactor: factor}
	if list != nil {
		topic.NumPartitions = -1
		topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: list}}
	}
	r := &kmsg.CreateTopicsRequest{Version: 7, ValidateOnly: validateOnly, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
	return requestAt[*kmsg.CreateTopicsResponse](t, a.Broker(2), r).Topics[0]
}

func (a *adminCluster) factors(t *testing.T) {
	for _, factor := range [][2]int16{{2, 3}, {1, 1}, {-1, 3}} {
		name, want := fmt.Sprint("factor", factor[0]), factor[1]
		for _, validateOnly := range []bool{true, false} {
			if got := a.create(t, name, factor[0], nil, validateOnly); got.ErrorCode != 0 || got.ReplicationFactor != want {
				t.Fatalf("%s, validate only %v: code %d, %d replicas, want %d", name, validateOnly, got.ErrorCode,
					got.ReplicationFactor, want)
			}
		}
		if got := a.partitionInfo(t, name).Replicas; len(got) != int(want) {
			t.Errorf("%s is on %v", name, got)
		}
	}
	const warning = "replication factor raised"
	a.await(t, "broker 2 warns of factor 2", func() bool { return strings.Contains(a.Broker(2).Logs(), warning) })
	for line := range strings.Lines(a.Broker(2).Logs()) {
		if strings.Contains(line, warning) && !strings.Contains(line, "factor2") {
			t.Errorf("a warning for another topic: %s", line)
		}
	}
	wantCode(t, "4 replicas", a.create(t, "four", 4, nil, false).ErrorCode, kerr.InvalidReplicationFactor)
	grow := &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "factor2", Count: 4}}}
	wantCode(t, "grow", requestAt[*kmsg.CreatePartitionsResponse](t, a.Broker(3), grow).Topics[0].ErrorCode, nil)
	drop := &kmsg.DeleteTopicsRequest{Version: 4, TopicNames: []string{"factor-1", "four"}}
	dropped := requestAt[*kmsg.DeleteTopicsResponse](t, a.Broker(1), drop).Topics
	wantCode(t, "delete", dropped[0].ErrorCode, nil)
	wantCode(t, "delete a missing topic", dropped[1].ErrorCode, kerr.UnknownTopicOrPartition)
}

func (a *adminCluster) lists(t *testing.T) {
	wantCode(t, "an unknown broker", a.create(t, "x", -1, []int32{1, 2, 7}, false).ErrorCode,
		kerr.InvalidReplicaAssignment)
	if got := a.create(t, "pair", -1, []int32{2, 3}, true); got.ReplicationFactor != 3 {
		t.Errorf("a list of two makes %d replicas", got.ReplicationFactor)
	}
	for name, list := range map[string][]int32{listedTopic: {3, 1, 2}, loneTopic: {1}} {
		wantCode(t, name, a.create(t, name, -1, list, false).ErrorCode, nil)
		if got := a.partitionInfo(t, name).Replicas; !slices.Equal(got, list) {
			t.Fatalf("%s is on %v, want %v", name, got, list)
		}
	}
	moved, err := a.admin.AlterPartitionAssignments(testContext(t),
		kadm.AlterPartitionAssignmentsReq{listedTopic: {0: {3, 1, 2}}, loneTopic: {0: {7}}})
	if lone := moved[loneTopic][0]; err != nil || moved[listedTopic][0].Err != nil ||
		!errors.Is(lone.Err, kerr.InvalidReplicaAssignment) ||
		!strings.Contains(lone.ErrMessage, "broker 7") {
		t.Errorf("reassignments: %+v, %v", moved, err)
	}
	dirs, err := a.admin.DescribeAllLogDirs(testContext(t), nil)
	for node := int32(1); node <= 3; node++ {
		_, hasListed := dirs[node].LookupPartition(listedTopic, 0)
		if _, hasLone := dirs[node].LookupPartition(loneTopic, 0); err != nil || !hasListed || hasLone != (node == 1) {
			t.Errorf("log dirs of broker %d: %+v, %v", node, dirs[node], err)
		}
	}
}

func (a *adminCluster) quorum(t *testing.T) {
	r := &kmsg.DescribeQuorumRequest{Version: 2, Topics: []kmsg.DescribeQuorumRequestTopic{{
		Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
	}}}
	for _, s := range a.Brokers {
		got := requestAt[*kmsg.DescribeQuorumResponse](t, s, r)
		p := got.Topics[0].Partitions[0]
		if len(got.Nodes) != 3 || len(p.CurrentVoters) != 3 || p.LeaderID < 1 || p.HighWatermark < 1 {
			t.Errorf("quorum: %+v", got)
		}
	}
	for node, want := range map[int32]error{2: kerr.InvalidRequest, 9: kerr.BrokerIDNotRegistered} {
		got := requestAt[*kmsg.UnregisterBrokerResponse](t, a.Broker(1), &kmsg.UnregisterBrokerRequest{BrokerID: node})
		wantCode(t, fmt.Sprint("unregister ", node), got.ErrorCode, want)
	}
}

func (a *adminCluster) configs(t *testing.T) {
	ctx := testContext(t)
	all, err := a.admin.DescribeBrokerConfigs(ctx, 2)
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]string{}
	for _, c := range all[0].Configs {
		values[c.Key] = c.MaybeValue()
	}
	if values["broker.rack"] != "r2" || values["default.replication.factor"] != "3" ||
		values["min.insync.replicas"] != "2" {
		t.Errorf("configs of broker 2: %v", values)
	}
	a.wantMinimum(t, listedTopic, "2")
	a.wantMinimum(t, loneTopic, "1")
	produceSync(t, newClient(t, a.Broker(1).Addr()), &kgo.Record{Topic: loneTopic})
	list := &kmsg.ListConfigResourcesRequest{Version: 1, ResourceTypes: []int8{int8(kmsg.ConfigResourceTypeBroker)}}
	if got := requestAt[*kmsg.ListConfigResourcesResponse](t, a.Broker(1), list).ConfigResources; len(got) != 3 {
		t.Errorf("brokers that have configs: %+v", got)
	}
	alone, err := a.admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Name: "log.retention.ms", Value: new("1")}}, 2)
	if err != nil || !errors.Is(alone[0].Err, kerr.InvalidRequest) {
		t.Errorf("a default for one broker: %+v, %v", alone, err)
	}
	set, err := a.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "min.insync.replicas", Value: new("3")}},
		listedTopic)
	if err != nil || set[0].Err != nil {
		t.Fatalf("set the minimum: %+v, %v", set, err)
	}
	a.wantMinimum(t, listedTopic, "3")
}

func (a *adminCluster) wantMinimum(t *testing.T, topic, want string) {
	t.Helper()
	got := requestAt[*kmsg.DescribeConfigsResponse](t, a.Broker(2), &kmsg.DescribeConfigsRequest{
		Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{"min.insync.replicas"},
		}},
	}).Resources[0]
	if len(got.Configs) != 1 || *got.Configs[0].Value != want {
		t.Errorf("min.insync.replicas of %s is not %s: %+v", topic, want, got)
	}
}

// fetchInRack fetches from a broker as a client in broker 2's rack.
func (a *adminCluster) fetchInRack(t *testing.T, node int32, from int64) kmsg.FetchResponseTopicPartition {
	t.Helper()
	r := harness.FetchRequest(listedTopic, from, 1<<20, 0)
	r.Rack = "r2"
	return requestAt[*kmsg.FetchResponse](t, a.Broker(node), r).Topics[0].Partitions[0]
}

func (a *adminCluster) follower(t *testing.T) {
	a.await(t, "broker 3 leads, with all in sync", func() bool {
		p := a.partitionInfo(t, listedTopic)
		return p.Leader == 3 && len(p.ISR) == 3
	})
	if p := a.fetchInRack(t, 3, 0); p.PreferredReadReplica != 2 {
		t.Errorf("the leader sends a client of rack r2 to broker %d", p.PreferredReadReplica)
	}
	// If the follower did not wake parked fetches, each fetch would wait for this long.
	const timeout = testenv.Patience
	producer := newClient(t, a.Broker(1).Addr(), kgo.DefaultProduceTopic(listedTopic))
	consumer := newClient(t, a.Broker(1).Addr(), kgo.ConsumeTopics(listedTopic), kgo.Rack("r2"),
		kgo.FetchMaxWait(timeout))
	began := time.Now()
	for range 5 {
		produceSync(t, producer, &kgo.Record{Value: []byte("near")})
		poll(testContext(t), t, consumer, 1)
	}
	if took := time.Since(began); took >= timeout {
		t.Errorf("five records took %v", took)
	}
	if p := a.fetchInRack(t, 2, 4); len(p.RecordBatches) == 0 {
		t.Error("the follower returned no records to a client in its rack")
	}
	wantCode(t, "beyond a follower's end", a.fetchInRack(t, 2, 99).ErrorCode, kerr.OffsetNotAvailable)
	wantCode(t, "beyond the leader's end", tryFetch(t, dial(t, a.Broker(3).Addr()), listedTopic, 99).ErrorCode,
		kerr.OffsetOutOfRange)
}

func (a *adminCluster) leadersOnly(t *testing.T) {
	for node, want := range map[int32]error{1: kerr.NotLeaderForPartition, 3: nil} {
		s := a.Broker(node)
		offsets := requestAt[*kmsg.ListOffsetsResponse](t, s, &kmsg.ListOffsetsRequest{
			Version: 1, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
				Topic: listedTopic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1}},
			}},
		})
		wantCode(t, "list offsets", offsets.Topics[0].Partitions[0].ErrorCode, want)
		producers := requestAt[*kmsg.DescribeProducersResponse](t, s, &kmsg.DescribeProducersRequest{
			Topics: []kmsg.DescribeProducersRequestTopic{{Topic: listedTopic, Partitions: []int32{0}}},
		})
		wantCode(t, "describe producers", producers.Topics[0].Partitions[0].ErrorCode, want)
		deleted := requestAt[*kmsg.DeleteRecordsResponse](t, s, &kmsg.DeleteRecordsRequest{
			Topics: []kmsg.DeleteRecordsRequestTopic{{
				Topic: listedTopic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 2}},
			}},
		})
		wantCode(t, "delete records", deleted.Topics[0].Partitions[0].ErrorCode, want)
		marked := requestAt[*kmsg.WriteTxnMarkersResponse](t, s, &kmsg.WriteTxnMarkersRequest{
			Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{{
				ProducerID: 777, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: listedTopic, Partitions: []int32{0}}},
			}},
		})
		wantCode(t, "write a marker", marked.Markers[0].Topics[0].Partitions[0].ErrorCode, want)
	}
	a.await(t, "a follower's log begins at 2", func() bool { return a.fetchInRack(t, 2, 4).LogStartOffset == 2 })
}

func commitOf(topic string) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Version: 8, Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
		Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}},
	}}}
}

func additionOf(topic string) *kmsg.AddPartitionsToTxnRequest {
	return &kmsg.AddPartitionsToTxnRequest{
		Version: 3, TransactionalID: "g",
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: []int32{0}}},
		Transactions: []kmsg.AddPartitionsToTxnRequestTransaction{{
			TransactionalID: "g",
			Topics:          []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: topic, Partitions: []int32{0}}},
		}},
	}
}

// forGroupCoordinator returns requests that only the coordinator of group "g" may handle.
func forGroupCoordinator(topicID [16]byte) []kmsg.Request {
	commit := commitOf(listedTopic)
	commit.Topics[0].TopicID = topicID
	return []kmsg.Request{
		commit,
		&kmsg.OffsetFetchRequest{
			Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: listedTopic, Partitions: []int32{0}}},
			Groups: []kmsg.OffsetFetchRequestGroup{{Group: "g"}},
		},
		&kmsg.JoinGroupRequest{
			Group: "g", SessionTimeoutMillis: 10000, ProtocolType: "p", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "n"}},
		},
		&kmsg.SyncGroupRequest{Group: "g", MemberID: "m"},
		&kmsg.HeartbeatRequest{Group: "g", MemberID: "m"},
		&kmsg.LeaveGroupRequest{Group: "g", MemberID: "m", Members: []kmsg.LeaveGroupRequestMember{{MemberID: "m"}}},
		&kmsg.DescribeGroupsRequest{Groups: []string{"g"}},
		&kmsg.DeleteGroupsRequest{Groups: []string{"g"}},
		&kmsg.OffsetDeleteRequest{Group: "g"},
		&kmsg.ConsumerGroupDescribeRequest{Groups: []string{"g"}},
		&kmsg.ConsumerGroupHeartbeatRequest{Group: "g", MemberID: "m", MemberEpoch: 1, RebalanceTimeoutMillis: -1},
	}
}

// forTxnCoordinator returns requests that only the coordinator of transactional ID "g" may handle.
func forTxnCoordinator() []kmsg.Request {
	return []kmsg.Request{
		&kmsg.InitProducerIDRequest{
			TransactionalID: new("g"), TransactionTimeoutMillis: 1000, ProducerID: -1, ProducerEpoch: -1,
		},
		additionOf(listedTopic),
		&kmsg.AddOffsetsToTxnRequest{TransactionalID: "g", Group: "g"},
		&kmsg.EndTxnRequest{TransactionalID: "g"},
		&kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"g"}},
	}
}

func (a *adminCluster) coordinators(t *testing.T) {
	ctx := testContext(t)
	a.Coordinator(harness.GroupCoordinator, "g") // These two lookups create the internal topics.
	a.Coordinator(harness.TxnCoordinator, "g")
	a.AwaitPreferred()
	topics, err := a.admin.ListTopics(ctx, listedTopic)
	served := requestAt[*kmsg.ApiVersionsResponse](t, a.Broker(1), &kmsg.ApiVersionsRequest{}).ApiKeys
	group, txn := a.admin.FindGroupCoordinators(ctx, "g")["g"], a.admin.FindTxnCoordinators(ctx, "g")["g"]
	if err := errors.Join(err, group.Err, txn.Err); err != nil {
		t.Fatal(err)
	}
	for i, all := range [][]kmsg.Request{forGroupCoordinator(topics[listedTopic].ID), forTxnCoordinator()} {
		other := a.Broker([]int32{group.NodeID, txn.NodeID}[i]%3 + 1)
		for _, r := range all {
			k := served[slices.IndexFunc(served, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == r.Key() })]
			for version := k.MinVersion; version <= k.MaxVersion; version++ {
				r.SetVersion(version)
				got := fmt.Sprintf("%+v", requestAt[kmsg.Response](t, other, r))
				if !strings.Contains(got, fmt.Sprintf("ErrorCode:%d ", kerr.NotCoordinator.Code)) {
					t.Errorf("%s version %d at another broker: %s", kmsg.NameForKey(r.Key()), version, got)
				}
			}
		}
	}
	got := requestAt[*kmsg.OffsetCommitResponse](t, a.Broker(group.NodeID), commitOf("none"))
	wantCode(t, "commit for no topic", got.Topics[0].Partitions[0].ErrorCode, kerr.UnknownTopicOrPartition)
	a.await(t, "the group has an offset, and is listed once", func() bool {
		requestAt[*kmsg.OffsetCommitResponse](t, a.Broker(group.NodeID), commitOf(listedTopic))
		all, err := a.admin.ListGroups(ctx)
		return err == nil && len(all) == 1
	})
}

func (a *adminCluster) elect(t *testing.T, kind int8) int16 {
	t.Helper()
	return requestAt[*kmsg.ElectLeadersResponse](t, a.Broker(1), &kmsg.ElectLeadersRequest{
		Version: 2, ElectionType: kind, TimeoutMillis: patienceMs,
		Topics: []kmsg.ElectLeadersRequestTopic{{Topic: listedTopic, Partitions: []int32{0}}},
	}).Topics[0].Partitions[0].ErrorCode
}

func (a *adminCluster) brokerDown(t *testing.T) {
	const preferred, unclean = 0, 1
	wantCode(t, "preferred, which leads", a.elect(t, preferred), kerr.ElectionNotNeeded)
	a.Broker(3).Kill()
	var leader int32
	a.await(t, "the other two are in sync", func() bool {
		p := a.partitionInfo(t, listedTopic)
		leader = p.Leader
		return slices.Equal(p.ISR, []int32{1, 2}) && slices.Equal(p.OfflineReplicas, []int32{3})
	})
	wantCode(t, "preferred, which is down", a.elect(t, preferred), kerr.PreferredLeaderNotAvailable)
	wantCode(t, "unclean", a.elect(t, unclean), kerr.PolicyViolation)
	at := dial(t, a.Broker(leader).Addr())
	raw := encode(t, harness.PlainBatch(time.Now().UnixMilli(), harness.Record("v", "chronos-schedule-delay", "1ms")))
	produce := harness.ProduceRequest(listedTopic, raw, testenv.Patience)
	wantCode(t, "acks=all with two of three", produceDo(t, at, produce).ErrorCode, kerr.NotEnoughReplicas)
	produce.Acks = 1
	wantCode(t, "acks=1 with two of three", produceDo(t, at, produce).ErrorCode, nil)
	a.UpAll()
	a.await(t, "all are in sync", func() bool { return len(a.partitionInfo(t, listedTopic).ISR) == 3 })
	if code := a.elect(t, preferred); code != kerr.ElectionNotNeeded.Code {
		// The leadership may have moved back automatically already.
		wantCode(t, "preferred, which is back", code, nil)
	}
	if got := a.partitionInfo(t, listedTopic).Leader; got != 3 {
		t.Errorf("broker %d leads after the election", got)
	}
}

// inspectFiles runs an offline chronos command and returns its output. The command must succeed if
// isClean is set, and fail otherwise.
func inspectFiles(t *testing.T, isClean bool, args ...string) string {
	t.Helper()
	bin, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), bin, args...).CombinedOutput()
	if (err == nil) != isClean {
		t.Errorf("chronos %v: %v\n%s", args, err, out[max(0, len(out)-4096):])
	}
	return string(out)
}

func (a *adminCluster) files(t *testing.T) {
	a.Broker(3).Kill()
	a.Broker(2).Stop()
	for _, s := range a.Brokers { // One broker is running, one was stopped, and one was killed.
		if out := inspectFiles(t, true, "log", "verify", "--data-dir", s.DataDir()); strings.Contains(out, "no topic") {
			t.Errorf("log verify does not recognize a directory:\n%s", out)
		}
	}
	dir := a.Broker(2).DataDir()
	out := inspectFiles(t, true, "log", "dump", "--records", dir)
	for _, want := range []string{"node=2 life=", "applied file=", "mark index=", "ends partition="} {
		if !strings.Contains(out, want) {
			t.Errorf("the dump has no %q", want)
		}
	}
	segments, err := filepath.Glob(filepath.Join(dir, "groups", "1", "*.log"))
	if err != nil || len(segments) == 0 {
		t.Fatalf("segments of group 1: %v, %v", segments, err)
	}
	data, err := os.ReadFile(segments[0])
	if err != nil {
		t.Fatal(err)
	}
	data[70] ^= 1 // This byte is in the first batch.
	staged, _ := filepath.Glob(filepath.Join(dir, "topics", "*", "staging"))
	if err := errors.Join(os.WriteFile(segments[0], data, 0o600), os.RemoveAll(filepath.Dir(staged[0]))); err != nil {
		t.Fatal(err)
	}
	out = inspectFiles(t, false, "log", "verify", "--data-dir", dir)
	if !strings.Contains(out, segments[0]+" byte=0") || !strings.Contains(out, "directory of a partition is missing") {
		t.Errorf("log verify does not report the corruption:\n%s", out)
	}
	out = inspectFiles(t, false, "doctor", "--data-dir", dir)
	if !strings.Contains(out, segments[0]+" is corrupt at byte 0") || !strings.Contains(out, "A lost or corrupt disk") {
		t.Errorf("the doctor says:\n%s", out)
	}
}

// noQuorum checks that a broker without a quorum responds with retriable errors, because it cannot
// know whether a topic exists.
func (a *adminCluster) noQuorum(t *testing.T) {
	s := a.Broker(1)
	a.await(t, "the metadata group has no leader", func() bool {
		return requestAt[*kmsg.DescribeQuorumResponse](t, s, &kmsg.DescribeQuorumRequest{
			Topics: []kmsg.DescribeQuorumRequestTopic{{
				Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
			}},
		}).Topics[0].Partitions[0].ErrorCode == kerr.NotLeaderForPartition.Code
	})
	commit := requestAt[*kmsg.OffsetCommitResponse](t, s, commitOf("new"))
	wantCode(t, "commit", commit.Topics[0].Partitions[0].ErrorCode, kerr.CoordinatorLoadInProgress)
	added := requestAt[*kmsg.AddPartitionsToTxnResponse](t, s, additionOf("new"))
	wantCode(t, "add to a transaction", added.Topics[0].Partitions[0].ErrorCode, kerr.CoordinatorLoadInProgress)
}

// timeouts checks that a broker without a quorum uses the timeout of the request and not its
// default of ten seconds.
func (a *adminCluster) timeouts(t *testing.T) {
	const ms = 100
	limit := testenv.Limit(t, 5*time.Second)
	for _, r := range []kmsg.Request{
		&kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: ms, Topics: []kmsg.CreateTopicsRequestTopic{{
			Topic: "new", NumPartitions: 1, ReplicationFactor: -1,
		}}},
		&kmsg.CreatePartitionsRequest{
			TimeoutMillis: ms, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: listedTopic, Count: 2}},
		},
		&kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: ms, TopicNames: []string{listedTopic}},
		&kmsg.ElectLeadersRequest{
			TimeoutMillis: ms, Topics: []kmsg.ElectLeadersRequestTopic{{Topic: "new", Partitions: []int32{0}}},
		},
		&kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: ms, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
			Topic: "new", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1}}},
		}}},
	} {
		began := time.Now()
		got, err := json.Marshal(requestAt[kmsg.Response](t, a.Broker(1), r))
		want := fmt.Sprintf(`"ErrorCode":%d,"ErrorMessage":"other brokers did not respond`, kerr.RequestTimedOut.Code)
		if took := time.Since(began); err != nil || took > limit || !strings.Contains(string(got), want) {
			t.Errorf("%s after %v: %s, %v", kmsg.NameForKey(r.Key()), took, got, err)
		}
	}
}
