package api_test

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/authz"
)

func TestCommitsFromOutsideAGroupAreAudited(t *testing.T) {
	b := newACLFixture(t, authz.Off)
	commit := func(group, member string, offset int64) {
		b.do(&kmsg.OffsetCommitRequest{
			Version: 9, Group: group, MemberID: member, Generation: -1,
			Topics: []kmsg.OffsetCommitRequestTopic{{
				Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}},
			}},
		})
	}
	commit("members", "m", 1)
	for i := range int64(100) {
		commit("assigned", "", 1000+i)
	}
	commit("reset", "", 7)
	for text, want := range map[string]bool{
		"Group:members": false, "t-0=1009": true, "t-0=1010": false, "outside the group: t-0=7": true,
	} {
		if b.hasLogged(alice, "allowed", text) != want {
			t.Errorf("%s is logged: %v; %s", text, !want, fmt.Sprint(b.seen.All()))
		}
	}
}
