package main

import (
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// headerTs is the control header that names a due time, headerID the one that names a record.
const (
	headerTs = "chronos-schedule-ts"
	headerID = "chronos-schedule-id"
	// headerMessageID names a sending.
	headerMessageID = "chronos-message-id"
)

// scheduleBytes is the value of each scheduled record.
const scheduleBytes = 100

// dueAhead returns headers with due times at random within a day, from an hour ahead on.
func dueAhead() func() headerList {
	rng := rand.New(rand.NewPCG(2, 3))
	from := time.Now().Add(time.Hour).UnixMilli()
	return func() headerList { return dueHeader(from + rng.Int64N(24*3600*1000)) }
}

func dueHeader(ms int64) headerList {
	return headerList{{Key: headerTs, Value: strconv.AppendInt(nil, ms, 10)}}
}

// pendingNameBytes is the length of a record's name.
const pendingNameBytes = 16

// nameOf is a name of pendingNameBytes for each number, in no order: names are often random.
func nameOf(i uint64) []byte {
	var raw [pendingNameBytes / 2]byte
	binary.BigEndian.PutUint64(raw[:], i*0x9e3779b97f4a7c15)
	return hex.AppendEncode(nil, raw[:])
}

// messageIDs gives each record an id of its own, as long as those of names.
func messageIDs() func() headerList {
	i := uint64(0)
	return func() headerList {
		i++
		return headerList{{Key: headerMessageID, Value: nameOf(i)}}
	}
}

// halfScheduled lets every other record wait, so that each batch has both kinds.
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
		return append(due(), kgo.RecordHeader{Key: headerID, Value: nameOf(uint64(last))})
	}
}
