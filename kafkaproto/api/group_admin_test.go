package api_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
)

func TestDescribeGroups(t *testing.T) {
	b := newFixture(t)
	for version := int16(0); version <= 6; version++ {
		r := populated(t, 15, version, [16]byte{}).(*kmsg.DescribeGroupsRequest)
		r.Groups = append(r.Groups, "no")
		r.IncludeAuthorizedOperations = version%2 == 1
		out := b.do(r).(*kmsg.DescribeGroupsResponse)
		g, no := out.Groups[0], out.Groups[1]
		if g.Group != "g" || g.State != "Stable" || g.ProtocolType != "consumer" || g.Protocol != "range" ||
			g.ErrorCode != 0 || len(g.Members) != 1 {
			t.Fatalf("v%d: %+v", version, g)
		}
		m := g.Members[0]
		if m.MemberID != "member-1" || (m.InstanceID != nil) != (version >= 4) || m.ClientHost != "/10.0.0.9" ||
			string(m.ProtocolMetadata) != "meta" || string(m.MemberAssignment) != "assigned" {
			t.Errorf("v%d: member %+v", version, m)
		}
		// READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS and ALTER_CONFIGS of Kafka's AclOperation.
		if requested := g.AuthorizedOperations == 3400; requested != (version == 3 || version == 5) {
			t.Errorf("v%d: operations %d", version, g.AuthorizedOperations)
		}
		if no.State != "Dead" || (no.ErrorCode == kerr.GroupIDNotFound.Code) != (version >= 6) ||
			(no.ErrorMessage != nil) != (version >= 6) {
			t.Errorf("v%d: a group that does not exist is %+v", version, no)
		}
		b.groups.Fail(groups.ErrCoordinatorLoading)
		g = b.do(r).(*kmsg.DescribeGroupsResponse).Groups[0]
		if g.ErrorCode != kerr.CoordinatorLoadInProgress.Code || g.State != "" {
			t.Errorf("v%d: refused with %+v", version, g)
		}
		b.groups.Fail(nil)
	}
}

// TestDescribeGroupsIsBounded checks the response size limit with a small request for many large
// groups.
func TestDescribeGroupsIsBounded(t *testing.T) {
	b := newFixture(t)
	r := populated(t, 15, 6, [16]byte{}).(*kmsg.DescribeGroupsRequest)
	r.Groups = nil
	for i := range 64 {
		r.Groups = append(r.Groups, fmt.Sprint("large-", i))
	}
	response, err := b.start(r)
	if err != nil {
		t.Fatal(err)
	}
	if raw, err := response.AppendTo(&b.waiter, nil); !errors.Is(err, api.ErrRefused) {
		t.Errorf("got a response of %d bytes and error %v", len(raw), err)
	}
}

func TestDeleteGroups(t *testing.T) {
	b := newFixture(t)
	for version := int16(0); version <= 3; version++ {
		r := populated(t, 42, version, [16]byte{}).(*kmsg.DeleteGroupsRequest)
		r.Groups = []string{"no", "g", "g"}
		out := b.do(r).(*kmsg.DeleteGroupsResponse)
		if len(out.Groups) != 2 || out.Groups[0].ErrorCode != kerr.GroupIDNotFound.Code ||
			(out.Groups[0].ErrorMessage != nil) != (version >= 3) || out.Groups[1].Group != "g" ||
			out.Groups[1].ErrorCode != 0 || out.Groups[1].ErrorMessage != nil {
			t.Errorf("v%d: %+v", version, out.Groups)
		}
		b.groups.Fail(groups.ErrNonEmptyGroup)
		out = b.do(r).(*kmsg.DeleteGroupsResponse)
		if out.Groups[1].ErrorCode != kerr.NonEmptyGroup.Code {
			t.Errorf("v%d: refused with %+v", version, out.Groups)
		}
		b.groups.Fail(nil)
	}
}

func TestOffsetDelete(t *testing.T) {
	b := newFixture(t)
	b.topic("t", 3)
	r := populated(t, 47, 0, [16]byte{}).(*kmsg.OffsetDeleteRequest)
	topic := func(name string, partitions ...int32) {
		t := kmsg.OffsetDeleteRequestTopic{Topic: name}
		for _, p := range partitions {
			t.Partitions = append(t.Partitions, kmsg.OffsetDeleteRequestTopicPartition{Partition: p})
		}
		r.Topics = append(r.Topics, t)
	}
	r.Topics = nil
	topic("no", 0, 1)
	topic("t", 3, 2, 1, -1, 0)
	out := b.do(r).(*kmsg.OffsetDeleteResponse)
	unknown, used := kerr.UnknownTopicOrPartition.Code, kerr.GroupSubscribedToTopic.Code
	want := [][]int16{{unknown, unknown}, {unknown, 0, used, unknown, 0}}
	for i := range want {
		for j, code := range want[i] {
			p := out.Topics[i].Partitions[j]
			if p.ErrorCode != code || p.Partition != r.Topics[i].Partitions[j].Partition {
				t.Errorf("%s-%d: code %d, want %d", out.Topics[i].Topic, p.Partition, p.ErrorCode, code)
			}
		}
	}
	b.groups.Fail(groups.ErrGroupNotFound)
	out = b.do(r).(*kmsg.OffsetDeleteResponse)
	if out.ErrorCode != kerr.GroupIDNotFound.Code || len(out.Topics) != 0 {
		t.Errorf("refused with %+v", out)
	}
}

// TestOffsetCommitOfUnknownPartitions checks that unknown partitions are rejected and the others
// committed.
func TestOffsetCommitOfUnknownPartitions(t *testing.T) {
	for _, version := range []int16{9, 10} {
		b := newFixture(t)
		r := populated(t, 8, version, b.topic("t", 2)).(*kmsg.OffsetCommitRequest)
		parts := &r.Topics[0].Partitions
		for _, p := range []int32{2, 1, -1} {
			next := (*parts)[0]
			next.Partition = p
			*parts = append(*parts, next)
		}
		out := b.do(r).(*kmsg.OffsetCommitResponse)
		unknown := kerr.UnknownTopicOrPartition.Code
		for i, want := range []int16{0, unknown, 0, unknown} {
			if p := out.Topics[0].Partitions[i]; p.ErrorCode != want || p.Partition != (*parts)[i].Partition {
				t.Errorf("v%d: partition %d got %d, want %d", version, p.Partition, p.ErrorCode, want)
			}
		}
		if in := b.groups.Commits()[0].Topics[0].Partitions; len(in) != 2 || in[1].Partition != 1 {
			t.Errorf("v%d: committed %+v", version, in)
		}
	}
}

// TestOffsetFetchRequiresStable checks that only partitions with an open transaction are rejected.
func TestOffsetFetchRequiresStable(t *testing.T) {
	b := newFixture(t)
	id := b.topic("t", 2)
	for version := int16(7); version <= 10; version++ {
		r := populated(t, 9, version, id).(*kmsg.OffsetFetchRequest)
		r.RequireStable = true
		r.Groups[0].Topics[0].Partitions = []int32{0, 1}
		out := b.do(r).(*kmsg.OffsetFetchResponse)
		var codes []int16
		for _, t := range out.Topics {
			codes = append(codes, t.Partitions[0].ErrorCode, t.Partitions[1].ErrorCode)
		}
		for _, g := range out.Groups {
			codes = append(codes, g.ErrorCode+g.Topics[0].Partitions[0].ErrorCode, g.Topics[0].Partitions[1].ErrorCode)
		}
		if !slices.Equal(codes, []int16{0, kerr.UnstableOffsetCommit.Code}) {
			t.Errorf("v%d: codes %v", version, codes)
		}
	}
}
