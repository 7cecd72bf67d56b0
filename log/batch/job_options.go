package batch

import (
	"bytes"
	"strconv"
)

// The server adds these headers to a delivered record that was scheduled with the matching option.
// Package timer writes them, and share groups read them.
const (
	// HeaderJobName holds the schedule ID.
	HeaderJobName = "chronos-job-name"
	// HeaderJobDeadline holds the value of chronos-schedule-expire-ts, in decimal Unix milliseconds.
	HeaderJobDeadline = "chronos-job-deadline"
	// HeaderJobOverlap holds the overlap policy, unless that is OverlapAllow.
	HeaderJobOverlap = "chronos-job-overlap"
)

// JobOptions are the schedule options of a delivered record. The slices alias the record.
type JobOptions struct {
	// Name is the schedule ID, or nil.
	Name []byte
	// Position is the value of HeaderPosition. Series is the same in all runs of a recurring record.
	// It is the position without its occurrence.
	Position, Series []byte
	// Deadline is the time after which the job must not start, or 0.
	Deadline UnixMs
	Overlap  Overlap
}

// ReadJobOptions returns the options of a stored record. Deadline and Overlap apply only if the
// record's batch reports HasJobOptions, because a client may have copied the headers from another
// record.
func ReadJobOptions(r Record) (o JobOptions) {
	_ = r.EachHeader(func(name, value []byte) bool { // The headers of a stored record are valid.
		if value == nil {
			return true
		}
		switch string(name) {
		case HeaderJobName:
			o.Name = value
		case HeaderPosition:
			o.Position, o.Series = value, value[:max(bytes.LastIndexByte(value, '.'), 0)]
		case HeaderJobDeadline:
			ms, _ := strconv.ParseInt(string(value), 10, 64) // Another text means no deadline.
			o.Deadline = UnixMs(ms)
		case HeaderJobOverlap:
			for _, policy := range [...]Overlap{OverlapAllow, OverlapWait, OverlapSkip} {
				if string(value) == policy.String() {
					o.Overlap = policy
				}
			}
		}
		return true
	})
	return o
}

// IsJobHeader reports whether ReadJobOptions takes a job option from a header of this name.
// Delivery removes such headers from the produced record, because they describe an earlier
// delivery.
func IsJobHeader(name []byte) bool {
	switch string(name) {
	case HeaderJobName, HeaderJobDeadline, HeaderJobOverlap:
		return true
	default:
		return false
	}
}
