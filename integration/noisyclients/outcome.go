package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// Latency under load may rise to slowerMax times the baseline or to a fixed floor, whichever is
// higher. A server on a dedicated machine stays far below the floors. They are needed when the
// server shares two cores with its clients and other work. There, the baseline p99 varies between 5
// ms and 50 ms from one second to the next, so a multiple of it is not a reliable limit.
const (
	slowerMax   = 5
	victimFloor = 100 * time.Millisecond
	probeFloor  = 100 * time.Millisecond
)

// errStalled means that a limit was exceeded only by time in which the witness waited too. That
// proves nothing about the server, unless it recurs.
var errStalled = errors.New("the whole machine stalled")

// Columns of the printed table.
const nameColumns = 29

var heading = fmt.Sprintf("%-*s %19s %19s %8s %8s %6s %6s", nameColumns, "", "victim's p99",
	"new client waits", "stall", "memory", "cores", "others")

// span is a time interval.
type span struct{ from, to time.Time }

// in returns the sorted durations of the waits that began in s, cut off at the end of s.
func (s span) in(waits []wait) (took []time.Duration) {
	for _, w := range waits {
		if !w.since.Before(s.from) && w.since.Before(s.to) {
			took = append(took, min(w.took, s.to.Sub(w.since)))
		}
	}
	slices.Sort(took)
	return took
}

// latencies holds the sorted waits without and with the noisy clients.
type latencies struct {
	baseline, loaded []time.Duration
	unstalled        []time.Duration // loaded, less the time in which the whole machine stalled
}

func compare(waits []wait, baseline, loaded span, stalls []span) latencies {
	return latencies{baseline.in(waits), loaded.in(waits), loaded.in(without(waits, stalls))}
}

// p99 returns the 99th percentile.
func p99(sorted []time.Duration) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[len(sorted)*99/100]
}

func longest(sorted []time.Duration) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[len(sorted)-1]
}

// outcome is the result of running a scenario.
type outcome struct {
	victim, probe latencies
	stall         time.Duration // the witness's longest round while the noisy clients ran
	peakBytes     atomic.Int64  // resident memory of the server
	cores, others float64       // CPU cores used by the server and by other programs
	summary       string        // event counts of the noisy clients
	strict        bool          // victimFloor does not apply
	broken        error         // a failure other than latency, such as a crash or a lost record
}

// checkLatency returns an error for each latency above its limit.
func (o *outcome) checkLatency(victim, probe []time.Duration) error {
	var errs []error
	was, is := p99(o.victim.baseline), p99(victim)
	limit := slowerMax * was
	if !o.strict {
		limit = max(limit, victimFloor)
	}
	if is > limit {
		errs = append(errs,
			fmt.Errorf("the victim's p99 is %s, at most %s is allowed", ms(is), ms(limit)))
	}
	was, is = longest(o.probe.baseline), longest(probe)
	if limit := max(slowerMax*was, probeFloor); is > limit {
		errs = append(errs,
			fmt.Errorf("a new client waited %s, at most %s is allowed", ms(is), ms(limit)))
	}
	return errors.Join(errs...)
}

// err returns nil if the scenario passed.
func (o *outcome) err() error {
	if o.broken != nil {
		return o.broken // After such a failure, the latencies add no information.
	}
	err := o.checkLatency(o.victim.loaded, o.probe.loaded)
	if err != nil && o.checkLatency(o.victim.unstalled, o.probe.unstalled) == nil {
		return fmt.Errorf("%w: %w", errStalled, err)
	}
	return err
}

// line formats the outcome as a row of the printed table.
func (o *outcome) line(name string) string {
	end := verdict(o.err())
	if o.summary != "" {
		end += " (" + o.summary + ")"
	}
	return fmt.Sprintf("%-*s %8s > %8s %8s > %8s %8s %5d MB %6.2f %6.2f  %s", nameColumns, name,
		ms(p99(o.victim.baseline)), ms(p99(o.victim.loaded)), ms(longest(o.probe.baseline)),
		ms(longest(o.probe.loaded)), ms(o.stall), o.peakBytes.Load()>>20, o.cores, o.others, end)
}

func verdict(err error) string {
	if err == nil {
		return "ok"
	}
	cause := strings.ReplaceAll(err.Error(), "\n", "; ")
	if errors.Is(err, errStalled) {
		return "no verdict: " + cause
	}
	return "FAIL: " + cause
}

func ms(d time.Duration) string { return fmt.Sprintf("%.0f ms", d.Seconds()*1e3) }
