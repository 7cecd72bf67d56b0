package replication

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// startWide is like startNode, but its topic has the given number of partitions.
func startWide(t *testing.T, partitions int32) *node {
	t.Helper()
	n := startNode(t)
	topic, err := n.CreateTopic(TopicSpec{
		Name: "wide", Partitions: partitions, ReplicationFactor: -1,
		Configs: map[string]string{metadata.ConfigInternalSegmentBytes: "16384"},
	}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.topic = topic
	return n
}

// at returns a partition of the topic.
func (n *node) at(index int32) *partition.Partition {
	n.t.Helper()
	p, err := n.Partition(n.topic.ID, index)
	if err != nil {
		n.t.Fatal(err)
	}
	return p
}

// record builds a batch of one record with its value and headers, given as name=value.
func (n *node) record(value string, headers ...string) batch.Batch {
	n.t.Helper()
	now := clock.ToMs(n.clock.Now())
	b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
	f := batch.RecordFields{TimestampMs: now, Value: []byte(value)}
	for _, h := range headers {
		name, v, _ := strings.Cut(h, "=")
		f.Headers = append(f.Headers, batch.Header{Key: name, Value: []byte(v)})
	}
	if err := b.Append(f); err != nil {
		n.t.Fatal(err)
	}
	out, err := b.Build(nil)
	if err != nil {
		n.t.Fatal(err)
	}
	return out
}

// sendTo appends a record to a partition and does not wait.
func (n *node) sendTo(index int32, value string, headers ...string) *progress.Ack {
	n.t.Helper()
	ack, err := n.at(index).Append(context.Background(), n.record(value, headers...), partition.AppendOptions{})
	if err != nil {
		n.t.Fatalf("append %q to partition %d: %v", value, index, err)
	}
	return ack
}

// sendAcked is like sendTo, but expects the record to be acknowledged.
func (n *node) sendAcked(index int32, value string, headers ...string) progress.AppendResult {
	n.t.Helper()
	ack := n.sendTo(index, value, headers...)
	n.idle()
	if !ack.IsDone() {
		n.t.Fatalf("%q is not acknowledged", value)
	}
	r, err := ack.Result()
	if err != nil {
		n.t.Fatal(err)
	}
	return r
}

// all returns what consumers see in all partitions, sorted.
func (n *node) all() (values []string) {
	n.t.Helper()
	for i := range n.topic.Partitions {
		n.eachRecord(n.at(int32(i)), func(r batch.Record) { values = append(values, string(r.Value)) })
	}
	slices.Sort(values)
	return values
}

func (n *node) wantAll(want ...string) {
	n.t.Helper()
	if got := n.all(); !slices.Equal(got, want) {
		n.t.Fatalf("consumers see %q, want %q", got, want)
	}
}

const (
	inAMinute  = "chronos-schedule-delay=1m"
	scheduleID = "chronos-schedule-id=reminder-7"
	cancel     = "chronos-schedule-cancel=reminder-7"
	messageID  = "chronos-message-id=m-1"
)

// TestPropagationResumesAfterOffline checks that the producer snapshot of an offline partition lets
// the next start find its unpropagated replacements.
func TestPropagationResumesAfterOffline(t *testing.T) {
	n := startWide(t, 2)
	n.sendAcked(0, "old", inAMinute, scheduleID)
	n.sendTo(1, "new", inAMinute, scheduleID)
	takeOffline(n.at(1))
	n.restart()
	n.idle()
	n.advance(time.Minute)
	n.wantAll("new")
}

// TestOfflinePartitionReportsUnpropagated checks the bounds of an offline partition. A sole voter
// stays the leader, and may still commit the partition's batch.
func TestOfflinePartitionReportsUnpropagated(t *testing.T) {
	n := startTrioWith(t, 1, TopicSpec{Partitions: 2}).leader
	n.sendAcked(0, "old", inAMinute, scheduleID)
	n.sendTo(1, "new", inAMinute, scheduleID)
	p := n.at(1)
	takeOffline(p)
	if b, err := bounds.Read([]byte(p.Replica().Position().Bounds)); err != nil || !b.HasUnpropagated ||
		b.UnpropagatedFrom != 0 {
		t.Errorf("the bounds are %+v, %v", b, err)
	}
}

func TestScheduleIDIsTopicWide(t *testing.T) {
	n := startWide(t, 3)
	n.sendAcked(0, "first", inAMinute, scheduleID)
	n.sendAcked(2, "second", inAMinute, scheduleID)
	n.sendAcked(1, "third", inAMinute, scheduleID)
	n.sendAcked(1, "other", inAMinute, "chronos-schedule-id=other")
	if m := n.Metrics(); m.Pending != 2 {
		t.Fatalf("%d records are pending, want the last one of each ID", m.Pending)
	}
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantAll("other", "third")
	n.sendAcked(2, "fourth", inAMinute, scheduleID)
	if r := n.sendAcked(0, "", cancel); len(r.Warnings) != 0 {
		t.Errorf("a successful cancellation has warnings: %q", r.Warnings)
	}
	const idle = `no pending record with ID "reminder-7"`
	if r := n.sendAcked(0, "", cancel); len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], idle) {
		t.Errorf("a cancel of nothing: %q", r.Warnings)
	}
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantAll("other", "third")
}

// TestPropagationSurvivesPowerCut cuts the power after each step of a replacement across
// partitions. An acknowledged operation must take effect. Otherwise either record may be delivered,
// but never both.
func TestPropagationSurvivesPowerCut(t *testing.T) {
	for _, order := range []struct {
		what, header string
		either       [][]string // allowed results if the operation was not acknowledged
		want         []string   // required result if it was acknowledged
	}{
		{"replace", scheduleID, [][]string{{"new"}, {"old"}}, []string{"new"}},
		{"cancel", cancel, [][]string{{}, {"old"}}, []string{}},
	} {
		for steps := range 12 {
			t.Run(fmt.Sprintf("%s after %d steps", order.what, steps), func(t *testing.T) {
				n := startWide(t, 2)
				n.sendAcked(0, "old", inAMinute, scheduleID)
				headers := []string{order.header}
				if order.header == scheduleID {
					headers = append(headers, inAMinute)
				}
				ack := n.sendTo(1, "new", headers...)
				for i := range steps {
					n.step(i)
				}
				acknowledged := ack.IsDone()
				n.powerCut()
				n.idle()
				n.clock.Advance(time.Minute)
				n.idle()
				got := n.all()
				fits := slices.Equal(got, order.want)
				for _, may := range order.either {
					fits = fits || !acknowledged && slices.Equal(got, may)
				}
				if !fits {
					t.Errorf("acknowledged: %v, consumers see %q", acknowledged, got)
				}
			})
		}
	}
}

// step runs one group commit, and for odd i also one step of all schedules.
func (n *node) step(i int) {
	n.t.Helper()
	err := n.CommitOnce()
	if i%2 == 1 {
		_, err = n.DeliverOnce()
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

func TestMessageIDIsTopicWide(t *testing.T) {
	n := startWide(t, 3)
	n.sendAcked(0, "once", messageID)
	n.sendAcked(1, "again", messageID)
	n.sendAcked(2, "for later", messageID, inAMinute)
	n.restart()
	n.sendAcked(1, "after a restart", messageID)
	n.powerCut()
	n.sendAcked(2, "after a power cut", messageID)
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantAll("once")
	n.clock.Advance(7 * 24 * time.Hour)
	n.sendAcked(1, "a week later", messageID)
	n.wantAll("a week later", "once")
}

// TestDuplicateInOtherPartitionWaitsForOriginal checks that exactly one record remains after a
// crash that may lose the original.
func TestDuplicateInOtherPartitionWaitsForOriginal(t *testing.T) {
	n := startWide(t, 2)
	n.sendTo(0, "lost", messageID)
	ctx, stop := context.WithCancel(context.Background())
	stop()
	_, err := n.at(1).Append(ctx, n.record("again", messageID), partition.AppendOptions{})
	if err != nil && !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	n.powerCut()
	n.sendAcked(1, "sent again", messageID)
	if got := n.all(); len(got) != 1 {
		t.Errorf("consumers see %q, want one of them", got)
	}
}

// TestScheduleAndMessageIDsAreSeparate uses the same string as both kinds of ID.
func TestScheduleAndMessageIDsAreSeparate(t *testing.T) {
	n := startWide(t, 2)
	n.sendAcked(0, "scheduled", inAMinute, "chronos-schedule-id=x")
	n.sendAcked(1, "sent", "chronos-message-id=x")
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantAll("scheduled", "sent")
}

// TestRandomIDHistories compares a topic of three partitions with a model. The random histories
// schedule and cancel a few IDs in any partition, between commits, schedule steps, checkpoints and
// power cuts.
func TestRandomIDHistories(t *testing.T) {
	for seed := range uint64(seeds.Count(60)) {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			h := &idHistory{
				node: startWide(t, 3), rnd: rand.New(rand.NewPCG(seed, 11)), states: map[string]*idState{},
			}
			for range 120 {
				h.step()
			}
			h.settle()
			h.check()
		})
	}
}

// idState models which record may be pending under one ID.
type idState struct {
	acked string // value of the last acknowledged operation; empty if none, or a cancellation
	seq   int    // sequence number of that operation
	// unacked maps the value of each unacknowledged operation to its sequence number. Each may have
	// taken effect. An empty value is a cancellation.
	unacked map[string]int
}

type idHistory struct {
	*node
	rnd      *rand.Rand
	states   map[string]*idState
	inFlight []inFlightOp
	count    int
}

type inFlightOp struct {
	name, value string // An empty value is a cancellation.
	seq         int
	ack         *progress.Ack
}

func (h *idHistory) step() {
	switch h.rnd.IntN(12) {
	case 0, 1, 2, 3, 4:
		name := string(rune('a' + h.rnd.IntN(4)))
		h.count++
		value := fmt.Sprintf("%s-%d", name, h.count)
		headers := []string{"chronos-schedule-id=" + name, "chronos-schedule-delay=1h"}
		if h.rnd.IntN(4) == 0 {
			value, headers = "", []string{"chronos-schedule-cancel=" + name}
		}
		ack := h.sendTo(int32(h.rnd.IntN(3)), value, headers...)
		h.inFlight = append(h.inFlight, inFlightOp{name, value, h.count, ack})
	case 5, 6:
		if err := h.CommitOnce(); err != nil {
			h.t.Fatal(err)
		}
	case 7, 8:
		if _, err := h.DeliverOnce(); err != nil {
			h.t.Fatal(err)
		}
	case 9:
		h.settle()
	case 10:
		h.collectAcks()
		h.powerCut()
		h.abandonInFlight()
	case 11:
		if err := h.CheckpointAll(); err != nil {
			h.t.Fatal(err)
		}
	}
	h.collectAcks()
}

// collectAcks applies the completed operations to the model.
func (h *idHistory) collectAcks() {
	waits := h.inFlight[:0]
	for _, f := range h.inFlight {
		if !f.ack.IsDone() {
			waits = append(waits, f)
			continue
		}
		if one := h.idState(f.name); f.seq > one.seq {
			one.acked, one.seq = f.value, f.seq
		}
	}
	h.inFlight = waits
}

// abandonInFlight records the operations that a power cut has left unacknowledged.
func (h *idHistory) abandonInFlight() {
	for _, f := range h.inFlight {
		h.idState(f.name).unacked[f.value] = f.seq
	}
	h.inFlight = nil
}

func (h *idHistory) idState(name string) *idState {
	one := h.states[name]
	if one == nil {
		one = &idState{unacked: map[string]int{}}
		h.states[name] = one
	}
	return one
}

func (h *idHistory) settle() {
	h.idle()
	h.collectAcks()
	if len(h.inFlight) > 0 {
		h.t.Fatalf("%d operations are not acknowledged", len(h.inFlight))
	}
}

// check delivers all pending records and compares them with the model.
func (h *idHistory) check() {
	h.clock.Advance(time.Hour)
	h.idle()
	seen := map[string][]string{}
	for _, v := range h.all() {
		name, _, _ := strings.Cut(v, "-")
		seen[name] = append(seen[name], v)
	}
	for name, one := range h.states {
		got := append(seen[name], "")[0]
		if len(seen[name]) > 1 || got != one.acked && one.unacked[got] <= one.seq {
			h.t.Errorf("%s: %q was delivered, want %q, or one of %v after %d", name, seen[name], one.acked,
				one.unacked, one.seq)
		}
	}
}

func TestTxnStagedBatchReturnsWarnings(t *testing.T) {
	n := startNode(t)
	ack := n.inTxn(n.txnWithHeaders(5, 0, headers("chronos-deliver-after", "1h", batch.HeaderScheduleDelay, "1s")))
	n.idle()
	if r, err := ack.Result(); err != nil || len(r.Warnings) != 1 {
		t.Errorf("warnings %q, error %v", r.Warnings, err)
	}
}
