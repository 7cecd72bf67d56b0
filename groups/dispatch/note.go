package dispatch

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file encodes the events of jobs as the notes that a partition stores. ../share/FORMAT.md
// specifies them.

const (
	noteVersion = 0
	// A note is about the offsets of one aligned block. Retention drops ranges of any length, so its
	// notes have wide blocks.
	blockOffsets, wideBlockOffsets = 64, 1 << 20
	// NoteBytesMax limits a note. An event has at most eventBytesMax.
	NoteBytesMax, eventBytesMax = 32 << 10, ledger.FailureBytesMax + 64
)

// Note is a value that a partition stores under a key, in addition to the key's earlier notes.
type Note struct {
	Key  int64
	Data []byte
}

// Attempts have keys of their own, so that lists read nothing else, and so that a partition which
// forgets the oldest notes of a busy key keeps the outcomes.
func outcomesKey(offset batch.Offset) int64  { return int64(offset &^ (blockOffsets - 1)) }
func attemptsKey(offset batch.Offset) int64  { return outcomesKey(offset) + 1 }
func retentionKey(offset batch.Offset) int64 { return int64(offset&^(wideBlockOffsets-1)) + 2 }

// keyOfEvent returns the key for the first record of e, and the last offset that has this key.
func keyOfEvent(e *ledger.Event) (key int64, last batch.Offset) {
	switch {
	case e.Kind.IsOfAttempt():
		return attemptsKey(e.First), e.First | (blockOffsets - 1)
	case e.Kind == ledger.EventDropped && e.Why == share.DropRetention:
		return retentionKey(e.First), e.First | (wideBlockOffsets - 1)
	}
	return outcomesKey(e.First), e.First | (blockOffsets - 1)
}

// groupDigest stands for a group ID, which may be far longer than the rest of a note.
type groupDigest uint64

func digestOf(group string) groupDigest {
	sum := sha256.Sum256([]byte(group))
	return groupDigest(binary.BigEndian.Uint64(sum[:]))
}

// author is the queue in which events have happened.
type author struct {
	group       groupDigest
	stateEpoch  share.Token // 0 for a redrive
	leaderEpoch batch.LeaderEpoch
}

// event is a ledger.Event with its author.
type event struct {
	author
	ledger.Event
}

func (e *event) covers(offset batch.Offset) bool { return e.First <= offset && offset <= e.Last }

// appendNotes encodes the events of one key. fit returns the text to store for an event, and is
// called once for each different text of a note.
func appendNotes(notes []Note, key int64, events []event, fit func(*ledger.Event) string) []Note {
	for len(events) > 0 {
		by, at, texts := events[0].author, clock.UnixMs(0), map[string]uint64{}
		b := binary.BigEndian.AppendUint64(append(make([]byte, 0, 48), noteVersion), uint64(by.group))
		b = binary.BigEndian.AppendUint64(b, uint64(by.stateEpoch))
		b = binary.AppendVarint(b, int64(by.leaderEpoch))
		written := uint64(0)
		for len(events) > 0 && events[0].author == by && len(b)+eventBytesMax <= NoteBytesMax {
			e := &events[0].Event
			events = events[1:]
			for _, n := range [...]int64{
				int64(e.Kind), int64(e.Why), int64(e.Attempt), int64(e.First) - key, int64(e.Last - e.First),
				int64(e.At - at), int64(e.Copy),
			} {
				b = binary.AppendVarint(b, n)
			}
			at = e.At
			if number := texts[e.Text]; e.Text == "" || number > 0 {
				b = binary.AppendVarint(b, -int64(number))
				continue
			}
			text := fit(e)
			written++
			if text == e.Text { // A later event may be entitled to the whole text.
				texts[text] = written
			}
			b = append(binary.AppendVarint(b, int64(len(text))), text...)
		}
		notes = append(notes, Note{key, b})
	}
	return notes
}

var errBadNote = errors.New("a note of a share group is truncated or invalid")

// readNote appends the events of a note. It skips what a later release may have added: another
// version, kind or reason.
func readNote(events []event, key int64, b []byte) ([]event, error) {
	const fixedBytes = 17
	if len(b) > 0 && b[0] != noteVersion {
		return events, nil
	}
	if len(b) <= fixedBytes {
		return events, errBadNote
	}
	e, isBad, texts := event{}, false, []string{""}
	e.group = groupDigest(binary.BigEndian.Uint64(b[1:]))
	e.stateEpoch, b = share.Token(binary.BigEndian.Uint64(b[9:])), b[fixedBytes:]
	next := func(lo, hi int64) int64 {
		v, n := binary.Varint(b)
		if isBad = isBad || n <= 0 || v < lo || v > hi; isBad {
			return 0
		}
		b = b[n:]
		return v
	}
	for e.leaderEpoch = batch.LeaderEpoch(next(-1, math.MaxInt32)); len(b) > 0 && !isBad; {
		e.Kind, e.Why = ledger.EventKind(next(0, math.MaxUint8)), share.DropReason(next(0, math.MaxUint8))
		e.Attempt = int16(next(0, math.MaxInt16))
		e.First = batch.Offset(key + next(-blockOffsets, wideBlockOffsets))
		e.Last = e.First + batch.Offset(next(0, wideBlockOffsets))
		e.At += clock.UnixMs(next(math.MinInt64, math.MaxInt64))
		e.Copy = batch.Offset(next(0, math.MaxInt64))
		if n := next(1-int64(len(texts)), math.MaxInt32); n <= 0 {
			e.Text = texts[-n]
		} else if isBad = n > int64(len(b)); !isBad {
			e.Text, b = string(b[:n]), b[n:]
			texts = append(texts, e.Text)
		}
		if !isBad && e.Kind <= ledger.EventPutOff && int(e.Why) < share.DropReasons {
			events = append(events, e)
		}
	}
	if isBad {
		return events, errBadNote
	}
	return events, nil
}
