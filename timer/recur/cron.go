package recur

import (
	"hash/maphash"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	cron "github.com/netresearch/go-cron"
)

// Cron is a cron expression, or an interval of calendar days, in a time zone. The zero value has no
// occurrence.
type Cron struct {
	grid dayGrid // set for an interval; the cron fields are then unused

	// These fields are bit sets of the matching values. Sunday is bit 0.
	seconds, minutes uint64
	hours            uint32
	days             uint32
	months           uint16
	weekdays         uint8
	years            yearSet
	// These fields are the items of the day of month and of the day of week that use L, W or #.
	dayItems     []cron.DomConstraint
	weekdayItems []cron.DowConstraint

	anyDay, anyWeekday bool // the day of the month or of the week is "*"
	// wildcardHours is set if the hour field is a wildcard. Every instant with a matching local time
	// is then an occurrence. Otherwise each matching local time occurs exactly once per date.
	wildcardHours bool
	zone          *time.Location
}

// grammar parses the fields into bit sets. The library's own scheduling is not used, because it
// skips or repeats times at daylight saving changes.
var grammar = cron.MustNewParser(cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom |
	cron.Month | cron.Dow | cron.Descriptor | cron.Extended)

// star is the bit by which the parser marks a field that is "*".
const star = 1 << 63

// Parse parses a cron expression or the output of EveryDays in the named time zone. An empty zone
// means UTC. Any error is an *Error.
func Parse(text, zone string) (Cron, error) {
	slot := &recent[maphash.Comparable(recentSeed, [2]string{text, zone})%uint64(len(recent))]
	if p := slot.Load(); p != nil && p.text == text && p.zone == zone {
		return p.cron, nil
	}
	c, err := parseUncached(text, zone)
	if err == nil {
		slot.Store(&parsedCron{strings.Clone(text), strings.Clone(zone), c})
	}
	return c, err
}

// recent caches results of Parse, because a million records may share a few expressions.
var (
	recent     [1024]atomic.Pointer[parsedCron]
	recentSeed = maphash.MakeSeed()
)

type parsedCron struct {
	text, zone string
	cron       Cron
}

func parseUncached(text, zone string) (Cron, error) {
	if grid, ok := parseDays(text); ok {
		location, err := zoneOf(zone)
		return Cron{grid: grid, zone: location}, err
	}
	own, problem := translate(text)
	if problem != "" {
		return Cron{}, &Error{Reason: quoted(text) + problem}
	}
	c, problem := parseFields(own)
	if problem == "" {
		var err error
		c.zone, err = zoneOf(zone)
		if err != nil {
			return Cron{}, err
		}
		return c, nil
	}
	if own == text {
		if advice := eventBridgeAdvice(text); advice != "" {
			problem = " is not a cron, whose six fields start with the second; " + advice
		}
	}
	return Cron{}, &Error{Reason: quoted(text) + problem}
}

// parseFields parses a translated expression. problem is as in splitText.
func parseFields(text string) (_ Cron, problem string) {
	text, years, problem := cutYears(text)
	if problem != "" {
		return Cron{}, problem
	}
	fields, problem := splitText(text)
	if problem != "" {
		return Cron{}, problem
	}
	parsed, err := grammar.Parse(parserInput(fields))
	if err != nil {
		return Cron{}, parserProblem(err)
	}
	spec, ok := parsed.(*cron.SpecSchedule)
	if !ok { // splitText has already rejected the other kinds of schedule.
		return Cron{}, " is not a cron" + wantCron
	}
	c := Cron{
		seconds:       spec.Second &^ star,
		minutes:       spec.Minute &^ star,
		hours:         uint32(spec.Hour &^ star),
		days:          uint32(spec.Dom &^ star),
		months:        uint16(spec.Month &^ star),
		weekdays:      uint8(spec.Dow &^ star),
		years:         years,
		dayItems:      spec.DomConstraints,
		weekdayItems:  spec.DowConstraints,
		anyDay:        spec.Dom&star != 0,
		anyWeekday:    spec.Dow&star != 0,
		wildcardHours: spec.Hour&star != 0,
	}
	if len(fields) >= minFields {
		c.wildcardHours = isWildcard(fields[len(fields)-hourFromEnd]) // The parser misses "*/2".
	}
	return c, c.neverMatches()
}

// outOfRange matches the parser's errors about a limit, which call even one number a range.
var outOfRange = regexp.MustCompile(`^[a-z ]+ \((\d+)\) (above maximum|below minimum) \((\d+)\)`)

// parserProblem explains an error of the parser. A number out of range needs no advice on fields.
func parserProblem(err error) string {
	switch m := outOfRange.FindStringSubmatch(err.Error()); {
	case m == nil:
		return " is not a cron (" + parserMessage(err) + ")" + wantCron
	case m[2] == "above maximum":
		return " is not a cron: " + m[1] + " is too large; write at most " + m[3]
	default:
		return " is not a cron: " + m[1] + " is too small; write at least " + m[3]
	}
}

// neverMatches returns an error text if none of the selected days exists in any selected month, and
// otherwise "". Every other expression without years matches within 40 years, the longest time
// between two 29ths of February on the same day of the week.
func (c *Cron) neverMatches() string {
	if !c.anyWeekday {
		return "" // Each month has each day of the week, and in some years five times.
	}
	for i, length := range daysIn {
		if c.months>>(i+1)&1 != 0 && c.daysOf(calendarMonth{length: length}) != 0 {
			return ""
		}
	}
	return " never matches, because none of its months has such a day; write a day that exists in " +
		"one of them"
}

// daysIn are the lengths of the months of a leap year.
var daysIn = [12]int{31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31}
