package record

import (
	"strings"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/batch/timetext"
)

// Kind says what a number means as the value of an option.
type Kind int

// A header reads a Duration without a unit as milliseconds, but many people mean seconds. So an
// option needs a unit.
const (
	Text   Kind = iota
	Number      // a count, or a time in Unix milliseconds
	Duration
)

// Option is a control header with its other spellings. A spelling is empty if its interface lacks
// the option.
type Option struct {
	Flag   string // of the commands, and the key in a file of chronos apply
	Field  string // of "schedule" in an HTTP request
	Header string
	Kind   Kind
	// IsOneOff excludes the option from a file that is applied again: a delay would restart the
	// record, and a message ID would drop its changes.
	IsOneOff bool
	Help     string // for chronos schedule put
}

// Options lists all options, in the order of chronos schedule put --help.
var Options = []Option{
	{
		Flag: "in", Field: "in", Header: batch.HeaderScheduleDelay, Kind: Duration, IsOneOff: true,
		Help: "deliver after this delay: 90s, 1h30m or PT15M",
	},
	{
		Flag: "at", Field: "due", Header: batch.HeaderScheduleTs, Kind: Number,
		Help: "deliver at this time: RFC 3339 with a zone, Unix milliseconds, or a local time in --tz",
	},
	{
		Flag: "cron", Field: "cron", Header: batch.HeaderScheduleCron,
		Help: "repeat on a cron expression of 5 to 7 fields, or cron(...)",
	},
	{
		Flag: "start", Field: "start", Header: batch.HeaderScheduleStart, Kind: Number,
		Help: "deliver no run of --cron before this time",
	},
	{
		Flag: "tz", Field: "tz", Header: batch.HeaderScheduleTz,
		Help: "time zone of --cron, days in --every and local times, such as Europe/Berlin " +
			"(default: UTC)",
	},
	{
		Flag: "every", Field: "every", Header: batch.HeaderScheduleEvery, Kind: Duration,
		Help: "repeat at this interval: a duration as in --in",
	},
	{
		Flag: "count", Field: "count", Header: batch.HeaderScheduleCount, Kind: Number,
		Help: "maximum number of deliveries of a recurring record",
	},
	{
		Flag: "until", Field: "until", Header: batch.HeaderScheduleUntil, Kind: Number,
		Help: "stop delivering a recurring record after this time",
	},
	{
		Flag: "overlap", Field: "overlap", Header: batch.HeaderScheduleOverlap,
		Help: "what a share group does with a run while an earlier one is unfinished: allow, wait " +
			"or skip",
	},
	{
		Flag: "max-lateness", Field: "max_lateness", Header: batch.HeaderScheduleMaxLateness,
		Kind: Duration,
		Help: "skip a run that is later than this duration",
	},
	{
		Flag: "jitter", Field: "jitter", Header: batch.HeaderScheduleJitter, Kind: Duration,
		Help: "deliver later by a random part of this duration",
	},
	{
		Flag: "id", Field: "id", Header: batch.HeaderScheduleID,
		Help: "schedule ID, used to replace or cancel the record",
	},
	{
		Flag: "expire", Field: "expire", Header: batch.HeaderScheduleExpireTs,
		Kind: Number, IsOneOff: true,
		Help: "drop the record if it is not delivered by this time",
	},
	{
		Flag: "message-id", Header: batch.HeaderMessageID, IsOneOff: true,
		Help: "message ID, used to deduplicate retries of this command",
	},
	{Field: "parent", Header: batch.HeaderScheduleParent, IsOneOff: true},
	{Field: "cancel", Header: batch.HeaderScheduleCancel, IsOneOff: true},
}

// ByFlag returns the option with the given flag, or the zero value.
func ByFlag(flag string) Option {
	for _, o := range Options {
		if o.Flag == flag {
			return o
		}
	}
	return Option{}
}

// CheckUnit refuses a duration without a unit, which its header would read as milliseconds.
func (o Option) CheckUnit(text string) error {
	if o.Kind != Duration {
		return nil
	}
	return timetext.CheckUnit(text)
}

// FlagHeaders returns the headers for those of the named flags that the command line has.
func FlagHeaders(flags *pflag.FlagSet, names ...string) (all []batch.Header, _ error) {
	for _, name := range names {
		if !flags.Changed(name) {
			continue
		}
		o, text := ByFlag(name), flags.Lookup(name).Value.String()
		if err := o.CheckUnit(text); err != nil {
			return nil, usage.Errorf("--%s: %v", name, err)
		}
		all = append(all, batch.Header{Key: o.Header, Value: []byte(text)})
	}
	return all, nil
}

// ParseHeaders converts the values of --header.
func ParseHeaders(pairs []string) (all []batch.Header, _ error) {
	for _, pair := range pairs {
		name, value, ok := strings.Cut(pair, "=")
		if !ok || name == "" {
			return nil, usage.Errorf("--header %q: want name=value", pair)
		}
		all = append(all, batch.Header{Key: name, Value: []byte(value)})
	}
	return all, nil
}
