package ids

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/idoracle"
)

// This file has an application whose two instances declare the same recurring records at each start. A series lasts
// about as long as the pause between two starts, so many declarations come after its end.

const (
	// After startsMax starts, an application takes new IDs. That bounds the orders that the oracle has to try.
	startsMax     = 4
	startPauseMax = 1500 * time.Millisecond
	everySecond   = "* * * * * *"
	// traceHeader has the value of a declaration. Instances differ in such headers, and in nothing else.
	traceHeader = "baggage"
)

// declaration is a recurring record as an application's code has it.
type declaration struct {
	id        string
	key       string // may be empty
	partition int32  // of the key
	version   int    // of the payload
	timetable string
	// The record has either a count, or a first time and an end time.
	count            int
	firstMs, untilMs int64
	// A record with a count may have a delay in place of a first time, or compute its first time at each start.
	delay, firstIn time.Duration
}

type application struct {
	*run
	starts  int
	records []declaration
}

func (a *application) newDeclaration(rng *rand.Rand, hasEndTime bool) declaration {
	a.plan.mu.Lock()
	a.plan.declared++
	d := declaration{id: fmt.Sprint("d", a.plan.declared), partition: a.pickPartition(rng), count: newCount(rng)}
	a.plan.mu.Unlock()
	if chance(rng, 40) {
		d.key = d.id
	}
	soon := between(rng, time.Millisecond, raceWaitMax).Truncate(time.Millisecond)
	switch roll := rng.IntN(100); {
	case hasEndTime || roll < 20:
		d.firstMs = time.Now().Add(soon).UnixMilli()
	case roll < 45:
		d.delay = 2 * soon
	case roll < 70:
		d.firstIn = soon
	}
	if hasEndTime {
		d.count, d.untilMs = 0, d.firstMs+between(rng, 500*time.Millisecond, 2*time.Second).Milliseconds()
	}
	d.retime(rng)
	return d
}

func newCount(rng *rand.Rand) int { return 2 + rng.IntN(9) }

// retime chooses another timetable.
func (d *declaration) retime(rng *rand.Rand) {
	all := []string{"200ms", "300ms"}
	if d.firstMs == 0 && d.delay+d.firstIn == 0 && d.count < 5 {
		all = append(all, everySecond)
	}
	all = slices.DeleteFunc(all, func(timetable string) bool { return timetable == d.timetable })
	d.timetable = all[rng.IntN(len(all))]
}

// edit makes the change of a new release, which is often none.
func (a *application) edit(rng *rand.Rand, d *declaration) {
	roll := rng.IntN(100)
	if roll < 25 {
		d.version++
	}
	if roll >= 20 && roll < 45 {
		d.retime(rng)
	}
	if roll >= 30 && roll < 70 && d.count > 0 {
		d.count = []int{newCount(rng), max(d.count-1-rng.IntN(3), 1)}[rng.IntN(2)]
	}
	if roll >= 93 {
		s := step{Op: &idoracle.Op{Kind: idoracle.Cancel, ID: d.id, Door: "deployment"}}
		a.postCancel(rng, s, object{"topic": topic, "id": d.id})
	}
}

// start starts both instances at once. As in a rolling deployment, one of them may still have the previous release.
func (a *application) start(rng *rand.Rand) {
	releases := [2][]declaration{a.records, a.records}
	if a.starts%startsMax == 0 {
		a.records = []declaration{a.newDeclaration(rng, false), a.newDeclaration(rng, true)}
	} else {
		a.records = slices.Clone(a.records)
		for i := range a.records {
			a.edit(rng, &a.records[i])
		}
	}
	releases[0] = a.records
	if a.starts%startsMax == 0 || chance(rng, 80) {
		releases[1] = a.records
	}
	a.starts++
	var instances sync.WaitGroup
	for _, records := range releases {
		own := rand.New(rand.NewPCG(rng.Uint64(), 0))
		instances.Go(func() { a.declare(own, records) })
	}
	instances.Wait()
}

// declare sends the records of one instance. Without a key, a Kafka client chooses any partition, and HTTP none.
func (a *application) declare(rng *rand.Rand, records []declaration) {
	p, usesKafka := &producer{run: a.run}, chance(rng, 60)
	for _, d := range records {
		partition := d.partition
		switch {
		case !usesKafka && d.key == "":
			a.postRecord(rng, a.stepOf(d, "deployment over HTTP"), anyPartition)
		case !usesKafka:
			a.postRecord(rng, a.stepOf(d, "deployment over HTTP"), partition)
		case p.isReady || p.initialize(rng) == nil:
			if d.key == "" {
				partition = a.pickPartition(rng)
			}
			s := a.stepOf(d, fmt.Sprint("deployment over Kafka, partition ", partition))
			p.deliver(rng, partition, []batch{p.batchOf(partition, s)})
		}
	}
}

func (a *application) stepOf(d declaration, door string) step {
	s := step{
		key: d.key, schedule: map[string]string{"id": d.id}, isTraced: true,
		Op: &idoracle.Op{Kind: idoracle.Put, ID: d.id, Door: door, Content: fmt.Sprint("release", d.version)},
	}
	a.plan.mu.Lock()
	s.Value = a.plan.newValue()
	a.plan.mu.Unlock()
	s.payload = a.padded(s.Content)
	s.Rule = idoracle.Rule{Timetable: d.timetable, Count: d.count}
	if d.timetable == everySecond {
		s.Rule.Every, s.schedule["cron"] = time.Second, d.timetable
	} else {
		s.Rule.Every, _ = time.ParseDuration(d.timetable) // The other timetables are durations.
		s.schedule["every"] = d.timetable
	}
	if d.firstIn != 0 {
		d.firstMs = time.Now().Add(d.firstIn).UnixMilli()
	}
	if d.firstMs != 0 {
		s.Rule.First, s.schedule["ts"] = a.timeOf(d.firstMs), fmt.Sprint(d.firstMs)
		s.notBefore = s.Rule.First
		if d.firstIn != 0 { // A first time that is in step keeps the pending run.
			s.notBefore -= s.Rule.Every
		}
	}
	s.Delay = d.delay
	if d.delay != 0 {
		s.schedule["delay"] = fmt.Sprint(d.delay.Milliseconds(), "ms")
	}
	if d.count > 0 {
		s.schedule["count"] = fmt.Sprint(d.count)
	} else {
		s.Rule.Until, s.schedule["until"] = a.timeOf(d.untilMs), fmt.Sprint(d.untilMs)
	}
	s.setOverlap(a.overlapOf(d.id))
	return s
}

// addDeployments counts the edits that have delivered a run, and the declarations that came after the last run of a
// series with a count, or with an end time.
func (all *tally) addDeployments(r *run) {
	var edits, afterCount, afterEnd int
	first, lastRun := map[string]idoracle.Op{}, map[string]idoracle.Time{}
	for _, j := range r.history.Jobs {
		if j.RedrivenFor == "" {
			lastRun[j.ID] = max(lastRun[j.ID], j.Appended)
		}
	}
	for _, o := range r.history.Ops {
		earlier, isRepeated := first[o.ID]
		hasRun := slices.ContainsFunc(r.history.Jobs, func(j idoracle.Job) bool { return j.Value == o.Value })
		if isRepeated && o.Content != "" && o.Acked != 0 {
			all.addRedeclaration(&o, &earlier)
		}
		switch {
		case o.Content == "" || o.Acked == 0:
		case !isRepeated:
			first[o.ID] = o
		case hasRun && (o.Content != earlier.Content || o.Rule != earlier.Rule):
			edits++
		case o.Invoked > lastRun[o.ID] && o.Rule.Count > 0:
			afterCount++
		case o.Invoked > lastRun[o.ID]:
			afterEnd++
		}
	}
	all.add(effect{deployments, "edits"}, edits)
	all.add(effect{deployments, "starts after a count"}, afterCount)
	all.add(effect{deployments, "starts after an end time"}, afterEnd)
}

// addRedeclaration counts the differences that must neither begin a series anew nor move it.
func (all *tally) addRedeclaration(o, earlier *idoracle.Op) {
	for name, differs := range map[string]bool{
		"delays":              o.Delay != 0,
		"new first times":     o.Rule.First != earlier.Rule.First,
		"lower counts":        o.Rule.Count < earlier.Rule.Count,
		"edits without a key": o.Key == "" && o.Content != earlier.Content && strings.Contains(o.Door, "Kafka"),
	} {
		n := 0
		if differs {
			n = 1
		}
		all.add(effect{deployments, name}, n)
	}
}
