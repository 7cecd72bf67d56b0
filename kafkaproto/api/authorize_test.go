package api_test

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

func TestListsOmitHiddenResources(t *testing.T) {
	for _, c := range []struct {
		request    kmsg.Request
		base       []string
		rule, name string
	}{
		{&kmsg.MetadataRequest{Version: 13}, nil, "Describe topic t", "t"},
		{&kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: 1}, nil, "Describe topic t", "t"},
		{&kmsg.ListGroupsRequest{}, nil, "Describe group g", "g"},
		{&kmsg.ListGroupsRequest{}, nil, "Describe cluster", "g"},
		{&kmsg.ListTransactionsRequest{}, []string{"All cluster"}, "Describe txn x", "x"},
		{
			&kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"x"}},
			[]string{"Describe txn x"},
			"Describe topic t", "t",
		},
		{&kmsg.OffsetFetchRequest{Version: 7, Group: "g"}, []string{"Describe group g"}, "Describe topic t", "t"},
		{
			&kmsg.OffsetFetchRequest{Version: 9, Groups: []kmsg.OffsetFetchRequestGroup{{Group: "g"}}},
			[]string{"Describe group g"},
			"Describe topic t", "t",
		},
		{
			&kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "g"}}},
			[]string{"Describe group g"},
			"Describe topic t", "t",
		},
	} {
		b := newACLFixture(t, authz.Enforce)
		for i, rules := range [][]string{c.base, append(c.base, c.rule)} {
			b.grant(rules...)
			if out := asJSON(b.expect(c.request)); strings.Contains(out, fmt.Sprintf("%q", c.name)) != (i == 1) {
				t.Errorf("%T with %q: %s", c.request, rules, out)
			}
		}
		if b.authorizer.Denials() != 0 {
			t.Errorf("%T: an omitted entry was audited", c.request)
		}
	}
}

// TestPermissionVariants covers the forms of requests and the alternative permissions that
// TestACLMatrix does not.
func TestPermissionVariants(t *testing.T) {
	b := newACLFixture(t, authz.Enforce)
	describe := func(kind kmsg.ConfigResourceType, name string, configs ...string) kmsg.Request {
		return &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kind, ResourceName: name, ConfigNames: configs},
		}}
	}
	alter := func(kind kmsg.ConfigResourceType, name string) kmsg.Request {
		return &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{
			{ResourceType: kind, ResourceName: name},
		}}
	}
	find := func(kind int8, key string) kmsg.Request {
		return &kmsg.FindCoordinatorRequest{Version: 6, CoordinatorType: kind, CoordinatorKeys: []string{key}}
	}
	const broker, group = kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeGroupConfig
	b.expect(describe(broker, "7", "chronos.http.listener"))
	b.expect(describe(broker, "7", "errors.deadletterqueue.topic.name.prefix"))
	for _, c := range []struct {
		request kmsg.Request
		rule    string
		denied  []int16
	}{
		{kmsg.NewPtrInitProducerIDRequest(), "IdempotentWrite cluster", []int16{clusterDenied}},
		{kmsg.NewPtrInitProducerIDRequest(), "Write topic other", []int16{clusterDenied}},
		{describe(broker, "7"), "DescribeConfigs cluster", []int16{clusterDenied}},
		{describe(broker, "7", "chronos.http.listener", "log.dirs"), "DescribeConfigs cluster", []int16{clusterDenied}},
		{describe(group, "g"), "DescribeConfigs group g", []int16{groupDenied}},
		{alter(broker, ""), "AlterConfigs cluster", []int16{clusterDenied}},
		{alter(group, "g"), "AlterConfigs group g", []int16{groupDenied}},
		{find(1, "x"), "Describe txn x", []int16{txnDenied}},
		{find(2, "g:AAAAAAAAAAAAAAAAAAAAAA:0"), "ClusterAction cluster", []int16{clusterDenied}},
		{b.request(kmsg.OffsetForLeaderEpoch, -1), "ClusterAction cluster", []int16{topicDenied}},
		{b.request(kmsg.WriteTxnMarkers, -1), "ClusterAction cluster", []int16{clusterDenied, clusterDenied}},
		{b.request(kmsg.CreateTopics, 4), "Create cluster", []int16{topicDenied}},
		{b.request(kmsg.DeleteTopics, -1), "Delete cluster", []int16{topicDenied}},
	} {
		b.grant()
		b.expect(c.request, c.denied...)
		b.grant(c.rule)
		b.expect(c.request)
	}
}

func TestAuthorizedOperations(t *testing.T) {
	b := newACLFixture(t, authz.Enforce)
	check := func(key kmsg.Key, version int16, flag string, want int) {
		t.Helper()
		r := b.request(key, version)
		if flag != "" {
			reflect.ValueOf(r).Elem().FieldByName(flag).SetBool(true)
		}
		if out := asJSON(b.expect(r)); !strings.Contains(out, fmt.Sprintf("AuthorizedOperations\":%d,", want)) {
			t.Errorf("%s: want the operations %d in %s", key.Name(), want, out)
		}
	}
	const describe = 1 << acl.Describe
	b.grant("Write topic t", "Read group g", "Alter cluster")
	check(kmsg.Metadata, -1, "IncludeTopicAuthorizedOperations", describe|1<<acl.Write)
	check(kmsg.DescribeTopicPartitions, -1, "", describe|1<<acl.Write)
	for _, key := range []kmsg.Key{kmsg.DescribeGroups, kmsg.ConsumerGroupDescribe, kmsg.ShareGroupDescribe} {
		check(key, -1, "IncludeAuthorizedOperations", describe|1<<acl.Read)
	}
	for rule, want := range map[string]int{"Alter cluster": describe | 1<<acl.Alter, "Create cluster": 0} {
		b.grant("Write topic t", rule)
		check(kmsg.Metadata, 10, "IncludeClusterAuthorizedOperations", want)
		check(kmsg.DescribeCluster, -1, "IncludeClusterAuthorizedOperations", want)
	}
}

func TestAutoCreationNeedsCreate(t *testing.T) {
	for rules, creates := range map[string]bool{
		"Write topic new":                  false,
		"Create topic new":                 false,
		"Write topic new,Create topic new": true,
		"Write topic new,Create cluster":   true,
	} {
		b := newACLFixture(t, authz.Enforce)
		b.grant(strings.Split(rules, ",")...)
		isDenied := b.metadata(metadataRequest(3, "new")).Topics[0].ErrorCode == topicDenied
		exists, isAudited := b.replicas.Image().Topic("new") != nil, b.hasLogged(alice, "topic auto-created")
		if isDenied == creates || exists != creates || isAudited != creates {
			t.Errorf("with %s: denied %v, created %v, audited %v", rules, isDenied, exists, isAudited)
		}
	}
}

func TestCreatedTopicHidesItsConfigs(t *testing.T) {
	b := newACLFixture(t, authz.Enforce)
	b.grant("Create topic new")
	out := b.do(b.request(kmsg.CreateTopics, -1)).(*kmsg.CreateTopicsResponse).Topics[0]
	if out.ErrorCode != 0 || out.ConfigErrorCode != topicDenied || len(out.Configs) > 0 {
		t.Errorf("got %+v", out)
	}
}

func TestDeniedTopicID(t *testing.T) {
	b := newACLFixture(t, authz.Enforce)
	describe := &kmsg.MetadataRequest{Version: 13, Topics: []kmsg.MetadataRequestTopic{{TopicID: b.id}}}
	if out := b.expect(describe, topicDenied).(*kmsg.MetadataResponse); out.Topics[0].Topic != nil {
		t.Errorf("Metadata reveals the name: %s", asJSON(out))
	}
	remove := &kmsg.DeleteTopicsRequest{Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{
		{TopicID: b.id}, {TopicID: [16]byte{9}}, {Topic: new("missing")},
	}}
	out := b.expect(remove, topicDenied, kerr.UnknownTopicID.Code, topicDenied)
	if out.(*kmsg.DeleteTopicsResponse).Topics[0].Topic != nil {
		t.Errorf("DeleteTopics reveals the name: %s", asJSON(out))
	}
	b.grant("Describe topic *")
	out = b.expect(remove, topicDenied, kerr.UnknownTopicID.Code, kerr.UnknownTopicOrPartition.Code)
	if out.(*kmsg.DeleteTopicsResponse).Topics[0].Topic == nil {
		t.Errorf("DeleteTopics omits the name: %s", asJSON(out))
	}
}

// CVE-2018-17196: the batches decide whether a request is transactional.
func TestTransactionalBatchNeedsItsID(t *testing.T) {
	b := newACLFixture(t, authz.Enforce)
	r, before := b.request(kmsg.Produce, -1).(*kmsg.ProduceRequest), b.state()
	r.Topics[0].Partitions[1].Records = transactional(t, txn.Producer{ID: 5, Epoch: 3})
	b.as(root).expect(r, txnDenied, txnDenied)
	r.TransactionID = new("x")
	b.grant("Write topic t")
	b.as(alice).expect(r, txnDenied, txnDenied)
	b.grant("Write txn x")
	b.expect(r, topicDenied, topicDenied)
	if b.state() != before {
		t.Error("a denied batch was appended, or its partition was added to the transaction")
	}
	b.grant("Write txn x", "Write topic t")
	b.expect(r)
}

func TestDeniedTopicBesideAllowedTopic(t *testing.T) {
	b := newACLFixture(t, authz.Enforce)
	b.as(root).topic("secret", 1)
	b.as(alice).grant("Write topic t", "Write txn x")
	r := b.request(kmsg.Produce, 12).(*kmsg.ProduceRequest)
	r.Topics = slices.Insert(r.Topics, 0, kmsg.ProduceRequestTopic{
		Topic: "secret", Partitions: r.Topics[0].Partitions[:1],
	})
	b.expect(r, topicDenied)
	if b.replicas.Of("t", 0).HighWatermark() == 0 || b.replicas.Of("secret", 0).HighWatermark() != 0 {
		t.Error("want records only in the allowed topic")
	}
	r.Acks = 0
	if _, err := b.start(r); !errors.Is(err, api.ErrRefused) {
		t.Errorf("a denial with acks=0 must close the connection, got %v", err)
	}
	add := b.request(kmsg.AddPartitionsToTxn, 3).(*kmsg.AddPartitionsToTxnRequest)
	add.Topics = append(add.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: "secret", Partitions: []int32{0}})
	b.expect(add, kerr.OperationNotAttempted.Code, kerr.OperationNotAttempted.Code, topicDenied)
}

// CVE-2018-1288: Read does not allow a fetch as a replica.
func TestReplicaFetchNeedsClusterAction(t *testing.T) {
	b := newACLFixture(t, authz.Enforce)
	for _, version := range []int16{12, 18} {
		r := fetchAt(version, b.id, 0)
		r.ReplicaID, r.ReplicaState.ID = 1, 1
		b.grant("Read topic t")
		b.expect(r, topicDenied)
		b.grant("ClusterAction cluster")
		b.expect(r, kerr.NotLeaderForPartition.Code)
	}
}

func TestChecksDoNotAllocate(t *testing.T) {
	for _, key := range []kmsg.Key{kmsg.Produce, kmsg.Fetch} {
		allocations := func(mode authz.Mode) float64 {
			b := newACLFixture(t, mode)
			b.grant("Read topic t", "Write topic t")
			r := b.request(key, -1)
			b.expect(r)
			// The minimum ignores refills of pools, which the race detector empties at random.
			runs := make([]float64, 50)
			for i := range runs {
				runs[i] = testing.AllocsPerRun(1, func() { b.do(r) })
			}
			return slices.Min(runs)
		}
		if off, on := allocations(authz.Off), allocations(authz.Enforce); on > off {
			t.Errorf("%s allocates %v times with ACLs and %v times without", key.Name(), on, off)
		}
	}
}

func TestFetchSessionFollowsPrincipalAndACLs(t *testing.T) {
	b := newACLFixture(t, authz.Enforce)
	b.grant("Read topic t")
	r := fetchAt(13, b.id, 0)
	r.SessionEpoch = 0
	r.SessionID = b.expect(r).(*kmsg.FetchResponse).SessionID
	r.Topics, r.SessionEpoch = nil, 1
	b.as(root).expect(r, kerr.FetchSessionIDNotFound.Code)
	r.SessionEpoch = -1 // would close the session
	b.as(bob).expect(r)

	b.replicas.Of("t", 0).Put(records(t, 1, 1, compression.None))
	b.as(alice).grant()
	r.SessionEpoch = 1
	p := b.expect(r, topicDenied).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	if len(p.RecordBatches) > 0 || p.HighWatermark != -1 {
		t.Errorf("after the revocation: %+v", p)
	}
	b.grant("Read topic t")
	r.SessionEpoch = 2
	if p = b.expect(r).(*kmsg.FetchResponse).Topics[0].Partitions[0]; len(p.RecordBatches) == 0 {
		t.Errorf("after the new grant: %+v", p)
	}
}

func TestRevocationReachesParkedFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newACLFixture(t, authz.Enforce)
		b.grant("Read topic t")
		r := fetchAt(13, b.id, 0)
		r.MinBytes, r.MaxWaitMillis = 1, 60_000
		response, err := b.start(r)
		if err != nil {
			t.Fatal(err)
		}
		done := b.parked(response)
		synctest.Wait()
		requireParked(t, done)
		b.grant()
		b.replicas.Of("t", 0).Put(records(t, 1, 1, compression.None))
		if p := decodeFetch(t, 13, <-done).Topics[0].Partitions[0]; p.ErrorCode != topicDenied || len(p.RecordBatches) > 0 {
			t.Errorf("got %+v", p)
		}
	})
}

func TestRevocationReachesQueuedRequest(t *testing.T) {
	for _, key := range []kmsg.Key{kmsg.AlterClientQuotas, kmsg.CreateACLs, kmsg.DeleteTopics, kmsg.OffsetDelete} {
		b := newACLFixture(t, authz.Enforce)
		b.grant("All cluster", "All group g", "Read topic t")
		r, before := b.request(key, -1), b.state()
		response, err := b.start(r)
		if err != nil {
			t.Fatal(err)
		}
		b.grant("Read topic t")
		if out := b.finish(r, response); b.authorizer.Denials() != 1 || b.state() != before {
			t.Errorf("%s used a revoked permission: %s", key.Name(), asJSON(out))
		}
	}
}

func TestRegexIsLimitedToDescribedTopics(t *testing.T) {
	b := newACLFixture(t, authz.Enforce)
	b.grant("Read group g", "Describe topic t")
	b.expect(b.request(kmsg.ConsumerGroupHeartbeat, -1))
	if can := b.groups.ConsumerHeartbeats()[0].CanDescribe; !can("t") || can("top-secret") {
		t.Error("the coordinator got a wrong filter")
	}
}

func TestShareRequestsCarryTheirClient(t *testing.T) {
	for _, key := range []kmsg.Key{kmsg.ShareFetch, kmsg.ShareAcknowledge} {
		b := newACLFixture(t, authz.Enforce)
		b.grant("Read group g", "Read topic t")
		b.do(b.request(key, -1))
		r, p := b.spy.begun, share.Partition{Topic: b.id}
		if r.Principal != alice || r.Authorize(p) != nil || r.Authorize(share.Partition{}) == nil {
			t.Errorf("%s: the dispatcher got %+v", key.Name(), r)
		}
		b.grant("Read group g", "Describe topic t")
		if r.Authorize(p) == nil {
			t.Errorf("%s: the topic is allowed without Read", key.Name())
		}
	}
}

// newRealACLFixture returns an aclFixture with real partitions.
func newRealACLFixture(t *testing.T) (*aclFixture, *replication.Manager) {
	m, err := replication.Open(replication.Options{
		DataDir: "/data", FS: vfs.NewCrash(1), Clock: clock.Real(), JournalBytes: nodeJournalBytes,
		OnFailure: func(err error) { t.Error(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	return newACLFixture(t, authz.Enforce, func(o *api.Options) { o.Replicas = api.ReplicasOf(m) }), m
}

// withHeaders returns a request that produces one record with the given names and values of headers.
func (b *aclFixture) withHeaders(value string, headers ...string) kmsg.Request {
	now := clock.ToMs(time.Now())
	fields := batch.RecordFields{TimestampMs: now, Value: []byte(value)}
	for pair := range slices.Chunk(headers, 2) {
		fields.Headers = append(fields.Headers, batch.Header{Key: pair[0], Value: []byte(pair[1])})
	}
	builder := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
	appendErr := builder.Append(fields)
	raw, err := builder.Build(nil)
	if err = errors.Join(appendErr, err); err != nil {
		b.t.Fatal(err)
	}
	return produce(13, b.id, raw)
}

func TestSchedulingByHeaderNeedsWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, m := newRealACLFixture(t)
		wantPending := func(want int64) {
			t.Helper()
			synctest.Wait()
			counts, err := m.CountPending(t.Context(), "t")
			var got int64
			for _, c := range counts {
				got += c.Pending
			}
			if err != nil || got != want {
				t.Fatalf("want %d pending records, got %+v, %v", want, counts, err)
			}
		}
		headers := []string{batch.HeaderScheduleID, "job", batch.HeaderScheduleDelay, "10s"}
		replace, cancel := b.withHeaders("new", headers...), b.withHeaders("", batch.HeaderScheduleCancel, "job")
		b.grant("All topic t", "deny Write topic t")
		b.expect(replace, topicDenied)
		wantPending(0)
		b.as(root).expect(b.withHeaders("confidential", headers...))
		b.as(alice).expect(cancel, topicDenied)
		wantPending(1)

		b.grant("Write topic t")
		if out := asJSON(b.expect(replace), b.expect(cancel)); strings.Contains(out, "confidential") {
			t.Errorf("a response reveals a pending record: %s", out)
		}
		wantPending(0)

		// A record is delivered even if its author has lost Write.
		b.expect(replace)
		b.grant("Read topic t")
		fetch := fetchAt(13, b.id, 0)
		fetch.MinBytes, fetch.MaxWaitMillis = 1, 60_000
		if p := b.fetched(fetch)[0]; p.HighWatermark != 1 || !bytes.Contains(p.RecordBatches, []byte("new")) {
			t.Errorf("got %+v", p)
		}
	})
}

func TestPendingCountNeedsDescribe(t *testing.T) {
	b := newACLFixture(t, authz.Enforce)
	r := b.request(kmsg.DescribeConfigs, -1).(*kmsg.DescribeConfigsRequest)
	r.Resources[0].ConfigNames = []string{metadata.StatePending, metadata.StatePaused}
	for rule, want := range map[string]int{"Create topic t": 0, "Describe topic t": 2} {
		b.grant("DescribeConfigs topic t", rule)
		if out := b.expect(r).(*kmsg.DescribeConfigsResponse); len(out.Resources[0].Configs) != want {
			t.Errorf("with %s: %s", rule, asJSON(out))
		}
	}
}

func TestRemoteStateNeedsDescribeOnTheCluster(t *testing.T) {
	b := newACLFixture(t, authz.Enforce)
	r := b.request(kmsg.DescribeConfigs, -1).(*kmsg.DescribeConfigsRequest)
	r.Resources[0].ConfigNames = []string{metadata.StateRemote}
	for rule, want := range map[string]int{"Describe topic t": 0, "Describe cluster": 1} {
		b.grant("DescribeConfigs topic t", rule)
		if out := b.expect(r).(*kmsg.DescribeConfigsResponse); len(out.Resources[0].Configs) != want {
			t.Errorf("with %s: %s", rule, asJSON(out))
		}
	}
}

func TestCollisionDoesNotNameOtherTopic(t *testing.T) {
	b, _ := newRealACLFixture(t)
	b.as(root).topic("a.b", 1)
	b.as(alice).grant("Create topic a_b")
	r := b.request(kmsg.CreateTopics, -1).(*kmsg.CreateTopicsRequest)
	r.Topics[0].Topic = "a_b"
	if out := asJSON(b.expect(r, kerr.InvalidTopicException.Code)); strings.Contains(out, "a.b") {
		t.Error(out)
	}
}

func TestAShareHeartbeatTellsTheCoordinatorWhatItsClientMayRead(t *testing.T) {
	b := newACLFixture(t, authz.Enforce)
	b.grant("Read group g", "Describe topic t", "Read topic own")
	b.do(&kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "g", MemberID: "m", SubscribedTopicNames: []string{"t"}})
	if may := b.spy.mayRead; may == nil || may("t") || !may("own") {
		t.Error("the coordinator cannot tell Describe from Read")
	}
}
