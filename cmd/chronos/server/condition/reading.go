package condition

import (
	"fmt"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/log/space"
)

// Level is the severity of a condition. The metric chronos_condition exports the numeric values, so
// they must not change.
type Level int

const (
	// Fine means that the condition is not active.
	Fine Level = iota
	// Near is a warning: no requests are rejected yet.
	Near
	// Failing means that some work is rejected, delayed or not served.
	Failing
	// Stuck is a failure that a restart of the process resolves, and that lasts until then.
	Stuck
)

// String returns the name of the level. The text is part of the HTTP API and must not be reworded.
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
	return fmt.Errorf("unknown condition level %q", text)
}

// Reading is one observation of a health condition.
type Reading struct {
	Name string // stable name of the condition, in snake_case
	// Level is the severity of this observation alone. HoldLevel provides hysteresis: it is the
	// severity under the lower thresholds at which a condition clears. An active condition does not
	// drop below HoldLevel, but HoldLevel never raises it.
	Level, HoldLevel Level
	Summary          string // describes the problem and the measured values; no final period
	Remedy           string // tells the operator what to do; no final period
}

// Limit is the current and the maximum usage of a resource.
type Limit struct {
	Name      string // name of the condition
	Title     string // names the resource for people: "Kafka connections"
	Used, Max int64  // a Max of 0 means unlimited
	Bytes     bool   // Used and Max are sizes, not counts
	Refused   bool   // a shortage has just caused a rejection, regardless of Used
	Suffix    string // follows "3 of 4" in the summary: "Kafka connections are open"
	Remedy    string // what to do when the limit is near or reached
}

// Usage thresholds in percent. The first value of each pair raises the level, and usage must fall
// below the second to lower it again.
const (
	nearPercent, nearEndPercent       = 80, 75
	reachedPercent, reachedEndPercent = 100, 95
)

// Ratio returns Used divided by Max, or 0 if there is no limit.
func (l Limit) Ratio() float64 {
	if l.Max <= 0 {
		return 0
	}
	return float64(l.Used) / float64(l.Max)
}

// Reading compares the usage with the thresholds.
func (l Limit) Reading() Reading {
	percent := 100 * l.Ratio()
	text := func(n int64) string { return fmt.Sprint(n) }
	if l.Bytes {
		text = flagvalue.RoundedSize
	}
	return Reading{
		Name:      l.Name,
		Level:     levelOf(percent >= nearPercent, l.Refused || percent >= reachedPercent),
		HoldLevel: levelOf(percent >= nearEndPercent, l.Refused || percent >= reachedEndPercent),
		Summary:   fmt.Sprintf("%s of %s %s", text(l.Used), text(l.Max), l.Suffix),
		Remedy:    l.Remedy,
	}
}

// Space is the disk space of the file system that holds a data directory.
type Space struct {
	Free, Total int64 // bytes; Total is 0 if unknown
	// Refused is set if a write has just failed for lack of space. An exhausted disk quota causes this
	// without showing in Free.
	Refused bool
	// Level is that of the server's disk reserve, which Free excludes.
	Level space.Level
	// DeadJobs names the queues whose dead jobs take much of the disk. It may be empty.
	DeadJobs string
}

// A disk is nearly full when less than a tenth of it is free. nearFreeBytesMax caps that threshold,
// because a tenth of a large disk lasts a long time. A disk is full below fullFreeBytes, where the
// next write may not fit. "Nearly full" clears at 1.25 times its threshold, and "full" at 4 times.
const (
	nearFreeDivisor  = 10
	nearFreeBytesMax = 10 << 30
	fullFreeBytes    = 2 << 20
)

// Limit returns the disk space in the form of the other limits. Its thresholds do not apply.
func (s Space) Limit() Limit {
	r := s.Reading()
	return Limit{
		Name: r.Name, Title: "Disk space", Used: s.Total - s.Free, Max: s.Total, Bytes: true,
		Remedy: r.Remedy,
	}
}

// Reading compares the usage with the thresholds.
func (s Space) Reading() Reading {
	known := s.Total > 0
	near := min(s.Total/nearFreeDivisor, nearFreeBytesMax)
	full := s.Level >= space.Full || s.Refused || known && s.Free < fullFreeBytes
	r := Reading{
		Name:      "disk_space",
		Level:     levelOf(known && s.Free < near, full),
		HoldLevel: levelOf(known && s.Free < near+near/4, full || known && s.Free < 4*fullFreeBytes),
		Summary: fmt.Sprintf("the disk is nearly full: %s of %s are free",
			flagvalue.RoundedSize(s.Free), flagvalue.RoundedSize(s.Total)),
		Remedy: "shorten a retention, delete records or a topic, or free space on the disk of the data " +
			"directory; a shorter retention also deletes unread records; " +
			"a full disk refuses records until then, but loses none",
	}
	switch {
	case s.Level == space.Exhausted:
		r.Summary = "the disk is full and its reserve is nearly spent, so records, offset commits, " +
			"acknowledgements and cancellations are refused"
	case s.Level < space.Full && s.Refused && s.Free >= fullFreeBytes:
		r.Summary = fmt.Sprintf(
			"records were just rejected for lack of disk space, although %s of %s are "+
				"free; a disk quota may be exhausted", flagvalue.RoundedSize(s.Free),
			flagvalue.RoundedSize(s.Total))
	case full:
		r.Summary = fmt.Sprintf("the disk is full and records are refused: %s of %s are free",
			flagvalue.RoundedSize(s.Free), flagvalue.RoundedSize(s.Total))
	}
	if s.DeadJobs != "" {
		r.Summary += "; dead jobs take " + s.DeadJobs
		r.Remedy += "; retention keeps dead jobs until you redrive or drop them, or run chronos queue " +
			"config with --dead-letter-retention"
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
