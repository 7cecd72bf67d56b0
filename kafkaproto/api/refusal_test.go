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

// logged is a bench whose log of clients can be read.
type logged struct {
	*bench
	seen *observer.ObservedLogs
	log  *clientlog.Log
}

func newLogged(t *testing.T, level zapcore.Level) *logged {
	b := newBench(t)
	core, seen := observer.New(level)
	l := &logged{bench: b, seen: seen, log: clientlog.New(zap.New(core), clock.Real())}
	var err error
	b.service, err = api.NewService(api.Options{
		Replicas: b.replicas, Groups: b.groups, Transactions: b.txns, Shares: apitest.Shares{},
		AdvertisedHost: "broker.test", AdvertisedPort: 9092, ClientLog: l.log,
	})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// lines ends the log and returns what it has written.
func (l *logged) lines() []observer.LoggedEntry {
	l.log.Close()
	return l.seen.AllUntimed()
}

// spoil makes a request one that is refused where the world does not see to that: there is no
// topic, and both coordinators fail.
func spoil(request kmsg.Request) {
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
		r.TransactionalID = kmsg.StringPtr("x")
	case *kmsg.DescribeClientQuotasRequest:
		r.Components[0].EntityType = "group"
	case *kmsg.AlterClientQuotasRequest:
		r.Entries[0].Entity[0].Type = "group"
	case *kmsg.DescribeQuorumRequest:
		r.Topics[0].Topic = "t"
	case *kmsg.UpdateFeaturesRequest:
		r.FeatureUpdates[0].MaxVersionLevel = 9
	case *kmsg.ListTransactionsRequest:
		r.TransactionalIDPattern = kmsg.StringPtr("(")
	}
}

// TestEveryRefusalLeavesALine has each API refuse something: every code of the answer stands in the
// log, with who asked, what for, and why.
func TestEveryRefusalLeavesALine(t *testing.T) {
	for _, a := range newBench(t).service.List() {
		l := newLogged(t, zap.DebugLevel)
		l.groups.Fail(fmt.Errorf("%w: for this test", groups.ErrInvalidGroupID))
		l.txns.Fail(fmt.Errorf("%w: for this test", txn.ErrProducerFenced))
		r := populated(t, a.Key, a.Max, [16]byte{9})
		spoil(r)
		codes := map[int16]bool{}
		collectCodes(reflect.ValueOf(l.do(r)), codes)
		leavesOut := a.Name == "DescribeLogDirs" || a.Name == "ListPartitionReassignments"
		if len(codes) == 0 && !leavesOut {
			t.Errorf("%s refuses nothing: spoil its request", a.Name)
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

// collectCodes finds the error codes of a response, wherever they stand.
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

// TestARefusedRecordIsFoundInTheLog at its default level, with all that its producer's user needs.
func TestARefusedRecordIsFoundInTheLog(t *testing.T) {
	for _, version := range []int16{12, 13} { // by name and by id
		l := newLogged(t, zap.InfoLevel)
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

// TestEverydayTrafficIsNoNews: what clients expect, and what is accepted, has no line by default.
func TestEverydayTrafficIsNoNews(t *testing.T) {
	l := newLogged(t, zap.InfoLevel)
	spec := replication.TopicSpec{Name: "t", Partitions: 2, ReplicationFactor: 1}
	topic, err := l.replicas.CreateTopic(spec, false)
	if err != nil {
		t.Fatal(err)
	}
	l.groups.Topic = [16]byte(topic.ID)
	news := []string{"CreateTopics", "CreatePartitions", "DeleteTopics"}
	for _, a := range l.service.List() {
		if !slices.Contains(news, a.Name) && offCodes[a.Name] == 0 {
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
	asked := populated(t, 3, 12, [16]byte{}).(*kmsg.MetadataRequest)
	asked.Topics[0].Topic = kmsg.StringPtr("not-yet")
	l.do(asked)
	if lines := l.lines(); len(lines) != 0 {
		t.Errorf("the log has %v", lines)
	}
}

// TestTopicsThatAreNotMade: whoever counts on auto-creation learns that it is off.
func TestTopicsThatAreNotMade(t *testing.T) {
	l := newLogged(t, zap.InfoLevel)
	asked := populated(t, 3, 12, [16]byte{}).(*kmsg.MetadataRequest)
	asked.AllowAutoTopicCreation = true
	l.do(asked)
	lines := l.lines()
	if len(lines) != 1 || lines[0].ContextMap()["topic"] != "t" {
		t.Errorf("the log has %v", lines)
	}
}
