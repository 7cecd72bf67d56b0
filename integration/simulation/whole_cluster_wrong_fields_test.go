package simulation

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/garble"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// garbleFrames puts a wrong field into the body of RPC frames that contain one of the texts, with a probability of
// 1/oneIn. It returns a counter of those frames. FuzzWrongFields covers the fields around the body.
func (o *scenario) garbleFrames(seed uint64, oneIn int, texts ...string) *int {
	rng, count := rand.New(rand.NewPCG(seed, 0)), new(int)
	o.drops = func(f *frame) bool {
		envelope, body, isRPC := bytes.Cut(f.data, []byte(`"Body":`))
		matches := slices.ContainsFunc(texts, func(s string) bool { return bytes.Contains(f.data, []byte(s)) })
		if !isRPC || !matches || rng.IntN(oneIn) > 0 {
			return false
		}
		if wrong := garble.Frame(rng, append([]byte(`{"Body":`), body...)); wrong[0] == '{' {
			f.data = slices.Concat(envelope, wrong[1:])
			*count++
		}
		return false
	}
	return count
}

// A recovery whose messages have wrong fields may fail, but no broker crashes, and the next recovery succeeds.
func TestWrongFieldsInARecovery(t *testing.T) {
	garbled := 0
	for seed := range seeds.First(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inFleet(t, func(o *scenario, m []*machine) {
				o.fillMain()
				o.backUp(m[1])
				o.postToAll(o.create(m[0], onBrokers("x", 1, 2, 3)).ID, 1)
				o.rounds(10)
				o.fillMain()
				o.end(m[1])
				m[1].mount(m[1].backup)
				o.wipeAll(m[2])
				o.start(m[1])
				plan, err := o.tryPlan(m[1], m[2])
				if err != nil {
					o.fail("plan: %w", err)
				}
				var count *int
				switch seed % 3 {
				case 0:
					count = o.garbleFrames(seed, 1, `"recovery force"`)
				case 1:
					count = o.garbleFrames(seed, 3, `"recovery shortfall"`, `"recovery suspend"`, `"recovery holdings"`)
				default: // the responses
					count = o.garbleFrames(seed, 3, `"HighestTerm"`, `"Names"`, `"IsCommitted"`)
				}
				_ = o.tryRecover(m[1], plan)
				o.drops, garbled = nil, garbled+*count
				o.mustRecover(m[1], m[2])
				o.wantThreeReplicas()
			})
		})
	}
	if garbled < 12 {
		t.Errorf("only %d frames had a wrong field", garbled)
	}
}

// Repairs whose requests have wrong fields are retried, and store nothing that is wrong.
func TestWrongFieldsInARepair(t *testing.T) {
	for seed := range seeds.First(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withVictim(t, func(v victim, m []*machine) {
				count := v.garbleFrames(seed, 1, `"batches"`, `"verify"`)
				v.flip(m[0], 2)
				v.hitCorruption(m[0])
				v.until("many requests had a wrong field, or one was still valid", func() bool {
					return *count >= 8 || m[0].broker.Repairs() > 0 || v.isRebuilt(m[0])
				})
				v.drops = nil
				v.postToAll(v.topic.ID, 1)
				v.converge()
			})
		})
	}
}
