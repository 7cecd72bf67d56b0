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

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// startWide is startNode with a topic of several partitions.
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

// sentTo is sendTo, and wants it acknowledged.
func (n *node) sentTo(index int32, value string, headers ...string) progress.AppendResult {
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
	inAMinute = "chronos-schedule-delay=1m"
	named     = "chronos-schedule-id=reminder-7"
	cancel    = "chronos-schedule-cancel=reminder-7"
	known     = "chronos-message-id=m-1"
)

// TestANameIsHeardAfterItsPartitionWasOffline: a clean stop writes its snapshot, by which a start looks for what is
// untold.
func TestANameIsHeardAfterItsPartitionWasOffline(t *testing.T) {
	n := startWide(t, 2)
	n.sentTo(0, "old", inAMinute, named)
	n.sendTo(1, "new", inAMinute, named)
	takeOffline(n.at(1))
	n.restart()
	n.idle()
	n.pass(time.Minute)
	n.wantAll("new")
}

// TestTheBoundsOfAnOfflinePartitionSayWhatIsUntold: the only voter goes on leading, and may still mark its batch.
func TestTheBoundsOfAnOfflinePartitionSayWhatIsUntold(t *testing.T) {
	n := startTrioWith(t, 1, TopicSpec{Partitions: 2}).leader
	n.sentTo(0, "old", inAMinute, named)
	n.sendTo(1, "new", inAMinute, named)
	p := n.at(1)
	takeOffline(p)
	if b, err := bounds.Read([]byte(p.Replica().Position().Bounds)); err != nil || !b.Untold || b.UntoldFrom != 0 {
		t.Errorf("they are %+v, %v", b, err)
	}
}

func TestANameHoldsInItsTopic(t *testing.T) {
	n := startWide(t, 3)
	n.sentTo(0, "first", inAMinute, named)
	n.sentTo(2, "second", inAMinute, named)
	n.sentTo(1, "third", inAMinute, named)
	n.sentTo(1, "other", inAMinute, "chronos-schedule-id=other")
	if m := n.Metrics(); m.Pending != 2 {
		t.Fatalf("%d records wait, want the last of each name", m.Pending)
	}
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantAll("other", "third")
	n.sentTo(2, "fourth", inAMinute, named)
	if r := n.sentTo(0, "", cancel); len(r.Notes) != 0 {
		t.Errorf("a cancel that did its work is told to have done nothing: %q", r.Notes)
	}
	const idle = `nothing waits under "reminder-7"`
	if r := n.sentTo(0, "", cancel); len(r.Notes) != 1 || !strings.Contains(r.Notes[0], idle) {
		t.Errorf("a cancel of nothing: %q", r.Notes)
	}
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantAll("other", "third")
}

// TestANameIsHeardAfterAPowerCut cuts the power behind each step of a replacement in another
// partition. What was acknowledged has taken the place of the older record, else either may come, but
// never both.
func TestANameIsHeardAfterAPowerCut(t *testing.T) {
	for _, order := range []struct {
		what, header string
		either       [][]string // what may be seen in the end, if the order was not acknowledged
		want         []string   // and if it was
	}{
		{"replace", named, [][]string{{"new"}, {"old"}}, []string{"new"}},
		{"cancel", cancel, [][]string{{}, {"old"}}, []string{}},
	} {
		for steps := range 12 {
			t.Run(fmt.Sprintf("%s after %d steps", order.what, steps), func(t *testing.T) {
				n := startWide(t, 2)
				n.sentTo(0, "old", inAMinute, named)
				headers := []string{order.header}
				if order.header == named {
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

// step makes one commit or one turn of all schedules.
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

func TestAMessageIDHoldsInItsTopic(t *testing.T) {
	n := startWide(t, 3)
	n.sentTo(0, "once", known)
	n.sentTo(1, "again", known)
	n.sentTo(2, "for later", known, inAMinute)
	n.restart()
	n.sentTo(1, "after a restart", known)
	n.powerCut()
	n.sentTo(2, "after a power cut", known)
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantAll("once")
	n.clock.Advance(7 * 24 * time.Hour)
	n.sentTo(1, "a week later", known)
	n.wantAll("a week later", "once")
}

// TestADuplicateAbroadWaitsForItsOriginal: a crash may take the original, and then the record that
// came again is the only one.
func TestADuplicateAbroadWaitsForItsOriginal(t *testing.T) {
	n := startWide(t, 2)
	n.sendTo(0, "lost", known)
	ctx, stop := context.WithCancel(context.Background())
	stop()
	_, err := n.at(1).Append(ctx, n.record("again", known), partition.AppendOptions{})
	if err != nil && !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	n.powerCut()
	n.sentTo(1, "sent again", known)
	if got := n.all(); len(got) != 1 {
		t.Errorf("consumers see %q, want one of them", got)
	}
}

// TestNamesOfOneKindAreNotThoseOfAnother: the id of a schedule and of a message may be the same text.
func TestNamesOfOneKindAreNotThoseOfAnother(t *testing.T) {
	n := startWide(t, 2)
	n.sentTo(0, "scheduled", inAMinute, "chronos-schedule-id=x")
	n.sentTo(1, "sent", "chronos-message-id=x")
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantAll("scheduled", "sent")
}

// TestRandomNames holds random histories of a topic with three partitions to a list of names: puts
// and cancels of few names in any partition, commits, deliveries, restarts, power cuts and lost
// indexes.
func TestRandomNames(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			h := &nameHistory{
				node: startWide(t, 3), rnd: rand.New(rand.NewPCG(seed, 11)), holders: map[string]*holder{},
			}
			for range 120 {
				h.step()
			}
			h.settle()
			h.check()
		})
	}
}

// holder is what may wait under a name.
type holder struct {
	sure string // of the last order that was acknowledged; empty: a cancel, or nothing
	turn int    // which of all orders that was
	// unsure are later orders that were not acknowledged: each may have taken the name, or have
	// cancelled it if empty.
	unsure map[string]int
}

type nameHistory struct {
	*node
	rnd     *rand.Rand
	holders map[string]*holder
	flying  []flyingName
	count   int
}

type flyingName struct {
	name, value string // no value: a cancel
	turn        int
	ack         *progress.Ack
}

func (h *nameHistory) step() {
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
		h.flying = append(h.flying, flyingName{name, value, h.count, ack})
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
		h.hear()
		h.powerCut()
		h.lose()
	case 11:
		if err := h.CheckpointAll(); err != nil {
			h.t.Fatal(err)
		}
	}
	h.hear()
}

// hear takes the answers that have come.
func (h *nameHistory) hear() {
	waits := h.flying[:0]
	for _, f := range h.flying {
		if !f.ack.IsDone() {
			waits = append(waits, f)
			continue
		}
		if one := h.holder(f.name); f.turn > one.turn {
			one.sure, one.turn = f.value, f.turn
		}
	}
	h.flying = waits
}

// lose takes the orders that a power cut has left without an answer.
func (h *nameHistory) lose() {
	for _, f := range h.flying {
		h.holder(f.name).unsure[f.value] = f.turn
	}
	h.flying = nil
}

func (h *nameHistory) holder(name string) *holder {
	one := h.holders[name]
	if one == nil {
		one = &holder{unsure: map[string]int{}}
		h.holders[name] = one
	}
	return one
}

func (h *nameHistory) settle() {
	h.idle()
	h.hear()
	if len(h.flying) > 0 {
		h.t.Fatalf("%d orders have no answer", len(h.flying))
	}
}

// check lets everything come.
func (h *nameHistory) check() {
	h.clock.Advance(time.Hour)
	h.idle()
	seen := map[string][]string{}
	for _, v := range h.all() {
		name, _, _ := strings.Cut(v, "-")
		seen[name] = append(seen[name], v)
	}
	for name, one := range h.holders {
		got := append(seen[name], "")[0]
		if len(seen[name]) > 1 || got != one.sure && one.unsure[got] <= one.turn {
			h.t.Errorf("%s: %q came, want %q, or one of %v after %d", name, seen[name], one.sure,
				one.unsure, one.turn)
		}
	}
}

func TestATxnStagedBatchHasItsNotes(t *testing.T) {
	n := startNode(t)
	ack := n.inTxn(n.headed(5, 0, headers("chronos-deliver-after", "1h", batch.HeaderScheduleDelay, "1s")))
	n.idle()
	if r, err := ack.Result(); err != nil || len(r.Notes) != 1 {
		t.Errorf("notes %q, error %v", r.Notes, err)
	}
}
