package replication

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// acknowledge commits a batch without running a step of the schedule.
func (n *node) acknowledge(ack *progress.Ack) {
	n.t.Helper()
	if err := n.CommitOnce(); err != nil || !ack.IsDone() {
		n.t.Fatalf("the batch is not acknowledged: %v", err)
	}
}

func TestLookupsSeeAcknowledgedBatches(t *testing.T) {
	for name, f := range map[string]pending.Filter{
		"all": {}, "id": {ID: "a"}, "prefix": {IDPrefix: "a"}, "order": {ForCommand: true},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t)
			send := func(headers ...string) []pending.Record {
				t.Helper()
				ack, err := n.part().Append(t.Context(), n.record("v", headers...), partition.AppendOptions{})
				if err != nil {
					t.Fatal(err)
				}
				n.acknowledge(ack)
				return n.list(f, 10)
			}
			first := send("chronos-schedule-id=a", inAMinute)
			second := send("chronos-schedule-id=a", inAMinute)
			if len(first) != 1 || len(second) != 1 || first[0].Position == second[0].Position {
				t.Fatalf("a record is listed as %v, and its replacement as %v", positions(first), positions(second))
			}
			if left := send("chronos-schedule-cancel=a"); len(left) > 0 {
				t.Fatalf("a cancelled record is listed: %v", positions(left))
			}
		})
	}
}

func TestLookupsSeeACommit(t *testing.T) {
	n := startNode(t)
	n.acknowledge(n.inTxn(n.txn(5, 0, 0, rec{"later", new(1000)})))
	n.acknowledge(n.end(5, 0, true))
	if got, err := n.CountPending(t.Context(), ""); err != nil || got[0].Pending != 1 {
		t.Fatalf("after the commit marker, the counts are %v: %v", got, err)
	}
	if got := n.list(pending.Filter{}, 10); len(got) != 1 {
		t.Fatalf("after the commit marker, the list is %v", positions(got))
	}
}

func TestTheFirstStagedBatchOfATransactionIsReported(t *testing.T) {
	n := startNode(t)
	var reports []batch.ProducerEpoch
	var refusal error
	send := func(epoch batch.ProducerEpoch, sequence batch.Sequence, r rec) error {
		defer n.idle()
		_, err := n.part().Append(t.Context(), n.txn(5, epoch, sequence, r), partition.AppendOptions{
			Transactional: true,
			BeforeStaging: func(_ batch.ProducerID, epoch batch.ProducerEpoch) error {
				reports = append(reports, epoch)
				return refusal
			},
		})
		return err
	}
	want := func(err, wantErr error, epochs ...batch.ProducerEpoch) {
		t.Helper()
		if !errors.Is(err, wantErr) || !slices.Equal(reports, epochs) {
			t.Fatalf("error %v and reports %v, want %v and %v", err, reports, wantErr, epochs)
		}
		reports = nil
	}
	later := rec{"later", new(1000)}
	want(send(0, 0, rec{value: "plain"}), nil)
	refusal = errors.New("the coordinator is not available")
	want(send(0, 1, later), refusal, 0)
	refusal = nil
	want(send(0, 1, later), nil, 0)
	want(send(0, 2, later), nil)
	n.end(5, 0, true)
	want(send(0, 3, later), nil, 0) // The next transaction of an old client has the same epoch.
	n.end(5, 1, true)
	want(send(1, 0, later), nil, 1)
}

func TestEveryLookupSaysThatAnIndexLags(t *testing.T) {
	n, ctx := startNode(t), t.Context()
	n.crashWithBacklog(func() {})
	disk := n.reopenFaulty()
	disk.Add(vfs.Fault{
		Op: vfs.OpAny, Err: syscall.EMFILE, If: func(path string) bool { return strings.Contains(path, "/staging/") },
	})
	for _, isLagging := range []bool{true, false} {
		want := func(operation string, gaps pending.Gaps, err error) {
			if err != nil || gaps.IsLagging != isLagging {
				t.Errorf("the %s has the gaps %+v (%v), want lagging=%v", operation, gaps, err, isLagging)
			}
		}
		f := pending.Filter{Partition: -1, Limit: 10, IDPrefix: "a"}
		page, err := n.ListPending(ctx, f)
		want("list", page.Gaps, err)
		matches, err := n.MatchPending(ctx, f)
		want("match", matches.Gaps, err)
		f.ByDue = true
		page, err = n.BrowsePending(ctx, f)
		want("page", page.Gaps, err)
		_, gaps, err := n.CountAllowedPending(ctx, "", nil)
		want("count", gaps, err)
		h, err := n.PendingHistogram(ctx, "", nil, 0)
		want("histogram", h.Gaps, err)
		line, err := n.PendingTimeline(ctx, "", nil, pending.TimeRange{StepMs: 1, Buckets: 1})
		want("timeline", line.Gaps, err)
		_, err = n.GetPending("t", 0, entry.Position{Offset: 1 << 40})
		if errors.Is(err, pending.ErrUnavailable) != isLagging || errors.Is(err, pending.ErrNotPending) == isLagging {
			t.Errorf("with lagging=%v, an unknown position gives %v", isLagging, err)
		}
		disk.Clear()
		n.advance(time.Minute)
		n.idle()
	}
}
