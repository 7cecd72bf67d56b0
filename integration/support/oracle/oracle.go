package oracle

import (
	"fmt"
	"math"
)

// Oracle holds the history of one topic. It is not safe for concurrent use.
type Oracle struct {
	inflate   Inflate
	sessions  []*Session
	values    map[string]*Record
	parts     map[int32]*partition
	pending   map[*Record]struct{} // staged and acknowledged, but not yet read
	step      int64
	delivered int64 // number of deliveries read
}

// partition is the observed state of one partition.
type partition struct {
	start     int64
	hw        int64
	epoch     int32
	cells     []cell // by offset, up to the log's end
	protected int64  // offsets below this were read or acknowledged and must survive a crash
	lastMs    int64  // the latest timestamp of a delivery
	positions map[string]int64
	due       []dueEntry // stack of deliveries with decreasing due times; see checkDueOrder
}

// cell is the history of one offset.
type cell struct {
	step   int64 // the step in which the offset was appended
	nowMs  int64 // the server's clock in that step
	record *Record
	digest uint64 // hash of the record as first read; valid if record is set
}

// New returns an empty history. If inflate is nil, only gzip is supported.
func New(inflate Inflate) *Oracle {
	if inflate == nil {
		inflate = inflateGzip
	}
	return &Oracle{
		inflate: inflate, values: make(map[string]*Record), parts: make(map[int32]*partition),
		pending: make(map[*Record]struct{}),
	}
}

func (o *Oracle) partition(id int32) *partition {
	p := o.parts[id]
	if p == nil {
		p = &partition{epoch: -1, lastMs: math.MinInt64, positions: make(map[string]int64)}
		o.parts[id] = p
	}
	return p
}

// Step starts a step, which is one server operation during which the clock does not advance. It
// returns the step's number, for Response.Step.
func (o *Oracle) Step() int64 {
	o.step++
	return o.step
}

// Watermarks holds a partition's offsets after a step.
type Watermarks struct {
	Start, HighWatermark, End int64
	NowMs                     int64 // the server's clock during the step
}

// Observe records a partition's offsets after a step. None may decrease while the server runs.
func (o *Oracle) Observe(id int32, m Watermarks) error {
	p := o.partition(id)
	switch {
	case m.End < int64(len(p.cells)):
		return fmt.Errorf("%w: the end of partition %d, from %d to %d", ErrWentBack, id,
			len(p.cells), m.End)
	case m.HighWatermark < p.hw:
		return fmt.Errorf("%w: the high watermark of partition %d, from %d to %d", ErrWentBack, id, p.hw,
			m.HighWatermark)
	case m.HighWatermark > m.End || m.Start > m.HighWatermark:
		return fmt.Errorf("%w: partition %d starts at %d, has high watermark %d and ends at %d",
			ErrResponse, id, m.Start, m.HighWatermark, m.End)
	}
	p.grow(m.End, cell{step: o.step, nowMs: m.NowMs})
	p.hw = m.HighWatermark
	return p.advanceStart(id, m.Start)
}

// grow adds offsets up to end.
func (p *partition) grow(end int64, c cell) {
	for int64(len(p.cells)) < end {
		p.cells = append(p.cells, c)
	}
}

// advanceStart records a new log start offset. The test reads all records before it lets retention
// run, so a deleted record that was never read counts as lost.
func (p *partition) advanceStart(id int32, start int64) error {
	if start < p.start {
		return fmt.Errorf("%w: the start of partition %d, from %d to %d", ErrWentBack, id, p.start, start)
	}
	for at := p.start; at < start; at++ {
		if p.cells[at].record == nil {
			return fmt.Errorf("%w: retention deleted offset %d of partition %d before it was readable",
				ErrLost, at, id)
		}
	}
	p.start = start
	return nil
}

// Opened records a partition's leader epoch and offsets after a start, whether or not the server
// had crashed.
func (o *Oracle) Opened(id int32, epoch int32, m Watermarks) error {
	p := o.partition(id)
	if epoch <= p.epoch {
		return fmt.Errorf("%w: the leader epoch of partition %d is %d, and was %d in the previous run",
			ErrWentBack, id, epoch, p.epoch)
	}
	p.epoch = epoch
	if m.End < p.protected || m.HighWatermark < p.protected {
		return fmt.Errorf("%w: partition %d restarted with high watermark %d and end %d; offsets below "+
			"%d were read or acknowledged", ErrLost, id, m.HighWatermark, m.End, p.protected)
	}
	p.cells = p.cells[:min(int64(len(p.cells)), m.End)]
	p.hw = 0
	return o.Observe(id, m)
}

// Delivered returns the number of scheduled records that consumers have read.
func (o *Oracle) Delivered() int64 { return o.delivered }

// Pending returns how many acknowledged records wait for their due time.
func (o *Oracle) Pending() int { return len(o.pending) }

// LatestDue returns the latest possible due time of the records that were sent but not yet read.
func (o *Oracle) LatestDue() int64 {
	latest := int64(math.MinInt64)
	for _, s := range o.sessions {
		for _, q := range s.partitions {
			for _, b := range q.batches {
				for _, r := range b.Records {
					if r.offset < 0 && !b.refused {
						latest = max(latest, r.dueMax())
					}
				}
			}
		}
	}
	return latest
}

// Idle checks that every record due by nowMs has been delivered. Call it when the server has no
// work left and all readable records have been read.
func (o *Oracle) Idle(nowMs int64) error {
	for r := range o.pending {
		if due := r.dueMax(); due <= nowMs {
			return fmt.Errorf("%w: %s was due at %d, and the time is %d", ErrLate, r, due, nowMs)
		}
	}
	return nil
}

// Finish runs the final checks. Call it after all records are due, delivered and read.
func (o *Oracle) Finish() error {
	for _, s := range o.sessions {
		for _, q := range s.partitions {
			if err := q.finish(); err != nil {
				return err
			}
		}
	}
	return nil
}

// finish checks that every acknowledged batch was read completely. In other batches, the plain part
// and the staged part must each be complete or absent. The batches that were read must be a prefix
// of those sent.
func (q *sequence) finish() error {
	var missing *Batch
	for _, b := range q.batches {
		if b.refused {
			continue
		}
		seen := 0
		for _, r := range b.Records {
			if r.offset >= 0 {
				seen++
			} else if b.acked {
				return fmt.Errorf("%w: %s, due %d", ErrLost, r, r.dueMax())
			}
		}
		switch {
		case seen == 0:
			missing = b
		case missing != nil:
			return fmt.Errorf("%w: %s is present, but %s is missing", ErrHole, b, missing)
		case seen < len(b.Records) && !b.hasAtomicParts():
			return fmt.Errorf("%w: %d of %d records of %s", ErrHole, seen, len(b.Records), b)
		case seen < len(b.Records):
			missing = b // The producer did not retry the missing part.
		}
	}
	return nil
}
