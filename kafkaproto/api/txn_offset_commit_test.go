package api_test

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/txn"
)

func TestTxnOffsetCommit(t *testing.T) {
	for version := int16(0); version <= 6; version++ {
		b := newFixture(t)
		id := b.topic("t", 2)
		r := populated(t, 28, version, id).(*kmsg.TxnOffsetCommitRequest)
		r.Generation, r.MemberID = 7, "member-1"
		missing := r.Topics[0]
		missing.Topic, missing.TopicID = "no", [16]byte{1}
		r.Topics = append([]kmsg.TxnOffsetCommitRequestTopic{missing}, r.Topics...)
		outside := r.Topics[1].Partitions[0]
		outside.Partition = 2
		r.Topics[1].Partitions = append(r.Topics[1].Partitions, outside)
		codes := func() (all []int16) {
			for _, t := range b.do(r).(*kmsg.TxnOffsetCommitResponse).Topics {
				for _, p := range t.Partitions {
					all = append(all, p.ErrorCode)
				}
			}
			return all
		}
		unknown := kerr.UnknownTopicOrPartition.Code
		want := []int16{unknown, 0, unknown}
		if version >= 6 {
			want[0] = kerr.UnknownTopicID.Code
		}
		if got := codes(); !slices.Equal(got, want) {
			t.Errorf("v%d: codes %v, want %v", version, got, want)
		}
		in := b.groups.TxnCommits()[0]
		if in.GroupID != "g" || in.ProducerID != 5 || in.ProducerEpoch != 3 || len(in.Topics) != 1 ||
			in.Topics[0].Topic != "t" || len(in.Topics[0].Partitions) != 1 || in.Topics[0].Partitions[0].Offset != 5 ||
			(in.Generation == 7) != (version >= 3) || (in.MemberID == "member-1") != (version >= 3) ||
			in.SupportsGroupNotFound != (version >= 6) {
			t.Errorf("v%d: coordinator got %+v", version, in)
		}
		at := b.txns.Entered()[0]
		if at.TransactionalID != "x" || len(at.Partitions) != 1 || at.Partitions[0].Topic != "__consumer_offsets" {
			t.Errorf("v%d: entered %+v", version, at)
		}

		b.groups.Fail(groups.ErrCoordinatorLoading)
		want[1] = kerr.CoordinatorLoadInProgress.Code
		if version < 2 {
			want[1] = kerr.CoordinatorNotAvailable.Code
		}
		if got := codes(); !slices.Equal(got, want) {
			t.Errorf("v%d: loading coordinator: codes %v, want %v", version, got, want)
		}
		b.groups.Fail(groups.ErrCommitTooLarge)
		want[1] = oldOrNew(version < 4, kerr.InvalidCommitOffsetSize, kerr.TransactionAbortable).Code
		if got := codes(); !slices.Equal(got, want) {
			t.Errorf("v%d: oversized commit: codes %v, want %v", version, got, want)
		}
		requested := len(b.groups.TxnCommits())
		for err, code := range map[error]int16{
			txn.ErrProducerFenced:   kerr.InvalidProducerEpoch.Code,
			txn.ErrNotInTransaction: kerr.TransactionAbortable.Code,
		} {
			b.txns.Fail(err)
			want[1] = code
			if code == kerr.TransactionAbortable.Code && version < 4 {
				want[1] = kerr.InvalidTxnState.Code
			}
			if got := codes(); !slices.Equal(got, want) {
				t.Errorf("v%d: %v gives %v, want %v", version, err, got, want)
			}
		}
		if len(b.groups.TxnCommits()) != requested {
			t.Errorf("v%d: offsets were committed outside of a transaction", version)
		}
	}
}

// TestTxnOffsetCommitChargesRefusedPartitions checks that the response entries for an unknown topic
// count as retained memory.
func TestTxnOffsetCommitChargesRefusedPartitions(t *testing.T) {
	const partitions = 1000
	r := populated(t, 28, 3, [16]byte{}).(*kmsg.TxnOffsetCommitRequest)
	r.Topics[0].Topic = "nowhere"
	r.Topics[0].Partitions = make([]kmsg.TxnOffsetCommitRequestTopicPartition, partitions)
	for i := range r.Topics[0].Partitions {
		r.Topics[0].Partitions[i].Partition = int32(i)
	}
	response, err := newFixture(t).start(r)
	if err != nil {
		t.Fatal(err)
	}
	if response.Held() < partitions*8 {
		t.Errorf("a response for %d partitions holds %d bytes", partitions, response.Held())
	}
}
