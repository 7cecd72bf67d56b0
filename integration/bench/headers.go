package main

import (
	"encoding/binary"
	"encoding/hex"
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

// idBytes is the length of a schedule ID or message ID.
const idBytes = 16

// recordID maps a number to a unique ID. It scrambles the order, because real IDs are often random.
func recordID(i uint64) []byte {
	var raw [idBytes / 2]byte
	binary.BigEndian.PutUint64(raw[:], i*0x9e3779b97f4a7c15)
	return hex.AppendEncode(nil, raw[:])
}

// messageIDs returns a generator that gives each record a unique message ID.
func messageIDs() func() headerList {
	i := uint64(0)
	return func() headerList {
		i++
		return headerList{{Key: headerMessageID, Value: recordID(i)}}
	}
}

// halfScheduled returns a generator that schedules every other record, so that each batch mixes
// scheduled and immediate records.
func halfScheduled() func() headerList {
	due, odd := dueAhead(), false
	return func() headerList {
		if odd = !odd; odd {
			return due()
		}
		return nil
	}
}

// scheduleIDs is like dueAhead, but also gives each record a schedule ID, numbered from last+1.
func scheduleIDs(last int) func() headerList {
	due := dueAhead()
	return func() headerList {
		last++
		return append(due(), kgo.RecordHeader{Key: headerID, Value: recordID(uint64(last))})
	}
}
