package validator

import (
	"encoding/binary"
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// blamedMax bounds the records that one refusal lists. A request can have millions of small
// records, and the response has a message for each listed one.
const blamedMax = 100

// RecordRules holds what the records of a batch are checked against.
type RecordRules struct {
	Config    *metadata.TopicConfig
	Clock     *clock.Guard
	Now       clock.UnixMs
	Partition interface{ Name() string }
	IsCopy    bool // the server copies accepted records, whose sizes and timestamps are not limited
}

// CheckRecords applies the topic's rules for single records. sum is nil if the batch has not been
// walked, and only the timestamps in its header are then checked. See BlamedRecords for the error.
func (v *Validator) CheckRecords(
	b batch.Batch, sum *batch.ControlSummary, rules RecordRules, limits *Limits,
) error {
	if err := rules.checkBatch(b, sum); err != nil {
		return &recordsError{cause: err, records: v.blame(b, rules, limits)}
	}
	return nil
}

// checkBatch reads no record, so that a valid batch costs no further pass.
func (r RecordRules) checkBatch(b batch.Batch, sum *batch.ControlSummary) error {
	if sum == nil {
		return r.checkTimes(b.BaseTimestamp(), b.MaxTimestamp())
	}
	if err := r.checkSize(b, sum.Largest); err != nil {
		return &batch.RecordError{Index: sum.LargestAt, Err: err}
	}
	if sum.NullKeys > 0 && r.Config.CleanupCompact {
		return fmt.Errorf("%s due to %d record errors in total: %w", keylessLead, sum.NullKeys,
			keylessError(r.Partition.Name()))
	}
	return r.checkTimes(sum.MinTimestamp, sum.MaxTimestamp)
}

func (r RecordRules) checkRecord(b batch.Batch, record batch.Record, bytes int) error {
	if err := r.checkSize(b, bytes); err != nil {
		return err
	}
	if record.Key == nil && r.Config.CleanupCompact {
		return keylessError(r.Partition.Name())
	}
	return r.checkTimes(b.Timestamp(record), b.Timestamp(record))
}

func (r RecordRules) checkSize(b batch.Batch, bytes int) error {
	if r.IsCopy || b.Codec() == compression.None || int64(bytes) <= r.Config.MaxDecompressedBytes {
		return nil
	}
	return fmt.Errorf("%w: it has %d bytes, the topic's %s is %d", batch.ErrInvalid, bytes,
		metadata.ConfigMaxDecompressedBytes, r.Config.MaxDecompressedBytes)
}

func (r RecordRules) checkTimes(earliest, latest clock.UnixMs) error {
	if r.IsCopy {
		return nil
	}
	return checkTimestamps(r.Clock, [2]clock.UnixMs{earliest, latest}, r.Config, r.Now)
}

// blame lists the records that break any rule, because a producer may send all others again. It
// lists none if the batch cannot be read.
func (v *Validator) blame(
	b batch.Batch, rules RecordRules, limits *Limits,
) (blamed []batch.RecordError) {
	var r batch.Reader
	_, release, err := v.Walk(&r, b, rules.Config, limits) // Walk bounds and charges the work.
	defer release()
	defer r.Close()
	if err != nil {
		return nil
	}
	for rest := r.Records(); len(blamed) < blamedMax; {
		record, ok, err := r.Next()
		if err != nil || !ok {
			break
		}
		bytes, prefix := binary.Varint(rest) // Walk has checked the lengths.
		rest = rest[prefix+int(bytes):]
		if err := rules.checkRecord(b, record, int(bytes)); err != nil {
			blamed = append(blamed, batch.RecordError{Index: r.Index(), Err: err})
		}
	}
	return blamed
}
