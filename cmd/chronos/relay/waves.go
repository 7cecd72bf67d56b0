package relay

import (
	"hash/maphash"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/log/batch"
)

// wavesMax keeps a transaction within its timeout, because each wave costs a round trip.
const wavesMax = 16

// assign chooses the target's partitions. The records of one source partition that have no key stay
// together, and so in order.
func assign(records []*record, partitions int, keepsNumbers bool) {
	likeJava, keyed := kgo.StickyKeyPartitioner(nil).ForTopic(""), new(kgo.Record)
	for _, r := range records {
		r.target, keyed.Key = r.partition%int32(partitions), r.key
		if r.key != nil && !keepsNumbers && !r.isSkipped {
			r.target = int32(likeJava.Partition(keyed, partitions))
		}
	}
}

// wavesOf cuts the records before each one whose schedule ID has just gone to another partition of
// the target. The partitions are written side by side, and the later operation must arrive last.
// The result covers only the records of the first wavesMax waves.
func wavesOf(records []*record) (waves [][]*record, count int) {
	// A collision of two hashes only adds a wave.
	targets, seed, from := make(map[uint64]int32, len(records)), maphash.MakeSeed(), 0
	for i, r := range records {
		id := r.scheduleID()
		if id == nil {
			continue
		}
		hash := maphash.Bytes(seed, id)
		if earlier, ok := targets[hash]; ok && earlier != r.target {
			waves, from = append(waves, records[from:i]), i
			if len(waves) == wavesMax {
				return waves, i
			}
			clear(targets)
		}
		targets[hash] = r.target
	}
	return append(waves, records[from:]), len(records)
}

// scheduleID returns the ID that a record uses or cancels, or nil.
func (r *record) scheduleID() []byte {
	if r.isSkipped || r.headers.Count == 0 {
		return nil
	}
	// The target refuses invalid headers.
	c, _, _ := batch.ParseControl(batch.Record{Headers: r.headers}, batch.ControlNames{})
	if c.Cancel != nil {
		return c.Cancel
	}
	return c.ID
}
