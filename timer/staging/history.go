package staging

import (
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file stores the payloads of package history in command and settlement batches. A payload is
// the key of the batch's only record. Versions without history never read that key, so they take
// such a batch for an ordinary one.

// archiveSequence is the base sequence of an archive, so that its header identifies it. The field
// has no meaning in a batch without a producer ID.
const archiveSequence batch.Sequence = -0x48495354

// WithHistory returns a command or settlement batch that was just built, with a payload added. It
// returns b if there is no payload.
func WithHistory(b batch.Batch, payload []byte) batch.Batch {
	if len(payload) == 0 {
		return b
	}
	value, err := valueOfKind(b, b.Kind())
	invariant.Check(err == nil, "history is added to a malformed batch: %v", err)
	return singleFrame(b.Kind(), b.MaxTimestamp()).sealRecord(payload, value)
}

// BuildArchive returns a batch without commands that cleaning keeps for the sake of its payload.
func BuildArchive(now UnixMs, payload []byte) batch.Batch {
	f := singleFrame(batch.KindCommand, now)
	f.sequence = archiveSequence
	return f.sealRecord(payload, []byte{commandsVersion, 0})
}

// IsArchive reports whether a batch header is that of an archive that cleaning has not emptied.
func IsArchive(b batch.Batch) bool {
	return b.Kind() == batch.KindCommand && b.BaseSequence() == archiveSequence && b.Count() > 0
}

// HistoryOf returns the payload of a command or settlement batch whose CRC was checked, or nil. It
// aliases b. ReadCommands and ReadSettlement report a malformed batch.
func HistoryOf(b batch.Batch) []byte {
	if b.Count() != 1 {
		return nil
	}
	rec, _, err := batch.ParseRecord(b.Records())
	if err != nil {
		return nil
	}
	return rec.Key
}
