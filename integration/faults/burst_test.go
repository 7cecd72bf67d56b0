package faults

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/history"
)

const (
	// The burst is due when this has passed, and burstEach for each record: time to send it on a busy machine.
	burstLead, burstEach = 2 * time.Second, 25 * time.Microsecond
	burstChunk           = 30_000
	peakBytesMax         = 1 << 30
)

// killInBurst kills the leader of a partition as soon as the first of many records that are due together show.
func killInBurst(w *world) {
	const topic = "burst"
	w.create(topic)
	due, cl := time.Now().Add(burstLead+time.Duration(*timers)*burstEach), w.client()
	var writes []history.Write
	var records []*kgo.Record
	for n := range *timers {
		// Three of eight come to the partition that is watched, so that it takes its time.
		write := history.Write{Key: history.Key{Number: n}, Partition: max(0, int32(n%8)-2), DueMs: due.UnixMilli()}
		writes, records = append(writes, write), append(records, recordOf(topic, write.Partition, write.Key, write.DueMs))
		if len(records) == burstChunk || n == *timers-1 {
			w.produceAll(cl, records)
			records = nil
		}
	}
	node := w.Leader(topic, 0)
	w.say("%d records are due in %s", *timers, time.Until(due).Round(time.Millisecond))
	time.Sleep(time.Until(due))
	var shown int64
	for shown == 0 && time.Since(due) < *patience {
		shown = endsOf(w.Broker(node).Addr(), topic, reign{0, -1})[0]
	}
	w.judgePeak(node)
	w.say("broker %d is killed, with %d of %d delivered in partition 0", node, shown, *timers*3/8)
	w.Broker(node).Kill()
	w.goesOn()
	w.Broker(node).Up()
	w.calm()
	_, reads := w.awaitWritten(topic, writes)
	w.check(lettered("D", history.Duplicate(reads)), lettered("P", history.Phantom(writes, reads)),
		lettered("S", history.Early(reads)), lettered("O", history.OutOfOrder(reads)))
	w.Logf("the burst, %s", lateness(reads))
	for _, node := range nodes {
		w.judgePeak(node)
	}
}

func (w *world) judgePeak(node int32) {
	peak, err := harness.Peak(w.Broker(node).Process().Pid())
	if err != nil {
		w.Logf("the memory of broker %d is not known: %v", node, err)
		return
	}
	w.Logf("broker %d has taken %d MiB at most", node, peak>>20)
	if peak > peakBytesMax {
		w.Errorf("V: that is more than %d MiB", peakBytesMax>>20)
	}
}
