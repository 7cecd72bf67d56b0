package batchorder

import (
	"encoding/binary"
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/producers"
)

var errRetriable, errInvalid = errors.New("retriable"), errors.New("invalid")

func newOrder() *Order { return New(func(err error) bool { return !errors.Is(err, errInvalid) }) }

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
	successor, transactional := o.Begin(Other, 1, header(1, 0, 1)), header(5, 0, 1)
	transactional.SetAttributes(batch.AttrTransactional)
	for name, c := range map[string]struct{ got, want error }{
		"the predecessor is missing":   {successor.CheckSequence(true, outOfOrder), ErrOvertakes},
		"another leader has stored it": {successor.CheckSequence(true, nil), nil},
		"the producer is fenced":       {successor.CheckSequence(true, errInvalid), errInvalid},
		"another partition":            {o.Begin(Other, 2, header(1, 0, 1)).CheckSequence(false, nil), nil},
		"another producer":             {o.Begin(Other, 1, header(2, 0, 1)).CheckSequence(false, nil), nil},
		"a gap without a refusal":      {o.Begin(Other, 3, header(1, 0, 5)).CheckSequence(true, outOfOrder), outOfOrder},
		"Java's second batch":          {o.Begin(Java, 1, header(3, 0, 1)).CheckSequence(false, nil), outOfOrder},
		"Java's first batch":           {o.Begin(Java, 1, header(4, 0, 0)).CheckSequence(false, nil), nil},
		"Java's transaction":           {o.Begin(Java, 1, transactional).CheckSequence(false, nil), nil},
		"a truncated header":           {o.Begin(Java, 1, transactional[:9]).CheckSequence(false, nil), nil},
	} {
		if !errors.Is(c.got, c.want) {
			t.Errorf("%s: got %v, want %v", name, c.got, c.want)
		}
	}
}

func TestWithoutAProducerID(t *testing.T) {
	for name, c := range map[string]struct {
		client    Client
		err       error
		partition uint64
		closes    bool
	}{
		"a retriable refusal": {Librdkafka, errRetriable, 1, true},
		"a permanent refusal": {Librdkafka, errInvalid, 1, false},
		"no refusal":          {Librdkafka, nil, 1, false},
		"another partition":   {Librdkafka, errRetriable, 2, false},
		"another library":     {Java, errRetriable, 1, false},
	} {
		o, b := newOrder(), header(-1, -1, -1)
		first, plain := o.Begin(c.client, 1, b), o.Begin(c.client, 1, b)
		first.Failed(c.err)
		first.End(c.err == nil)
		plain.End(true)
		if o.MustClose() {
			t.Errorf("%s: the connection ends before a scheduling operation", name)
		}
		err := o.Begin(c.client, c.partition, b).CheckScheduling()
		if (err != nil) != c.closes || o.MustClose() != c.closes {
			t.Errorf("%s: the error is %v, and MustClose is %v", name, err, o.MustClose())
		}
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
		unsequenced := o.Begin(Librdkafka, 0, header(-1, -1, -1)).CheckScheduling()
		if (sequenced == nil) != isStored || (unsequenced == nil) != isStored {
			t.Errorf("stored %v: the successors get %v and %v", isStored, sequenced, unsequenced)
		}
	}
}
