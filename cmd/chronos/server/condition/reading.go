package condition

import "fmt"

// Level says how bad a condition is. The numbers are those of the metric, so they stay.
type Level int

const (
	// Fine means that there is nothing to tell.
	Fine Level = iota
	// Near means that nothing is refused yet.
	Near
	// Failing means that something is refused, waits, or is not served.
	Failing
	// Stuck is Failing of a kind that goes on until the process is started again, and ends then.
	Stuck
)

// String returns the level's name, as people and programs are told it.
// The text is part of the HTTP API and must not be reworded.
func (l Level) String() string {
	return [...]string{"fine", "near", "failing", "stuck"}[l]
}

// MarshalText implements encoding.TextMarshaler.
func (l Level) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (l *Level) UnmarshalText(text []byte) error {
	for one := Fine; one <= Stuck; one++ {
		if one.String() == string(text) {
			*l = one
			return nil
		}
	}
	return fmt.Errorf("%q is no level of a condition", text)
}

// Reading is what was found out about one thing that can go wrong.
type Reading struct {
	Name string // the condition's, in small letters with underscores; it stays the same
	// Level is how bad it is by itself. Held, above it or the same, is what a condition that holds
	// already does not fall below: a figure has to get well away from its limit first.
	Level, Held Level
	What        string // a sentence without its period, with figures
	Do          string // what ends it, likewise
}

// Limit is how much there is of something, and how much there may be.
type Limit struct {
	Name      string // of the condition
	Used, Max int64  // a Max of 0 is no limit
	Bytes     bool   // rather than a number of things
	Refused   bool   // something was refused just now for want of it, whatever the figures are
	Of        string // what is counted, with a verb: "Kafka connections are open"
	Do        string // what to do when it is near or reached
}

// Where a limit is near and where it is reached, in percent, and where a condition that holds ends.
const (
	nearPercent, nearEndPercent       = 80, 75
	reachedPercent, reachedEndPercent = 100, 95
)

// Share is how much of the limit is used: 1 is all of it.
func (l Limit) Share() float64 {
	if l.Max <= 0 {
		return 0
	}
	return float64(l.Used) / float64(l.Max)
}

// Reading judges the figures.
func (l Limit) Reading() Reading {
	share := 100 * l.Share()
	text := func(n int64) string { return fmt.Sprint(n) }
	if l.Bytes {
		text = bytesText
	}
	return Reading{
		Name:  l.Name,
		Level: levelOf(share >= nearPercent, l.Refused || share >= reachedPercent),
		Held:  levelOf(share >= nearEndPercent, l.Refused || share >= reachedEndPercent),
		What:  fmt.Sprintf("%s of %s %s", text(l.Used), text(l.Max), l.Of),
		Do:    l.Do,
	}
}

// Space is the room on the disk of a data directory.
type Space struct {
	Free, Total int64 // bytes; a Total of 0 is unknown
	// Refused says that a write has just been refused for want of space, whatever the figures are: a
	// quota shows in none.
	Refused bool
}

// A disk is nearly full when a tenth of it is left, and not more than so much: of a large one, a
// tenth lasts for long. It is full when the next write may not fit. A condition that holds ends
// when a quarter more is free, and four times as much.
const (
	nearFreeShare    = 10
	nearFreeBytesMax = 10 << 30
	fullFreeBytes    = 2 << 20
)

// Reading judges the figures.
func (s Space) Reading() Reading {
	known := s.Total > 0
	near := min(s.Total/nearFreeShare, nearFreeBytesMax)
	full := s.Refused || known && s.Free < fullFreeBytes
	r := Reading{
		Name:  "disk_space",
		Level: levelOf(known && s.Free < near, full),
		Held:  levelOf(known && s.Free < near+near/4, full || known && s.Free < 4*fullFreeBytes),
		What: fmt.Sprintf("the disk is nearly full: %s of %s are free",
			bytesText(s.Free), bytesText(s.Total)),
		Do: "make room on the disk of the data directory, or shorten the retention of topics; " +
			"a full disk refuses records until there is room, and loses none",
	}
	switch {
	case s.Refused && s.Free >= fullFreeBytes:
		r.What = fmt.Sprintf("records were refused just now for want of disk space, though %s of %s "+
			"are free now; a quota may be used up", bytesText(s.Free), bytesText(s.Total))
	case full:
		r.What = fmt.Sprintf("the disk is full and records are refused: %s of %s are free",
			bytesText(s.Free), bytesText(s.Total))
	}
	return r
}

func levelOf(near, reached bool) Level {
	switch {
	case reached:
		return Failing
	case near:
		return Near
	default:
		return Fine
	}
}

// bytesText shows a size to a person, with three digits or so.
func bytesText(n int64) string {
	const units = "KMGTPE"
	if n < 1<<10 {
		return fmt.Sprintf("%d B", n)
	}
	value, unit := float64(n)/(1<<10), 0
	for value >= 1000 && unit < len(units)-1 {
		value, unit = value/(1<<10), unit+1
	}
	if value < 10 {
		return fmt.Sprintf("%.1f %ciB", value, units[unit])
	}
	return fmt.Sprintf("%.0f %ciB", value, units[unit])
}
