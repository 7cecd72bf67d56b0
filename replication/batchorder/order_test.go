package batchorder

import (
	"encoding/binary"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/producers"
)

var errRetriable, errInvalid = errors.New("retriable"), errors.New("invalid")

func newOrder() *Order {
	return New(func(err error) bool { return !errors.Is(err, errInvalid) }, func() time.Duration { return 0 })
}

// header returns the header of a batch with one record.
func header(producer, epoch, sequence int) batch.Batch {
	b := make(batch.Batch, batch.HeaderBytes)
	binary.BigEndian.PutUint64(b[43:], uint64(producer))
	binary.BigEndian.PutUint16(b[51:], uint16(epoch))
	binary.BigEndian.PutUint32(b[53:], uint32(sequence&math.MaxInt32))
	return b
}

// Each step has a batch's sequence and its fate in a partition that does not know the producer. The batch is
// refused for a cause of its own (!), refused for its predecessor (-), or accepted (+). An e raises the epoch.
func TestSequencesAfterARefusal(t *testing.T) {
	for name, steps := range map[string]string{
		"the broker becomes leader":     "0! 1- 2- 0+",
		"the retry is refused too":      "0! 1- 0! 1- 0+",
		"a new batch follows the retry": "0! 1- 2- 0! 3- 0+",
		"the successor is invalid":      "0! 1! 2- 0+",
		"the client gives up":           "0! 1- 2- 1+",
		"the client raises its epoch":   "0! 1- e 2+",
		"the producer has expired":      "0+ 1+ 7+",
	} {
		for _, base := range []int{0, math.MaxInt32} {
			o, epoch := newOrder(), 0
			for i, step := range strings.Fields(steps) {
				if step == "e" {
					epoch++
					continue
				}
				turn, err := o.Begin(Other, 1, header(1, epoch, base+int(step[0]-'0'))), errRetriable
				if step[1] != '!' {
					err = turn.CheckSequence(false, nil)
				}
				turn.End(err == nil)
				if (err == nil) != (step[1] == '+') {
					t.Errorf("%s from %d: step %d (%s) has the result %v", name, base, i, step, err)
				}
			}
			if len(o.mu.streams) > 0 || o.mu.marks != 0 || o.MustClose() {
				t.Errorf("%s: the order keeps %v with %d marks", name, o.mu.streams, o.mu.marks)
			}
		}
	}
}

func TestOnlyTheFaultyCaseIsRefused(t *testing.T) {
	o, outOfOrder := newOrder(), producers.ErrOutOfOrderSequence
	o.Begin(Other, 1, header(1, 0, 0)).End(false)
	o.Begin(Other, 3, header(1, 0, 0))
	o.Begin(Java, 1, header(5, 0, 1)).End(false)
	successor := o.Begin(Other, 1, header(1, 0, 1))
	for name, c := range map[string]struct{ got, want error }{
		"the predecessor is missing":   {successor.CheckSequence(true, outOfOrder), ErrOvertakes},
		"another leader has stored it": {successor.CheckSequence(true, nil), nil},
		"the producer is fenced":       {successor.CheckSequence(true, errInvalid), errInvalid},
		"another partition":            {o.Begin(Other, 2, header(1, 0, 1)).CheckSequence(false, nil), nil},
		"another producer":             {o.Begin(Other, 1, header(2, 0, 1)).CheckSequence(false, nil), nil},
		"a gap without a refusal":      {o.Begin(Other, 3, header(1, 0, 5)).CheckSequence(true, outOfOrder), outOfOrder},
		"Java's second batch":          {o.Begin(Java, 1, header(3, 0, 1)).CheckSequence(false, nil), ErrOvertakes},
		"Java's first batch":           {o.Begin(Java, 1, header(4, 0, 0)).CheckSequence(false, nil), nil},
		"Java's oldest batch":          {o.Begin(Java, 1, header(5, 0, 1)).CheckSequence(false, nil), nil},
		"a truncated header":           {o.Begin(Java, 1, make([]byte, 9)).CheckSequence(false, nil), nil},
	} {
		if !errors.Is(c.got, c.want) {
			t.Errorf("%s: got %v, want %v", name, c.got, c.want)
		}
	}
}

// Each step has a batch's timestamp, which also stands for its contents, and its fate. The batch is refused for a
// retriable (!) or permanent (x) cause, refused for a predecessor (-), also ends the connection (.), is accepted (+),
// or is accepted without schedule IDs (p). A w waits for markAgeMax, and an r for resendWait. The batch's IDs
// follow a colon, and are unknown without one.
func TestWithoutAProducerID(t *testing.T) {
	for name, steps := range map[string]string{
		"a successor is in flight":    "1! 2- 3- 1.",
		"the cause lasts":             "1! 2- 1! 2- 1! 2- 1.",
		"the only batch returns":      "1! 1! 1+ 2+",
		"the only batch is plain":     "1! 1p 2+",
		"a plain batch lies between":  "1! 2p 3- 1.",
		"the client gives up":         "1! 2- 2.",
		"timestamps fall":             "2! 1.",
		"the refusal is permanent":    "1x 2+",
		"the leadership returns late": "1! 2! w 3+ 4+",
		"the IDs differ":              "1!:a 2+:b 3+:c 1+:a",
		"an ID is shared":             "1!:ab 2-:bc 3+:d 4-:c 1.:ab",
		"the refused batch has no ID": "1!: 2!: 3+:a",
		"it was not read":             "1! 2-:a 1.:b",
		"the client has no retries":   "1!:a 2+:b r 3+:c 4.:a",
		"the retries go on":           "1!:a 2-:a r 1!:a 2-:a 1.:a",
	} {
		o, now := newOrder(), time.Duration(0)
		o.now = func() time.Duration { return now }
		for i, step := range strings.Fields(steps) {
			if wait := map[string]time.Duration{"w": markAgeMax, "r": resendWait}[step]; wait > 0 {
				now += wait
				continue
			}
			b, fate := header(-1, -1, -1), step[1]
			b[20], b[34] = step[0], step[0] // the last bytes of the CRC and of the first timestamp
			turn, err := o.Begin(Librdkafka, 1, b), map[byte]error{'!': errRetriable, 'x': errInvalid}[fate]
			if _, ids, isKnown := strings.Cut(step, ":"); isKnown {
				var hashes []uint64
				for _, id := range ids {
					hashes = append(hashes, uint64(id))
				}
				turn.SetIDs(hashes)
			}
			if err == nil {
				err = turn.CheckUnsequenced(fate != 'p')
			}
			turn.Failed(err)
			turn.End(err == nil)
			if (err == nil) != (fate == '+' || fate == 'p') || o.MustClose() != (fate == '.') {
				t.Errorf("%s: step %d (%s) has the result %v, and MustClose is %v", name, i, step, err, o.MustClose())
			}
		}
		if !o.MustClose() && len(o.mu.streams)+len(o.mu.refused.hashes) > 0 {
			t.Errorf("%s: the order keeps %v", name, o.mu.streams)
		}
	}
	if turn := newOrder().Begin(Java, 1, header(-1, -1, -1)); turn != (Turn{}) {
		t.Error("Java has a turn, although a new connection would not restore its order")
	}
}

func TestStreamsAreBounded(t *testing.T) {
	for _, isStored := range []bool{true, false} {
		o := newOrder()
		var turns []Turn
		for partition := range uint64(2 * marksMax) {
			turns = append(turns, o.Begin(Other, partition, header(1, 0, 0)))
		}
		for _, turn := range turns {
			turn.End(isStored)
		}
		if o.mu.streams != nil || o.MustClose() == isStored {
			t.Errorf("stored %v: %d streams remain, and MustClose is %v", isStored, len(o.mu.streams), o.MustClose())
		}
		sequenced := o.Begin(Other, 0, header(1, 0, 1)).CheckSequence(false, nil)
		unsequenced := o.Begin(Librdkafka, 0, header(-1, -1, -1)).CheckUnsequenced(true)
		if (sequenced == nil) != isStored || (unsequenced == nil) != isStored {
			t.Errorf("stored %v: the successors get %v and %v", isStored, sequenced, unsequenced)
		}
	}
}

func TestRefusedIDsAreBounded(t *testing.T) {
	var r refusedIDs
	r.add(&batchIDs{make([]uint64, refusedIDsMax+1), true})
	if r.hashes != nil || !r.mayShare(&batchIDs{[]uint64{1}, true}) {
		t.Errorf("above the bound, %d IDs are kept, or another ID passes", len(r.hashes))
	}
}
