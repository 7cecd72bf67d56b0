package explore

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/agenda"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// passable is a record as a consumer has read it.
type passable struct {
	key     string
	headers []agenda.Header
}

// passableMax is how many records a program that passes them on remembers.
const passableMax = 8

func (p *planner) keepPassable(d agenda.Delivery) {
	if len(p.passable) == passableMax {
		p.passable = p.passable[1:]
	}
	p.passable = append(p.passable, passable{key: d.Key, headers: d.Headers})
}

// passOn does what stream processors do: one or more records come of one that was read, with all its
// headers, in the same topic or another. Each is a record of its own.
func (p *planner) passOn() {
	if len(p.passable) == 0 {
		return
	}
	read := p.passable[p.rng.IntN(len(p.passable))]
	for range 1 + p.rng.IntN(2) {
		p.values++
		r := &agenda.Record{
			Value: fmt.Sprint("passed", p.values), Key: read.key, CreatedMs: p.rightMs(), Headers: read.headers,
		}
		if to := int32(p.rng.IntN(partitionCount + 1)); to < partitionCount {
			p.passWithin(to, r)
		} else {
			p.export(r)
		}
		p.totals[passedOn]++
	}
}

// passWithin passes a record on into the same topic.
func (p *planner) passWithin(to int32, r *agenda.Record) {
	c := p.copiers[to]
	p.plain[to][r.Value] = -1
	raw := p.encode(&c.writer, []*agenda.Record{r})
	what := fmt.Sprintf("pass on %s to %d with %.100v", r.Value, to, r.Headers)
	_, ok := p.send(c, what, func() (*partition.Partition, error) { return p.m.Partition(p.topic, to) }, raw,
		func() {})
	if ok && p.plain[to][r.Value] < 0 {
		p.fail(fmt.Errorf("%w: %s, passed on to partition %d with the headers %v", agenda.ErrLost, r.Value, to,
			r.Headers))
	}
}

// export passes a record on into another topic.
func (p *planner) export(r *agenda.Record) {
	raw := p.encode(&p.exporter.writer, []*agenda.Record{r})
	to := func() (*partition.Partition, error) { return p.m.Partition(p.exports, 0) }
	if _, ok := p.send(p.exporter, fmt.Sprintf("export %s with %.100v", r.Value, r.Headers), to, raw, func() {}); !ok {
		return
	}
	found := 0
	for tries := 0; tries < surelyTries && !p.act("read the exports", func() (err error) {
		found, err = p.exported(r.Value)
		return err
	}); tries++ {
	}
	if found != 1 {
		p.fail(fmt.Errorf("%w: %s, exported with the headers %v, is there %d times", agenda.ErrLost, r.Value,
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
