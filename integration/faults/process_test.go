package faults

import (
	"fmt"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// Rows in which a broker's process ends or stands still.

func killAny(w *world) {
	for range *rounds {
		time.Sleep(upTo(w, 2*commitEvery))
		w.outlive(w.Leader(events, upTo[int32](w, partitions)))
	}
}

// killAll brings back two first, which have to have all that the third had acknowledged.
func killAll(w *world) {
	last := w.Leader(events, 0)
	for _, s := range w.Brokers {
		w.must(syscall.Kill(s.Process().Pid(), syscall.SIGKILL))
	}
	for _, s := range w.Brokers {
		s.AwaitExit(*patience)
	}
	w.say("all are killed, and all but broker %d start", last)
	for _, node := range othersThan(last) {
		w.Broker(node).Begin()
	}
	for _, node := range othersThan(last) {
		w.Broker(node).AwaitUp()
	}
	w.goesOn()
	w.Broker(last).Up()
}

// freezeLeader lets a leader wake up with a record in its socket, when another has long taken its place.
func freezeLeader(w *world) {
	node := w.Leader(events, 0)
	conn := w.dial(node)
	w.say("broker %d is frozen", node)
	w.Broker(node).Pause()
	until := time.Now().Add(*hold)
	w.goesOn()
	time.Sleep(time.Until(until))
	answer := w.sendStray(conn)
	w.Broker(node).Resume()
	// If it leads again by then it may take the record, and the oracles hold it to its answer.
	w.say("it goes on, and answers: %v", answer())
}

func restartInTurn(w *world) {
	for round := range *rounds {
		node := nodes[round%len(nodes)]
		w.say("broker %d is stopped", node)
		w.Broker(node).Stop()
		w.Broker(node).Up()
		w.calm()
	}
	w.await(func() error {
		leads := map[int32]int{}
		for partition := range int32(partitions) {
			leads[w.Leader(events, partition)]++
		}
		if len(leads) < len(nodes) {
			return fmt.Errorf("not all brokers lead again; partitions by leader: %v", leads)
		}
		return nil
	})
}

// wipeDisk kills another broker afterwards, so that the new copy is needed.
func wipeDisk(w *world) {
	node := w.Controller()
	w.say("broker %d loses its disk", node)
	w.Broker(node).Kill()
	w.Broker(node).Wipe()
	w.Broker(node).Up()
	w.calm()
	w.outlive(othersThan(node)[0])
}

func (w *world) dial(node int32) *harness.Conn {
	w.Helper()
	conn, err := harness.DialWithin(w.Broker(node).Addr(), *patience)
	w.must(err)
	w.Cleanup(func() { _ = conn.Close() })
	_, err = conn.Do(kmsg.NewPtrApiVersionsRequest()) // so it is accepted
	w.must(err)
	return conn
}

func (w *world) produceRequest(topic string, b harness.Batch) *kmsg.ProduceRequest {
	w.Helper()
	raw, err := b.Encode()
	w.must(err)
	return harness.ProduceRequest(topic, raw, silenceMax)
}

// sendStray sends a record to partition 0 of events, whoever leads that. The function waits for the answer.
func (w *world) sendStray(conn *harness.Conn) func() error {
	key := w.book.open(stray, 0, 0)
	w.must(conn.Send(w.produceRequest(events, harness.PlainBatch(dueIn(0), harness.Record(valueOf(key, 0))))))
	return func() error {
		resp, err := conn.Receive()
		w.must(err)
		p := resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		if p.ErrorCode == 0 {
			w.book.change(key, func(e *entry) { e.isAcked, e.offset = true, p.BaseOffset })
		}
		return kerr.ErrorForCode(p.ErrorCode)
	}
}
