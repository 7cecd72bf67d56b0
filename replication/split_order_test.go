package replication

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// shaped builds a batch with one record for each letter, and returns the values that consumers get
// at once. p is plain, m has a message ID, d repeats that of the first record, n is due now, i is due
// now with a schedule ID, and l is due later.
func (n *node) shaped(id batch.ProducerID, shape string) (_ batch.Batch, values []string) {
	n.t.Helper()
	now := clock.ToMs(n.clock.Now())
	o := batch.BuilderOptions{BaseTimestamp: now, ProducerID: id}
	if id < 0 {
		o = o.NoProducer()
	}
	builder := batch.NewBuilder(o)
	for i, letter := range shape {
		value := fmt.Sprintf("%c%d", letter, i)
		if letter != 'l' && letter != 'd' {
			values = append(values, value)
		}
		if err := builder.Append(batch.RecordFields{TimestampMs: now, Value: []byte(value), Headers: map[rune][]batch.Header{
			'm': headers(batch.HeaderMessageID, value), 'd': headers(batch.HeaderMessageID, "m0"),
			'n': headers(batch.HeaderScheduleDelay, "0"), 'l': headers(batch.HeaderScheduleDelay, "1h"),
			'i': headers(batch.HeaderScheduleID, value, batch.HeaderScheduleDelay, "0"),
		}[letter]}); err != nil {
			n.t.Fatal(err)
		}
	}
	b, err := builder.Build(nil)
	if err != nil {
		n.t.Fatal(err)
	}
	return b, values
}

// stepping is a context that calls step whenever an append is about to wait.
type stepping struct {
	context.Context
	step func()
}

func (s stepping) Done() <-chan struct{} { s.step(); return s.Context.Done() }

// appendStepping runs the node during one append. After each round, goOn may interrupt the append.
func (n *node) appendStepping(
	b batch.Batch, o partition.AppendOptions, goOn func() bool,
) (*progress.Ack, error) {
	ctx, cancel := context.WithTimeout(n.t.Context(), testenv.Patience)
	defer cancel()
	return n.part().Append(stepping{ctx, func() {
		if ctx.Err() != nil {
			return
		}
		n.idle()
		if !goOn() {
			cancel()
		}
	}}, slices.Clone(b), o)
}

func always() bool { return true }

func TestScheduleIDDoesNotReorderABatch(t *testing.T) {
	shapes := []string{"pi", "pip", "ipi", "pipi", "pnipni", "mimdim", "plilp"}
	rng := rand.New(rand.NewPCG(1, 2))
	for range 10 {
		shape := "m"
		for range 12 {
			shape += string("pmdniil"[rng.IntN(7)])
		}
		shapes = append(shapes, shape)
	}
	for _, shape := range shapes {
		for _, id := range []batch.ProducerID{5, -1} {
			t.Run(fmt.Sprint(shape, id), func(t *testing.T) {
				n := startNode(t)
				b, want := n.shaped(id, shape)
				var o partition.AppendOptions
				if id < 0 {
					o.Receipts = make([]partition.Receipt, len(shape))
				}
				ack, err := n.appendStepping(b, o, always)
				if err != nil {
					t.Fatal(err)
				}
				for step := 0; !ack.IsDone(); step++ { // The ack comes with the last record, and not before.
					if err := n.CommitOnce(); err != nil || step == 10 {
						t.Fatal("the batch is not acknowledged", err)
					}
					if !ack.IsDone() {
						_, _ = n.DeliverOnce()
					}
				}
				n.wantValues(want...)
				for i, r := range o.Receipts {
					isPlain := strings.Contains("pmn", shape[i:i+1])
					if (r.Kind == staging.FatePlain) != isPlain || isPlain && want[r.Offset] != fmt.Sprintf("%c%d", shape[i], i) {
						t.Errorf("record %d has the receipt %+v", i, r)
					}
				}
				n.powerCut()
				if id >= 0 {
					n.appendAcked(b)
				}
				n.wantValues(want...)
			})
		}
	}
}

// TestRetryAppendsOnlyTheMissingPieces interrupts an append after each of its pieces.
func TestRetryAppendsOnlyTheMissingPieces(t *testing.T) {
	for _, crash := range []string{"none", "power cut", "checkpoint", "new leader"} {
		for _, visible := range []int{2, 4} {
			t.Run(fmt.Sprint(crash, visible), func(t *testing.T) {
				var c *trio
				n := startNode(t)
				if crash == "new leader" {
					c = startTrio(t)
					n = c.leader
				}
				b, want := n.shaped(5, "pipipip")
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				_, err := n.part().Append(stepping{ctx, func() {
					if n.part().LogEnd() >= batch.Offset(visible-1) {
						cancel() // Nothing wakes the append, because the node does not run.
					} else {
						n.idle()
					}
				}}, slices.Clone(b), partition.AppendOptions{})
				n.idle()
				if err == nil || len(n.values()) != 3+visible/2 {
					t.Fatalf("the append has stored %q, with the error %v", n.values(), err)
				}
				switch crash {
				case "new leader":
					n = c.followers()[0]
					c.catchUp()
					c.transferTo(n)
					n.idle()
				case "checkpoint":
					if err := n.CheckpointAll(); err != nil {
						t.Fatal(err)
					}
					fallthrough
				case "power cut":
					n.powerCut()
				}
				n.appendAcked(b)
				if c == nil {
					n.powerCut()
				}
				n.appendAcked(b)
				n.appendAcked(n.batch(5, 7, rec{value: "p7"}))
				got := n.values()
				plain := slices.DeleteFunc(slices.Clone(got), func(v string) bool { return v[0] != 'p' })
				if len(got) != len(want)+1 || !slices.Equal(plain, []string{"p0", "p2", "p4", "p6", "p7"}) {
					t.Errorf("the log has %q", got)
				}
			})
		}
	}
}

func TestPauseBetweenThePiecesHoldsNoPlainRecord(t *testing.T) {
	for _, id := range []batch.ProducerID{5, -1} {
		n := startNode(t)
		b, _ := n.shaped(id, "pipipip")
		isPaused := false
		_, err := n.appendStepping(b, partition.AppendOptions{}, func() bool {
			if !isPaused && len(n.values()) == 2 {
				isPaused = true
				if err := n.part().Pause(t.Context(), true); err != nil {
					t.Fatal(err)
				}
				n.idle()
			}
			return true
		})
		n.idle()
		if err != nil {
			t.Fatal(err)
		}
		n.wantValues("p0", "i1", "p2", "p4", "p6")
	}
}

func TestDeliveriesPassABarrierThatDoesNotMove(t *testing.T) {
	n := startNode(t)
	b, _ := n.shaped(5, "pi")
	hasWaited := false
	_, err := n.appendStepping(b, partition.AppendOptions{}, func() bool {
		if !hasWaited && n.Metrics().Pending == 1 {
			hasWaited = true
			n.wantValues()
			n.advance(2 * time.Second)
			n.wantValues("i1")
		}
		return true
	})
	n.idle()
	if err != nil {
		t.Fatal(err)
	}
	n.wantValues("i1", "p0")
}
