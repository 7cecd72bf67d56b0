package stream

import "github.com/twmb/franz-go/pkg/kgo"

// Distance tracks how much of a bounded read of several partitions remains. It normally counts
// offsets, because the number of offsets without a record, for example after compaction, is not
// known in advance.
type Distance struct {
	at    map[TopicPartition]int64 // the next offset of each partition
	left  int64
	count bool // whether left counts records instead of offsets
}

// NewDistance returns a Distance for a read between the offsets in from and until. The read ends
// after limit records if that is sooner. A limit of 0 means no limit.
func NewDistance(from, until map[TopicPartition]int64, limit int64) *Distance {
	d := &Distance{at: make(map[TopicPartition]int64, len(until))}
	for tp, end := range until {
		d.at[tp] = from[tp]
		d.left += max(end-from[tp], 0)
	}
	if limit > 0 && limit < d.left {
		d.left, d.count = limit, true
	}
	return d
}

// Left returns the remaining number of offsets or records.
func (d *Distance) Left() int64 { return d.left }

// Advance moves past r and returns the amount by which Left decreased.
func (d *Distance) Advance(r *kgo.Record) int64 {
	tp := TopicPartition{r.Topic, r.Partition}
	step := r.Offset + 1 - d.at[tp]
	d.at[tp] = r.Offset + 1
	if d.count {
		step = 1
	}
	d.left -= step
	return step
}
