package main

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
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

// The limits of an idShape. Its distinct bytes encode the lowest 48 bits of an ID's number.
const idDistinctBytes, idBytesMax = 8, 255

// idShape is the length of schedule IDs, and that of the prefix which all of them share.
type idShape struct{ bytes, prefix int }

func (s idShape) isValid() bool {
	return s.prefix >= 0 && s.prefix <= s.bytes-idDistinctBytes && s.bytes <= idBytesMax
}

// id maps a number to a unique ID, which looks random after its prefix.
func (s idShape) id(number uint64) []byte {
	if s == (idShape{bytes: load.IDBytes}) {
		return load.RecordID(number)
	}
	id := append(make([]byte, 0, s.bytes+idDistinctBytes), bytes.Repeat([]byte{'p'}, s.prefix)...)
	filler := rand.NewPCG(number, 1)
	for word := number * 0x9e3779b97f4a7c15; len(id) < s.bytes; word = filler.Uint64() {
		var raw [8]byte
		binary.BigEndian.PutUint64(raw[:], word)
		id = base64.RawURLEncoding.AppendEncode(id, raw[2:])
	}
	return id[:s.bytes]
}

// scheduleIDs is like dueAhead, but also gives each record a schedule ID, numbered from last+1.
func (s idShape) scheduleIDs(last int) func() headerList {
	due := dueAhead()
	return func() headerList {
		last++
		return append(due(), kgo.RecordHeader{Key: headerID, Value: s.id(uint64(last))})
	}
}
