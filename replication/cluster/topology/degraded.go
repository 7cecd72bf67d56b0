package topology

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// This file finds the disks and links that hold the cluster up, although their brokers are alive.
// It examines the heartbeats once a second, and changes nothing in the cluster.

const (
	// SampleTicks is the time that Heartbeat.FlushMs and Heartbeat.SlowTo cover.
	SampleTicks Ticks = 10
	// lastingSamples is the weight of bad samples from which a fault is reported. A good flush
	// outweighs several, so that a repair shows soon.
	lastingSamples, goodFlushSamples = 10, 3
	// rememberTicks is how long a fault stays without a bad sample. An idle disk or link gives none.
	rememberTicks Ticks = 600
	// A slow flush takes slowFlushMs, and slowFlushFactor times as long as the flushes of the other
	// brokers in the last comparedTicks. A machine that is overloaded slows all its brokers.
	slowFlushMs, slowFlushFactor       = 250, 5
	comparedTicks                Ticks = 50
)

// SlowDisk is a broker whose flushes take much longer than those of the others.
type SlowDisk struct {
	Node          int32
	Flush, Others time.Duration
}

// BadLink is one direction between two running brokers, which is dead or else slow.
type BadLink struct {
	From, To int32
	IsDead   bool
}

// Suspect returns the broker that is an end of all links, or NoNode. If both ends qualify, it is
// only a guess: the sender of a dead link, or the recipient of a slow one, whose sender has
// reported no other.
func Suspect(links []BadLink) (node int32, isGuess bool) {
	if len(links) == 0 {
		return NoNode, false
	}
	ends := []int32{links[0].To, links[0].From}
	if links[0].IsDead {
		slices.Reverse(ends)
	}
	for _, l := range links {
		ends = slices.DeleteFunc(ends, func(end int32) bool { return end != l.From && end != l.To })
	}
	return append(ends, NoNode)[0], len(ends) > 1
}

// suspicion is the evidence against the disk or the outgoing links of one broker process.
type suspicion struct {
	token     string
	samples   int
	badAt     Ticks
	isLasting bool
	disk      SlowDisk
	to        []int32 // the recipients of all slow links since the first sample
}

// suspicions has at most one entry for each broker.
type suspicions map[int32]suspicion

// weigh adds bad samples, or with a negative weight good ones.
func (all suspicions) weigh(b *BrokerState, weight int, now Ticks) {
	s := all[b.Node]
	s.token, s.samples = b.last.Token, min(s.samples+weight, lastingSamples)
	if weight > 0 {
		s.badAt, s.isLasting = now, s.isLasting || s.samples == lastingSamples
	}
	all[b.Node] = s
	if s.samples <= 0 {
		delete(all, b.Node)
	}
}

// current returns a copy without the entries that are old, or about a former process.
func (all suspicions) current(v *View) suspicions {
	kept := suspicions{}
	for node, s := range all {
		b := v.Broker(node)
		if b != nil && b.last != nil && b.last.Token == s.token && v.madeAt-s.badAt < rememberTicks {
			kept[node] = s
		}
	}
	return kept
}

type flushSample struct {
	ms int64
	at Ticks
}

// degradation is the result of the samples so far. Views share its maps, which never change.
type degradation struct {
	sampledAt   Ticks
	disks, slow suspicions
	flushes     map[int32]flushSample // the latest of each broker
	dead        map[BadLink]int       // counts consecutive samples
}

// trackDegraded takes a sample if one is due. older may be nil.
func (v *View) trackDegraded(older *View) {
	if older != nil {
		v.degraded = older.degraded
	}
	before := v.degraded
	if v.madeAt-before.sampledAt < SampleTicks {
		return
	}
	v.degraded = degradation{
		sampledAt: v.madeAt, disks: before.disks.current(v), slow: before.slow.current(v),
		flushes: map[int32]flushSample{}, dead: map[BadLink]int{},
	}
	for i := range v.Brokers {
		b := &v.Brokers[i]
		if f, ok := before.flushes[b.Node]; ok && v.madeAt-f.at < comparedTicks {
			v.degraded.flushes[b.Node] = f
		}
		if b.IsAlive && b.last.FlushMs > 0 {
			v.degraded.flushes[b.Node] = flushSample{b.last.FlushMs, v.madeAt}
		}
	}
	for i := range v.Brokers {
		b := &v.Brokers[i]
		if b.IsAlive {
			v.sampleDisk(b)
			v.sampleSlowLinks(b)
		}
		for _, to := range v.deafTo(b) {
			l := BadLink{From: b.Node, To: to, IsDead: true}
			v.degraded.dead[l] = before.dead[l] + 1
		}
	}
}

func (v *View) sampleDisk(b *BrokerState) {
	disks, ms := v.degraded.disks, b.last.FlushMs
	if ms < slowFlushMs {
		if ms > 0 {
			disks.weigh(b, -goodFlushSamples, v.madeAt)
		}
		return
	}
	var others []int64
	for node, f := range v.degraded.flushes {
		if node != b.Node {
			others = append(others, f.ms)
		}
	}
	if len(others) == 0 {
		return
	}
	slices.Sort(others)
	median := others[(len(others)-1)/2]
	if ms < slowFlushFactor*median {
		disks.weigh(b, -1, v.madeAt)
		return
	}
	disks.weigh(b, 1+int(min(ms/2000, 1)), v.madeAt) // A very slow disk gives fewer samples.
	s := disks[b.Node]
	s.disk = SlowDisk{
		b.Node, time.Duration(ms) * time.Millisecond, time.Duration(median) * time.Millisecond,
	}
	disks[b.Node] = s
}

// sampleSlowLinks keeps a lasting fault after its burst has ended, because the next would meet it.
func (v *View) sampleSlowLinks(b *BrokerState) {
	slow := v.degraded.slow
	if len(b.last.SlowTo) == 0 {
		if !slow[b.Node].isLasting {
			slow.weigh(b, -1, v.madeAt)
		}
		return
	}
	slow.weigh(b, 1, v.madeAt)
	s := slow[b.Node]
	s.to = slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.to, b.last.SlowTo))))
	s.to = slices.DeleteFunc(s.to, func(node int32) bool { return v.Broker(node) == nil })
	slow[b.Node] = s
}

// deafTo returns the live brokers that get no heartbeats from one that is known to run.
func (v *View) deafTo(from *BrokerState) (deaf []int32) {
	isRunning := from.IsAlive
	for i := range v.Brokers {
		switch to := &v.Brokers[i]; {
		case !to.IsAlive, to.Node == from.Node:
		case to.Node == v.Self && from.IsAlive, to.Node != v.Self && to.last.Reaches(from.Node):
			isRunning = true
		default:
			deaf = append(deaf, to.Node)
		}
	}
	if !isRunning {
		return nil
	}
	return deaf
}

// SlowDisks returns the disks that have been slow for some time, in the order of their node IDs.
func (v *View) SlowDisks() (all []SlowDisk) {
	for _, node := range slices.Sorted(maps.Keys(v.degraded.disks)) {
		if s := v.degraded.disks[node]; s.isLasting && v.IsAlive(node) && !v.Hangs(node) {
			all = append(all, s.disk)
		}
	}
	return all
}

// BadLinks returns the sorted links that are dead or slow, once any has been so for some time. The
// links of one fault need not get there in the same second, and a part of them would point to a
// healthy broker.
func (v *View) BadLinks() (all []BadLink) {
	isLasting := false
	for l, samples := range v.degraded.dead {
		from := v.Broker(l.From)
		if 2*samples >= lastingSamples && from != nil && slices.Contains(v.deafTo(from), l.To) {
			all, isLasting = append(all, l), isLasting || samples >= lastingSamples
		}
	}
	for node, s := range v.degraded.slow {
		for i := 0; 2*s.samples >= lastingSamples && i < len(s.to); i++ {
			all, isLasting = append(all, BadLink{From: node, To: s.to[i]}), isLasting || s.isLasting
		}
	}
	if !isLasting {
		return nil
	}
	slices.SortStableFunc(all, func(a, b BadLink) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
	})
	return all
}
