package simulation

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/schedulemodel"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// consumed is a record as a consumer has read it.
type consumed struct {
	key     string
	headers []schedulemodel.Header
}

// consumedMax is the number of consumed records that are kept for forwarding.
const consumedMax = 8

func (p *planner) keepConsumed(d schedulemodel.Delivery) {
	if len(p.consumed) == consumedMax {
		p.consumed = p.consumed[1:]
	}
	p.consumed = append(p.consumed, consumed{key: d.Key, headers: d.Headers})
}

// forward acts like a stream processor. It produces one or two records with all the headers of a
// consumed record, to the same topic or another. None may be dropped as a duplicate.
func (p *planner) forward() {
	if len(p.consumed) == 0 {
		return
	}
	read := p.consumed[p.rng.IntN(len(p.consumed))]
	for range 1 + p.rng.IntN(2) {
		p.values++
		r := &schedulemodel.Record{
			Value: fmt.Sprint("passed", p.values), Key: read.key, CreatedMs: p.trueMs(), Headers: read.headers,
		}
		if to := int32(p.rng.IntN(partitionCount + 1)); to < partitionCount {
			p.forwardWithin(to, r)
		} else {
			p.export(r)
		}
		p.totals[forwarded]++
	}
}

// forwardWithin forwards a record to the same topic.
func (p *planner) forwardWithin(to int32, r *schedulemodel.Record) {
	c := p.forwarders[to]
	p.plain[to][r.Value] = -1
	raw := p.encode(&c.writer, []*schedulemodel.Record{r})
	what := fmt.Sprintf("forward %s to %d with %.100v", r.Value, to, r.Headers)
	_, ok := p.send(c, what, func() (*partition.Partition, error) { return p.m.Partition(p.topic, to) }, raw,
		func() {})
	if ok && p.plain[to][r.Value] < 0 {
		p.fail(fmt.Errorf("%w: %s, forwarded to partition %d with the headers %v", schedulemodel.ErrLost, r.Value, to,
			r.Headers))
	}
}

// export forwards a record to another topic.
func (p *planner) export(r *schedulemodel.Record) {
	raw := p.encode(&p.exporter.writer, []*schedulemodel.Record{r})
	to := func() (*partition.Partition, error) { return p.m.Partition(p.exports, 0) }
	if _, ok := p.send(p.exporter, fmt.Sprintf("export %s with %.100v", r.Value, r.Headers), to, raw, func() {}); !ok {
		return
	}
	found := 0
	for tries := 0; tries < sendTriesMax && !p.act("read the exports", func() (err error) {
		found, err = p.exported(r.Value)
		return err
	}); tries++ {
	}
	if found != 1 {
		p.fail(fmt.Errorf("%w: %s, exported with the headers %v, is there %d times", schedulemodel.ErrLost, r.Value,
			r.Headers, found))
	}
}

// exported counts the records of a value in the other topic.
func (p *planner) exported(value string) (found int, err error) {
	part, err := p.m.Partition(p.exports, 0)
	if err != nil {
		return 0, err
	}
	err = part.ReadAll(part.LogStart(), func(b batch.Batch) error {
		_, err := eachRecord(b, func(_ *kmsg.RecordBatch, r *kmsg.Record) {
			if string(r.Value) == value {
				found++
			}
		})
		return err
	})
	return found, err
}
