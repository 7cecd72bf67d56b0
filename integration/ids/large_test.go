package ids

import (
	"math/rand/v2"
	"strings"
)

// This file sends jobs of the largest size that a topic accepts by default. Most of their attempts are rejected.

const (
	batchBytesMax = 1048588 // max.message.bytes
	largeJobsMax  = 3
	largePrefix   = "large-"
)

func isLarge(value string) bool { return strings.HasPrefix(value, largePrefix) }

type largeProducer struct {
	producer
	sent int
}

// produce sends a batch of one record, which no codec can shorten and no other operation concerns.
func (p *largeProducer) produce(rng *rand.Rand) {
	if p.sent == largeJobsMax || !p.isReady && p.initialize(rng) != nil {
		return
	}
	s, partition := p.newPut("", "large"), p.pickPartition(rng)
	s.Value, s.isTraced = largePrefix+s.Value, true
	p.sent++
	if p.sent%2 == 0 {
		s.IsPlain, s.schedule = true, nil
	}
	noise := make([]byte, batchBytesMax)
	for i := range noise {
		noise[i] = byte(rng.Uint32())
	}
	s.payload = string(noise[:batchBytesMax/2]) // Its length takes as many bytes as the final one.
	trial := (&producer{run: p.run}).batchOf(partition, s).request.Topics[0].Partitions[0].Records
	s.payload = string(noise[:len(s.payload)+batchBytesMax-len(trial)])
	p.deliver(rng, partition, []batch{p.batchOf(partition, s)})
}
