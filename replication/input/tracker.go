package input

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// silentAfter is the time without a request after which a route counts as stopped.
	silentAfter = 6 * time.Second
	// A slow commit in the source looks like a slow clock, so only skewedMin rounds in a row count.
	// The finding lasts for skewLifetime without further records.
	skewedMin    = 3
	skewLifetime = time.Hour
)

// Rules are the topic's configs.
type Rules struct {
	Routes []string
	Margin time.Duration
}

// Tracker is the state of one leadership of a partition. It has only the routes of its Rules.
type Tracker struct {
	term   uint64
	routes map[string]*route
}

type route struct {
	// copied is the newest returned ticket, or else the instant at which the route became known.
	copied      Instant
	hasReported bool
	heardAt     time.Duration

	skew     time.Duration // of the source's clock
	skewed   int           // rounds in a row
	skewedAt time.Duration // the ticket of the last of them
}

// NewTracker returns a tracker that lets nothing be delivered until each route has reported.
func NewTracker(term uint64) *Tracker { return &Tracker{term: term, routes: map[string]*route{}} }

func (t *Tracker) routeOf(rules Rules, name string, now Instant) *route {
	if t.routes[name] == nil {
		maps.DeleteFunc(t.routes, func(old string, _ *route) bool {
			return !slices.Contains(rules.Routes, old)
		})
		t.routes[name] = &route{copied: now, heardAt: now.Elapsed}
	}
	return t.routes[name]
}

// Exchange takes a listed route's report, which may be empty, and returns a new ticket. isNews says
// that the horizon may have risen.
func (t *Tracker) Exchange(
	rules Rules, name string, report []byte, now Instant,
) (fresh Ticket, isNews bool) {
	r := t.routeOf(rules, name, now)
	r.heardAt = now.Elapsed
	got, ok := DecodeTicket(report)
	isNews = ok && got.Term == t.term && got.Elapsed <= now.Elapsed &&
		(!r.hasReported || got.Elapsed > r.copied.Elapsed ||
			got.Elapsed == r.copied.Elapsed && got.Wall > r.copied.Wall)
	if isNews {
		r.copied, r.hasReported = got.Instant, true
	}
	return Ticket{Term: t.term, Instant: now}, isNews
}

// Horizon returns the latest due time that may be delivered. The slowest route decides.
func (t *Tracker) Horizon(rules Rules, now Instant) clock.UnixMs {
	horizon := clock.UnixMs(math.MaxInt64)
	for _, name := range rules.Routes {
		r := t.routeOf(rules, name, now)
		if !r.hasReported {
			return 0
		}
		horizon = min(horizon, r.copied.wallAt(now).Add(rules.Margin))
	}
	return horizon
}

// NoteAppendTime takes the source's append time of a record that a listed route is copying. It
// returns a time before which the source cannot have acknowledged that record, or 0.
func (t *Tracker) NoteAppendTime(
	rules Rules, name string, appended clock.UnixMs, now Instant,
) (notBefore clock.UnixMs) {
	r := t.routeOf(rules, name, now)
	if !r.hasReported {
		return 0
	}
	notBefore = r.copied.wallAt(now)
	skew := appended.Sub(min(max(appended, notBefore), now.Wall))
	if skew.Abs() <= rules.Margin {
		r.skewed = 0
	} else if r.skewed == 0 || r.skewedAt != r.copied.Elapsed {
		r.skew, r.skewed, r.skewedAt = skew, min(r.skewed+1, skewedMin), r.copied.Elapsed
	}
	return notBefore
}

// Status describes a route for health and metrics.
type Status struct {
	Route string
	// Wait is the time for which records that fall due have had to wait for the route.
	Wait time.Duration
	// IsSilent is set if the route sends no requests. Otherwise it is behind its source.
	IsSilent bool
	// Skew is the least by which the source's clock is ahead, if that exceeds the margin.
	Skew time.Duration
}

// Statuses returns an entry for each listed route.
func (t *Tracker) Statuses(rules Rules, now Instant) (all []Status) {
	for _, name := range rules.Routes {
		r := t.routeOf(rules, name, now)
		s := Status{
			Route: name, Wait: max(now.Elapsed-r.copied.Elapsed-rules.Margin, 0),
			IsSilent: now.Elapsed-r.heardAt > silentAfter,
		}
		if r.skewed == skewedMin && now.Elapsed-r.skewedAt < skewLifetime {
			s.Skew = r.skew
		}
		all = append(all, s)
	}
	return all
}
