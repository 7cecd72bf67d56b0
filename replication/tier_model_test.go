package replication

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/tier/tiertest"
)

// TestTierModel gives the same appends and deletions to a tiered node with a faulty store, and to a
// node without tiering. No client may see a difference.
func TestTierModel(t *testing.T) {
	testenv.Slow(t)
	failed := []uint64{4857487651767201683, 4857487651767201686}
	for _, seed := range slices.AppendSeq(failed, seeds.First(uint64(seeds.Count(10)))) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &tierModel{tiered: startTierNode(t), plain: untieredNode(t), rng: rand.New(rand.NewPCG(seed, 0))}
			m.tiered.set(metadata.ConfigLocalRetentionMs, "1800000")
			for range 12 {
				for range 25 {
					m.step()
				}
				m.compare()
			}
			m.tiered.upload()
			m.tiered.collect()
			m.compare()
			if m.tiered.state().Root == "" {
				t.Fatal("nothing was uploaded")
			}
		})
	}
}

type tierModel struct {
	tiered, plain *tierNode
	rng           *rand.Rand
	sequences     [3]batch.Sequence
}

func (m *tierModel) both(do func(n *tierNode)) {
	for _, n := range []*tierNode{m.tiered, m.plain} {
		do(n)
		n.idle()
	}
}

func (m *tierModel) step() {
	n, rng := m.tiered, m.rng
	id, recs := batch.ProducerID(rng.IntN(3)), make([]rec, 1+rng.IntN(3))
	for i := range recs {
		recs[i].value = fmt.Sprint(rng.Uint32(), strings.Repeat(" ", rng.IntN(1<<rng.IntN(14))))
	}
	switch choice := rng.IntN(100); {
	case choice < 45:
		b := stamped(n.t, n.clock.Now().Add(time.Duration(rng.IntN(100)-50)*time.Minute), -1, -1, recs...)
		m.both(func(n *tierNode) { n.append(b) })
	case choice < 58:
		m.both(func(n *tierNode) { n.appendTxn(n.txn(id, 0, m.sequences[id], recs...)) })
		m.sequences[id] += batch.Sequence(len(recs))
	case choice < 75:
		m.both(func(n *tierNode) { n.end(id, 0, choice%2 == 0) })
	case choice < 78:
		p := n.part()
		to := p.LogStart() + batch.Offset(rng.IntN(int(p.HighWatermark()-p.LogStart())+1)>>rng.IntN(4))
		m.both(func(n *tierNode) { n.deleteBelow(to, to) })
	case choice < 80:
		m.both(func(n *tierNode) { n.clock.Advance(time.Second); n.powerCut() }) // The time identifies a run.
	case choice < 84:
		m.both(func(n *tierNode) { n.clock.Advance(20 * time.Minute) })
	default:
		n.bucket.SetHook(func(_ context.Context, _, _ string, do func() error) error {
			if fate := rng.IntN(40); fate > 1 {
				return do()
			} else if fate == 1 {
				_ = do() // Only the response is lost.
			}
			return tiertest.ErrDown
		})
		_, _ = n.tryUpload(), n.CollectRemote()
		n.bucket.SetHook(nil)
		n.must(n.Retain())
	}
}

func (m *tierModel) compare() {
	n := m.tiered
	n.wantLabels(m.plain.committed())
	times := []int64{partition.EarliestTimestamp, partition.LatestTimestamp, partition.MaxTimestamp}
	for range 8 {
		times = append(times, n.clock.Now().Add(time.Duration(60-m.rng.IntN(240))*time.Minute).UnixMilli())
	}
	for _, ts := range times {
		isCommitted := m.rng.IntN(2) == 0
		want, err := m.plain.part().OffsetForTime(ts, isCommitted)
		n.must(err)
		got, err := n.part().OffsetForTime(ts, isCommitted)
		if ts == partition.EarliestTimestamp && got.Epoch == -1 {
			got.Epoch = want.Epoch // The manifest has not been read since the restart.
		}
		if err != nil || got != want {
			n.t.Fatalf("the time %d gives %+v and %v, want %+v", ts, got, err, want)
		}
	}
}
