package main

import (
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
)

// The record headers that carry the due time, the schedule ID and the message ID.
const (
	headerTs        = "chronos-schedule-ts"
	headerID        = "chronos-schedule-id"
	headerMessageID = "chronos-message-id"
)

// scheduleBytes is the value size of a scheduled record.
const scheduleBytes = 100

// dueAhead returns a generator of headers with random due times between 1 and 25 hours from now.
func dueAhead() func() headerList {
	rng := rand.New(rand.NewPCG(2, 3))
	from := time.Now().Add(time.Hour).UnixMilli()
	return func() headerList { return load.DueHeader(from + rng.Int64N(24*3600*1000)) }
}

// messageIDs returns a generator that gives each record a message ID, numbered from last+1.
func messageIDs(last int) func() headerList {
	return func() headerList {
		last++
		return headerList{{Key: headerMessageID, Value: load.RecordID(uint64(last))}}
	}
}

// scheduleIDs is like dueAhead, but also gives each record a schedule ID, numbered from last+1.
func scheduleIDs(last int) func() headerList {
	due := dueAhead()
	return func() headerList {
		last++
		return append(due(), kgo.RecordHeader{Key: headerID, Value: load.RecordID(uint64(last))})
	}
}
