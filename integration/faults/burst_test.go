package faults

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

const (
	// The burst is due after burstLead plus burstEach per record, which is enough to produce it on a
	// busy machine.
	burstLead, burstEach = 2 * time.Second, 25 * time.Microsecond
	burstChunk           = 30_000
	peakBytesMax         = 1 << 30
)

// killInBurst schedules many records for the same instant, and kills a partition's leader as soon
// as the first are delivered.
func killInBurst(w *world) {
	const topic = "burst"
	w.Create(topic)
	due, cl := time.Now().Add(burstLead+time.Duration(*timers)*burstEach), w.Client()
	var writes []history.Write
	var records []*kgo.Record
	for n := range *timers {
		// Partition 0 gets three of every eight records, so that its deliveries last long enough to
		// interrupt.
		write := history.Write{Number: n, Partition: max(0, int32(n%8)-2), DueMs: due.UnixMilli()}
		writes = append(writes, write)
		records = append(records, workload.RecordOf(topic, write.Partition, write.Key, write.DueMs))
		if len(records) == burstChunk || n == *timers-1 {
			w.ProduceAll(cl, records)
			records = nil
		}
	}
	node := w.Leader(topic, 0)
	w.LogStep("%d records are due in %s", *timers, time.Until(due).Round(time.Millisecond))
	time.Sleep(time.Until(due))
	var shown int64
	for shown == 0 && time.Since(due) < *timeout {
		shown, _ = workload.HighWatermark(w.Broker(node).Addr(), topic)
	}
	w.checkPeakMemory(node)
	w.LogStep("broker %d is killed, with %d of %d delivered in partition 0", node, shown, *timers*3/8)
	w.Broker(node).Kill()
	w.AwaitProgress()
	w.Broker(node).Up()
	w.AwaitHealthy()
	_, reads := w.AwaitWritten(topic, writes)
	w.Check(workload.OracleError("D", history.Duplicate(reads)), workload.OracleError("P", history.Phantom(writes, reads)),
		workload.OracleError("S", history.Early(reads)), workload.OracleError("O", history.OutOfOrder(reads)))
	w.Logf("the burst, %s", workload.Lateness(reads))
	for _, node := range nodes {
		w.checkPeakMemory(node)
	}
}

func (w *world) checkPeakMemory(node int32) {
	peak, err := harness.Peak(w.Broker(node).Process().Pid())
	if err != nil {
		w.Logf("the memory of broker %d is not known: %v", node, err)
		return
	}
	w.Logf("the peak memory of broker %d is %d MiB", node, peak>>20)
	if peak > peakBytesMax {
		w.Errorf("V: the peak memory exceeds %d MiB", peakBytesMax>>20)
	}
}
