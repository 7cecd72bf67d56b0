package api_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/apitest"
	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication"
)

// logFixture is a fixture that captures the client log.
type logFixture struct {
	*fixture
	seen *observer.ObservedLogs
	log  *clientlog.Log
}

func newLogFixture(t *testing.T, level zapcore.Level) *logFixture {
	b := newFixture(t)
	core, seen := observer.New(level)
	l := &logFixture{fixture: b, seen: seen, log: clientlog.New(zap.New(core), clock.Real())}
	var err error
	b.service, err = api.NewService(api.Options{
		Replicas: b.replicas, Groups: b.groups, Transactions: b.txns, Shares: apitest.Shares{},
		Listeners: listenerAt("broker.test", 9092), ClientLog: l.log,
	})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// lines closes the log and returns its entries.
func (l *logFixture) lines() []observer.LoggedEntry {
	l.log.Close()
	return l.seen.AllUntimed()
}

// makeInvalid invalidates the requests that would succeed even though the topic is missing and both
// coordinators fail.
func makeInvalid(request kmsg.Request) {
	switch r := request.(type) {
	case *kmsg.ApiVersionsRequest:
		r.ClientSoftwareName = "no name!"
	case *kmsg.CreateTopicsRequest:
		r.Topics[0].Topic = "a/b"
	case *kmsg.DescribeClusterRequest:
		r.EndpointType = 9
	case *kmsg.ListConfigResourcesRequest:
		r.ResourceTypes = []int8{99}
	case *kmsg.FindCoordinatorRequest:
		r.CoordinatorType = 9
	case *kmsg.InitProducerIDRequest:
		r.TransactionalID = new("x")
	case *kmsg.DescribeClientQuotasRequest:
		r.Components[0].EntityType = "group"
	case *kmsg.AlterClientQuotasRequest:
		r.Entries[0].Entity[0].Type = "group"
	case *kmsg.DescribeQuorumRequest:
		r.Topics[0].Topic = "t"
	case *kmsg.UpdateFeaturesRequest:
		r.FeatureUpdates[0].MaxVersionLevel = 9
	case *kmsg.ListTransactionsRequest:
		r.TransactionalIDPattern = new("(")
	}
}

// TestEveryRefusalIsLogged makes each API fail and checks that every error code in the response is
// logged with the client, the API and the cause.
func TestEveryRefusalIsLogged(t *testing.T) {
	for _, a := range newFixture(t).service.List() {
		l := newLogFixture(t, zap.DebugLevel)
		l.groups.Fail(fmt.Errorf("%w: for this test", groups.ErrInvalidGroupID))
		l.txns.Fail(fmt.Errorf("%w: for this test", txn.ErrProducerFenced))
		r := populated(t, a.Key, a.Max, [16]byte{9})
		makeInvalid(r)
		codes := map[int16]bool{}
		collectCodes(reflect.ValueOf(l.do(r)), codes)
		leavesOut := a.Name == "DescribeLogDirs" || a.Name == "ListPartitionReassignments"
		if len(codes) == 0 && !leavesOut {
			t.Errorf("%s returned no error: add its request to makeInvalid", a.Name)
		}
		lines := l.lines()
		for code := range codes {
			if name := kerr.TypedErrorForCode(code).Message; !hasLine(lines, a.Name, name) {
				t.Errorf("%s has refused with %s; the log has only %v", a.Name, name, lines)
			}
		}
	}
}

func hasLine(lines []observer.LoggedEntry, api, code string) bool {
	for _, line := range lines {
		f := line.ContextMap()
		if f["api"] == api && f["code"] == code && f["client"] == "test-client" &&
			f["address"] == "10.0.0.9" && f["cause"] != nil && f["cause"] != "" {
			return true
		}
	}
	return false
}

// collectCodes adds all non-zero error codes in a response, at any depth, to codes.
func collectCodes(v reflect.Value, codes map[int16]bool) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() {
			collectCodes(v.Elem(), codes)
		}
	case reflect.Slice:
		for i := range v.Len() {
			collectCodes(v.Index(i), codes)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			field := v.Type().Field(i)
			if code := v.Field(i); field.Name == "ErrorCode" && code.Int() != 0 {
				codes[int16(code.Int())] = true
			} else if field.IsExported() {
				collectCodes(code, codes)
			}
		}
	default:
	}
}

// TestRefusedRecordIsLogged checks that a rejected record is logged at the default level, with
// enough detail to debug the producer.
func TestRefusedRecordIsLogged(t *testing.T) {
	for _, version := range []int16{12, 13} { // by topic name and by topic ID
		l := newLogFixture(t, zap.InfoLevel)
		id := l.topic("orders", 2)
		l.replicas.Of("orders", 1).Refuse(&batch.RecordError{
			Index: 3, Err: &batch.ControlError{Header: "chronos-schedule-delay", Reason: `"5 min" is none`},
		})
		r := produce(version, id, records(t, 4, 10, compression.None))
		r.Topics[0].Topic, r.Topics[0].Partitions[0].Partition = "orders", 1
		l.do(r)
		lines := l.lines()
		if len(lines) != 2 || lines[0].Message != "topic created" {
			t.Fatalf("v%d: %v", version, lines)
		}
		f := lines[1].ContextMap()
		for key, want := range map[string]any{
			"topic": "orders", "partition": int32(1), "record": int64(3), "code": "INVALID_RECORD",
			"api": "Produce", "client": "test-client", "address": "10.0.0.9",
			"cause": `record 3: chronos-schedule-delay: "5 min" is none`,
		} {
			if f[key] != want {
				t.Errorf("v%d: %s is %v, want %v", version, key, f[key], want)
			}
		}
	}
}

// TestRoutineTrafficIsNotLogged checks that successful requests and routine errors are not logged
// at the default level.
func TestRoutineTrafficIsNotLogged(t *testing.T) {
	l := newLogFixture(t, zap.InfoLevel)
	spec := replication.TopicSpec{Name: "t", Partitions: 2, ReplicationFactor: 1}
	topic, err := l.replicas.CreateTopic(spec, false)
	if err != nil {
		t.Fatal(err)
	}
	l.groups.Topic = [16]byte(topic.ID)
	topicChanges := []string{"CreateTopics", "CreatePartitions", "DeleteTopics"}
	for _, a := range l.service.List() {
		if !slices.Contains(topicChanges, a.Name) && unsupportedCodes[a.Name] == 0 {
			l.do(populated(t, a.Key, a.Max, topic.ID))
		}
	}
	for _, err := range []error{
		groups.ErrRebalanceInProgress, groups.ErrCoordinatorLoading, groups.ErrUnknownMember,
		groups.ErrMemberIDRequired, groups.ErrIllegalGeneration,
	} {
		l.groups.Fail(err)
		for _, key := range []int16{11, 12, 14} {
			l.do(populated(t, key, 4, [16]byte{}))
		}
	}
	requested := populated(t, 3, 12, [16]byte{}).(*kmsg.MetadataRequest)
	requested.Topics[0].Topic = new("not-yet")
	l.do(requested)
	if lines := l.lines(); len(lines) != 0 {
		t.Errorf("the log has %v", lines)
	}
}

// TestDisabledAutoCreateIsLogged checks the log line for a client that relies on auto-creation
// while it is off.
func TestDisabledAutoCreateIsLogged(t *testing.T) {
	l := newLogFixture(t, zap.InfoLevel)
	requested := populated(t, 3, 12, [16]byte{}).(*kmsg.MetadataRequest)
	requested.AllowAutoTopicCreation = true
	l.do(requested)
	lines := l.lines()
	if len(lines) != 1 || lines[0].ContextMap()["topic"] != "t" {
		t.Errorf("the log has %v", lines)
	}
}
