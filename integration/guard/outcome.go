package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// What the victim and new clients may suffer. A server on a machine of its own stays far below the
// floors. They are there for one that shares two cores with its clients and with other work: there
// the slowest hundredth of a quiet producer's records takes 5 ms in one second and 50 ms in the
// next, and five times a lucky second would be no measure.
const (
	slowerMax     = 5
	victimFloor   = 100 * time.Millisecond
	newcomerFloor = 100 * time.Millisecond
)

// Columns of the printed table.
const nameColumns = 29

var heading = fmt.Sprintf("%-*s %19s %19s %8s %6s %6s", nameColumns, "", "victim's p99",
	"new client waits", "memory", "cores", "others")

// span is a stretch of time.
type span struct{ from, to time.Time }

// in returns the waits that began within the span, as far as they lie in it, shortest first.
func (s span) in(waits []wait) (took []time.Duration) {
	for _, w := range waits {
		if !w.since.Before(s.from) && w.since.Before(s.to) {
			took = append(took, min(w.took, s.to.Sub(w.since)))
		}
	}
	slices.Sort(took)
	return took
}

// compared is how long somebody waited in peace and beside the clumsy clients.
type compared struct{ quiet, hurt []time.Duration }

func compare(waits []wait, quiet, hurt span) compared {
	return compared{quiet.in(waits), hurt.in(waits)}
}

// p99 returns the wait that one of a hundred exceeds.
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

// outcome is what a run of a row has shown.
type outcome struct {
	victim, newcomer compared
	peakBytes        atomic.Int64 // resident memory of the server
	cores, others    float64      // kept busy meanwhile, by the server and by other programs
	did              string       // by the clumsy clients
	strict           bool         // victimFloor does not apply
	broken           error        // service or data: the server ended, a record is lost
}

// slow names waits that are too long.
func (o *outcome) slow() error {
	var errs []error
	was, is := p99(o.victim.quiet), p99(o.victim.hurt)
	most := slowerMax * was
	if !o.strict {
		most = max(most, victimFloor)
	}
	if is > most {
		errs = append(errs, fmt.Errorf("the victim's p99 is %s, at most %s is right", ms(is), ms(most)))
	}
	was, is = longest(o.newcomer.quiet), longest(o.newcomer.hurt)
	if most := max(slowerMax*was, newcomerFloor); is > most {
		errs = append(errs, fmt.Errorf("a new client waited %s, at most %s is right", ms(is), ms(most)))
	}
	return errors.Join(errs...)
}

// err is nil for a row that is ok.
func (o *outcome) err() error {
	if o.broken != nil {
		return o.broken // Its waits say nothing, or nothing more.
	}
	return o.slow()
}

// line is the row's line of the table.
func (o *outcome) line(name string) string {
	end := verdict(o.err())
	if o.did != "" {
		end += " (" + o.did + ")"
	}
	return fmt.Sprintf("%-*s %8s > %8s %8s > %8s %5d MB %6.2f %6.2f  %s", nameColumns, name,
		ms(p99(o.victim.quiet)), ms(p99(o.victim.hurt)), ms(longest(o.newcomer.quiet)),
		ms(longest(o.newcomer.hurt)), o.peakBytes.Load()>>20, o.cores, o.others, end)
}

func verdict(err error) string {
	if err == nil {
		return "ok"
	}
	return "SHORT: " + strings.ReplaceAll(err.Error(), "\n", "; ")
}

func ms(d time.Duration) string { return fmt.Sprintf("%.0f ms", d.Seconds()*1e3) }
