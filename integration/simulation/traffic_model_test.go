package simulation

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/oracle"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// traffic is the workload of producers and a consumer. Its model is package oracle.
type traffic struct {
	*world
	oracle *oracle.Oracle

	producers [5]*producer              // nil for a producer that has disappeared
	ids       map[batch.ProducerID]bool // allocated producer IDs
	values    int
	next      [partitionCount]batch.Offset // the consumer's next offset
	responses []response                   // not yet reported to the oracle

	maxDelayMs int64 // the topic's configs, as they were last set; 0: the default
	schedules  bool
	latestMs   int64 // the latest time of day before the clock stepped back
}

// response is an acknowledgement that has not been reported to the oracle yet.
type response struct {
	s *sent
	a oracle.Response
}

var decompressor = kgo.DefaultDecompressor()

// inflate decompresses with an implementation that is independent of the server's.
func inflate(codec int8, p []byte) ([]byte, error) {
	return decompressor.Decompress(p, kgo.CompressionCodecType(codec))
}

func newTraffic(seed uint64, badDisk bool) *traffic {
	h := hazards{lostIndex: 10, powerCut: 3}
	if badDisk {
		h.brokenDisk, h.diskErrorsKill = 4, true
	}
	tr := &traffic{oracle: oracle.New(inflate), ids: make(map[batch.ProducerID]bool), schedules: true}
	tr.world = newWorld(seed, tr, h)
	tr.options.FsyncMode = oneOf(tr.rng, log.Batch, log.Batch, log.EveryEvent)
	return tr
}

// history runs one random history to its end.
func (tr *traffic) history(ops int) (totals, error) {
	return tr.totals, tr.run(func() {
		tr.begin()
		for range ops {
			tr.random()
		}
		tr.finish()
	})
}

// begin makes the topic.
func (tr *traffic) begin() {
	topic, err := tr.addTopic(replication.TopicSpec{
		Name: "t", Partitions: partitionCount, ReplicationFactor: -1,
		Configs: map[string]string{
			metadata.ConfigInternalSegmentBytes: "16384", metadata.ConfigRetentionBytes: "40000",
		},
	})
	tr.noError(err)
	tr.topic, tr.step = topic.ID, tr.nextStep()
	tr.started()
}

func (tr *traffic) nextStep() int64 { return tr.oracle.Step() }

func (tr *traffic) afterStep() {
	tr.mustServe()
	tr.observe()
	tr.reportResponses()
}

func (tr *traffic) ending(crash bool) {
	tr.observe()
	tr.forgetOutcomes(crash)
}

// started checks that all consumed or acknowledged records have survived and that the leader epoch
// has risen. It then reloads the configs.
func (tr *traffic) started() {
	tr.mustServe()
	for i := range int32(partitionCount) {
		p := tr.partition(i)
		tr.noError(tr.oracle.Opened(i, int32(p.LeaderEpoch()), tr.marks(p)))
		tr.next[i] = p.LogStart() // Read the entire log again.
	}
	tr.readAll()
	tr.reportResponses()
	tr.learnConfigs()
}

func (tr *traffic) idle() {
	if !tr.runUntilIdle() {
		return
	}
	tr.readAll()
	if !tr.diskFailed() { // else a delivery may wait for space
		tr.noError(tr.oracle.Idle(tr.wallMs()))
	}
}

func (tr *traffic) marks(p *partition.Partition) oracle.Watermarks {
	return oracle.Watermarks{
		Start: int64(p.LogStart()), HighWatermark: int64(p.HighWatermark()), End: int64(p.LogEnd()),
		NowMs: tr.wallMs(),
	}
}

// observe reports the offsets of the online partitions to the oracle, and collects
// acknowledgements.
func (tr *traffic) observe() {
	for i := range int32(partitionCount) {
		if p, err := tr.m.Partition(tr.topic, i); err == nil && !tr.isDeposed() {
			tr.noError(tr.oracle.Observe(i, tr.marks(p)))
		}
	}
	for _, p := range tr.alive() {
		for i := range p.boxes {
			p.boxes[i].collect(tr, int32(i))
		}
	}
}

// reportResponses reads the acknowledged records, and then reports the acknowledgements to the
// oracle.
func (tr *traffic) reportResponses() {
	if len(tr.responses) == 0 {
		return
	}
	tr.readAll()
	for _, a := range tr.responses {
		tr.noError(tr.oracle.Ack(a.s.b, a.a))
		tr.totals[acked]++
	}
	tr.responses = tr.responses[:0]
}

// readAll reads the partitions up to their high watermarks.
func (tr *traffic) readAll() {
	for i := range int32(partitionCount) {
		p := tr.partition(i)
		tr.next[i] = max(tr.next[i], p.LogStart())
		for tr.next[i] < p.HighWatermark() {
			tr.next[i] = tr.read(i, tr.next[i], 1<<16)
		}
	}
}

// read shows one fetch to the oracle.
func (tr *traffic) read(i int32, from batch.Offset, maxBytes int) batch.Offset {
	next, err := tr.oracle.Read(i, int64(from), tr.fetch(tr.partition(i), from, maxBytes))
	tr.noError(err)
	return batch.Offset(next)
}

// finish drains the workload and runs the oracle's final checks. Every acknowledged record must
// have been consumed, the missing records of a producer must be a suffix of those it sent, and a
// restart must repeat nothing.
func (tr *traffic) finish() {
	tr.stopFaults()
	tr.refill()
	tr.setConfig("chronos.schedule.max.delay.ms", "")
	tr.setConfig("chronos.schedule.enable", "")
	tr.setConfig("retention.ms", "-1")
	tr.setConfig("retention.bytes", "-1")
	for round := 0; round == 0 || tr.unacknowledged() > 0 || tr.oracle.Pending() > 0; round++ {
		if round > 50 {
			tr.fail(fmt.Errorf("%d batches were never acknowledged, and %d records never consumed", tr.unacknowledged(),
				tr.oracle.Pending()))
		}
		tr.idle()
		tr.clock.Set(time.UnixMilli(max(tr.wallMs(), tr.oracle.LatestDue()) + 1))
		tr.idle()
		tr.resend()
	}
	tr.idle()
	tr.noError(tr.oracle.Finish())
	tr.compareIndex()
	tr.checkIdleRestarts(func() { tr.cutNow(0) })
	tr.totals[deliveries] = tr.oracle.Delivered()
}
