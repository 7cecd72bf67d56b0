package explore

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/oracle"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// traffic is the workload of producers and a consumer. Its book is package oracle.
type traffic struct {
	*world
	oracle *oracle.Oracle

	producers [5]*producer              // nil where one is gone
	ids       map[batch.ProducerID]bool // handed out
	values    int
	next      [partitionCount]batch.Offset // where the consumer goes on
	answers   []answer                     // given and not yet told to the oracle

	maxDelayMs int64 // the topic's configs, as they were last set; 0: the default
	schedules  bool
	latestMs   int64 // the latest time of day before the clock stepped back
}

// answer is an acknowledgement that the oracle has not heard of yet.
type answer struct {
	s *sent
	a oracle.Answer
}

var decompressor = kgo.DefaultDecompressor()

// inflate is another implementation of the codecs than the server's.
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
	tr.judge(err)
	tr.topic, tr.step = topic.ID, tr.nextStep()
	tr.started()
}

func (tr *traffic) nextStep() int64 { return tr.oracle.Step() }

func (tr *traffic) look() {
	tr.mustServe()
	tr.observe()
	tr.tellAnswers()
}

func (tr *traffic) ending(crash bool) {
	tr.observe()
	tr.forgetOutcomes(crash)
}

// started demands all that was seen or acknowledged, a risen leader epoch, and the configs as they
// were set.
func (tr *traffic) started() {
	tr.mustServe()
	for i := range int32(partitionCount) {
		p := tr.partition(i)
		tr.judge(tr.oracle.Opened(i, int32(p.LeaderEpoch()), tr.marks(p)))
		tr.next[i] = p.LogStart() // and everything is read again
	}
	tr.readAll()
	tr.tellAnswers()
	tr.learnConfigs()
}

func (tr *traffic) idle() {
	if !tr.runUntilIdle() {
		return
	}
	tr.readAll()
	if !tr.diskFailed() { // else a delivery may wait for space
		tr.judge(tr.oracle.Idle(tr.wallMs()))
	}
}

func (tr *traffic) marks(p *partition.Partition) oracle.Marks {
	return oracle.Marks{
		Start: int64(p.LogStart()), HighWatermark: int64(p.HighWatermark()), End: int64(p.LogEnd()),
		NowMs: tr.wallMs(),
	}
}

// observe tells the oracle where the partitions in service stand, and gathers acknowledgements.
func (tr *traffic) observe() {
	for i := range int32(partitionCount) {
		if p, err := tr.m.Partition(tr.topic, i); err == nil && !tr.isDeposed() {
			tr.judge(tr.oracle.Observe(i, tr.marks(p)))
		}
	}
	for _, p := range tr.alive() {
		for i := range p.boxes {
			p.boxes[i].collect(tr, int32(i))
		}
	}
}

// tellAnswers reads what the answers promise and tells the oracle of them.
func (tr *traffic) tellAnswers() {
	if len(tr.answers) == 0 {
		return
	}
	tr.readAll()
	for _, a := range tr.answers {
		tr.judge(tr.oracle.Ack(a.s.b, a.a))
		tr.totals[acked]++
	}
	tr.answers = tr.answers[:0]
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
	tr.judge(err)
	return batch.Offset(next)
}

// finish brings everything to rest and asks the oracle for its verdict: all that was acknowledged was
// shown, what was not is a suffix of what its producer sent, and a new start repeats nothing.
func (tr *traffic) finish() {
	tr.calm()
	tr.refill()
	tr.setConfig("chronos.schedule.max.delay.ms", "")
	tr.setConfig("chronos.schedule.enable", "")
	tr.setConfig("retention.ms", "-1")
	tr.setConfig("retention.bytes", "-1")
	for round := 0; round == 0 || tr.unanswered() > 0 || tr.oracle.Pending() > 0; round++ {
		if round > 50 {
			tr.fail(fmt.Errorf("%d batches are never answered, %d records never shown", tr.unanswered(),
				tr.oracle.Pending()))
		}
		tr.idle()
		tr.clock.Set(time.UnixMilli(max(tr.wallMs(), tr.oracle.LatestDue()) + 1))
		tr.idle()
		tr.resend()
	}
	tr.idle()
	tr.judge(tr.oracle.Finish())
	tr.compareIndex()
	tr.checkStartsAtRest(func() { tr.cutNow(0) })
	tr.totals[deliveries] = tr.oracle.Shown()
}
