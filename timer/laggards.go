package timer

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// This file bounds the lag of a node's followers in their index. The node asks the leaders of a
// topic to delay its producers, so other topics and the commits of Raft are not affected.

const (
	// RecordDelayMax bounds the delay for one staged record. An index that stands still thus slows
	// producers down, but does not stop them.
	RecordDelayMax = 500 * time.Microsecond
	// DelayedTopicsMax bounds the topics for which a node asks for a delay.
	DelayedTopicsMax = 128
	// toleratedLagTimes multiplies Limits.Unapplied to give the lag of a topic that needs no delay.
	toleratedLagTimes = 2
)

// laggards tracks the followers of a node that are far behind.
type laggards struct {
	lockorder.Mutex[lockorder.Leaf]
	schedules map[*Schedule]struct{} // at most all of the node
	ramps     map[string]ramp        // by topic; ProducerDelays owns it, and needs no lock
}

// ramp turns a topic's lag into a delay, which rises from 0 at start to RecordDelayMax at
// start+width. A larger lag takes the ramp along. A follower that returns with a long backlog thus
// delays producers only until it gains on them.
type ramp struct{ start int64 }

func (r *ramp) delay(lag, width int64) time.Duration {
	r.start = max(min(r.start, lag), lag-width, width)
	part := float64(max(lag-r.start, 0)) / float64(width)
	return time.Duration(part * part * float64(RecordDelayMax))
}

// stagedLag returns the committed staged records that a follower's index lacks, or 0 if they are
// few.
func (s *Schedule) stagedLag() int64 {
	s.progress.Lock()
	defer s.progress.Unlock()
	lag := s.stagingHW.Load() - int64(s.progress.indexed.staging)
	if !s.progress.isFollower || lag <= s.shortLagMax() || s.isStopping() {
		return 0
	}
	return lag
}

// noteLag is called when the staging log's high watermark has advanced.
func (s *Schedule) noteLag() {
	if l := &s.o.Resources.laggards; s.stagedLag() > 0 {
		l.Lock()
		defer l.Unlock()
		if l.schedules == nil {
			l.schedules = map[*Schedule]struct{}{}
		}
		l.schedules[s] = struct{}{}
	}
}

// ProducerDelays returns, by topic, how long leaders should delay a producer for each staged
// record. It never waits for a step. Calls must not overlap.
func (r *Resources) ProducerDelays() (delays map[string]time.Duration) {
	l := &r.laggards
	l.Lock()
	schedules, before := l.schedules, l.ramps
	l.schedules, l.ramps = nil, nil
	l.Unlock()
	if len(schedules) == 0 {
		return nil
	}
	lags := map[string]int64{}
	for s := range schedules {
		lags[s.o.Topic] += s.stagedLag()
		s.noteLag()
	}
	topics := slices.SortedFunc(maps.Keys(lags), func(a, b string) int {
		return cmp.Or(cmp.Compare(lags[b], lags[a]), cmp.Compare(a, b))
	})
	l.ramps, delays = map[string]ramp{}, map[string]time.Duration{}
	for _, topic := range topics[:min(len(topics), DelayedTopicsMax)] {
		one := before[topic]
		if d := one.delay(lags[topic], int64(max(toleratedLagTimes*r.limits.Unapplied, 1))); d > 0 {
			delays[topic] = d
		}
		l.ramps[topic] = one
	}
	return delays
}
