package staging

import (
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// Plan is what Stage needs to know beside the batch.
type Plan struct {
	Now          UnixMs        // the leader's append time
	MaxDelay     time.Duration // the topic's limit on due minus Now; 0 means no limit
	InflateLimit int           // most bytes that the records may inflate to
	// LogAppendTime makes Now the timestamp of the records without control headers, as
	// message.timestamp.type=LogAppendTime asks for. The others get the time of their delivery.
	LogAppendTime bool
	// Names are the topic's control headers.
	Names batch.ControlNames
	// WantNames asks for Info.Names.
	WantNames bool
	// IsDuplicate says whether a message id came before, in this batch as well: it is asked once for
	// each record that has one, in their order. nil: message ids mean nothing.
	IsDuplicate func(id []byte) bool
	// Elsewhere says in which other partitions of the topic a record may wait under an id. nil: there
	// are no others.
	Elsewhere func(id string) []Elsewhere
	// Running has the pending jobs that the batch declares again, by id.
	Running map[string]Running
	// QuotedIDs is that of the schedule: Schedule.HasQuotedIDs.
	QuotedIDs bool
	// Line is the number of the clock.Line that Now is on: if it is not 0, due times that are counted
	// from Now may have to be put off.
	Line uint8
	// Transactional makes the records txn-staged: they wait until their transaction ends: see Release
	// and Plain.
	Transactional bool
	// Parted leaves out the records that are only to be shown: see Plain. Without it they are staged
	// as due at once.
	Parted bool
	// ShowDue has the plain part also take the records that are due at Now, in their place among the
	// others, as far as nothing but their time was asked for.
	ShowDue bool
}

// Info is what was decided about a whole batch.
type Info struct {
	Count  int // records
	DueNow int // records that were due at Now
	// Cancels are the records that cancel another, Duplicates those whose message id came before.
	// Neither is ever shown.
	Cancels, Duplicates int
	Unchanged           int    // declarations that leave a pending job as it is
	Recurs              bool   // a record recurs; only Release sets it
	Doubted             int    // records whose due time may have to be put off
	Plain               int    // those that go to the partition log at once
	MaxDue              UnixMs // latest due time
	// IDs are the hashes of the ids that the records take or cancel: for Schedule.Fence, once they do.
	IDs []uint64
	// Names are the ids that the records take, each once, if they are wanted.
	Names map[string]struct{}
	// Elsewhere says that other partitions have to be told of records, once the batch is durable: see
	// TellsOf.
	Elsewhere bool
}

// Waits returns how many records wait for their time, or for the end of their transaction.
func (i *Info) Waits() int64 {
	return int64(i.Count - i.Cancels - i.Duplicates - i.Unchanged - i.Plain)
}

// Stage appends to dst the staged batch that src becomes: the same records, not compressed, each
// with the decision about it as its last header. Producer, sequence, timestamps and count are kept.
// It returns the appended part, or an error with which nothing may be written: a *batch.RecordError
// names the record that is refused and says what to send instead. src must have passed
// batch.CheckFromClient.
func Stage(dst []byte, src batch.Batch, p Plan) (batch.Batch, Info, error) {
	var r batch.Reader
	if err := r.Reset(src, p.InflateLimit); err != nil {
		return nil, Info{}, err
	}
	defer r.Close()
	return StageFrom(dst, src, &r, p)
}

// StageFrom is Stage for a caller that has src open in r already, at its first record: a compressed
// batch is then inflated only once for the walk that found the control headers and for staging.
func StageFrom(
	dst []byte, src batch.Batch, r *batch.Reader, p Plan,
) (batch.Batch, Info, error) {
	start := len(dst)
	dst = slices.Grow(dst, len(src)+src.Count()*(decisionHeaderBytes+2))
	dst = beginBatch(dst)
	info, left := Info{MaxDue: entry.MinKey.Due}, 0
	for {
		rec, ok, err := r.Next()
		if err != nil {
			return nil, Info{}, err
		}
		if !ok {
			break
		}
		d, err := decide(rec, src, &p)
		if err != nil {
			return nil, Info{}, &batch.RecordError{Index: info.Count, Err: err}
		}
		if int(rec.OffsetDelta) != info.Count {
			return nil, Info{}, &batch.RecordError{Index: info.Count, Err: fmt.Errorf(
				"%w: its offset delta is %d", batch.ErrInvalid, rec.OffsetDelta)}
		}
		info.Count++
		info.MaxDue = max(info.MaxDue, d.Due)
		if d.id != nil {
			info.IDs = append(info.IDs, HashID(d.id))
		}
		info.name(&d, &p)
		info.Elsewhere = info.Elsewhere || d.endsElsewhere()
		info.doubt(&d)
		if p.Transactional {
			if rec, d, ok, err = stageForTxn(rec, d, &info); err != nil {
				return nil, Info{}, err
			}
			if !ok {
				left++
				continue
			}
		} else if p.Parted && d.isPlain() {
			info.Plain, left = info.Plain+1, left+1
			continue
		} else if p.ShowDue && d.isShowable() {
			info.Plain, dst = info.Plain+1, appendShown(dst, rec, &d)
			continue
		}
		dst = appendStaged(dst, rec, &d)
		if d.Flags&FlagDueNow != 0 {
			info.DueNow++
		}
	}
	if info.Count == 0 || info.Count != src.Count() {
		return nil, Info{}, fmt.Errorf("%w: the batch has %d records, its header says %d",
			batch.ErrInvalid, info.Count, src.Count())
	}
	if len(dst)-start > batch.MaxBatchBytes {
		return nil, Info{}, fmt.Errorf("%w: %d bytes as a staged batch", batch.ErrTooLarge,
			len(dst)-start)
	}
	b := partFrame(src, &info, p.Transactional).seal(dst[start:])
	if left > 0 {
		resealFrame(b, info.Count-left)
	}
	return b, info, nil
}

// partFrame is the header of what src leaves in the staging log.
func partFrame(src batch.Batch, info *Info, isHeld bool) frame {
	f := stagedFrame(src, info)
	if isHeld {
		f.attributes = batch.KindTransaction.Attributes() | f.attributes&batch.AttrElsewhere
	}
	if info.Plain > 0 {
		f.attributes |= batch.AttrParted
	}
	return f
}

// name notes whether a record is shown, and under which id it waits.
func (i *Info) name(d *Decision, p *Plan) {
	switch {
	case d.Action == ActionCancel:
		i.Cancels++
	case d.unchanged:
		i.Unchanged++
	case d.Action == ActionDrop:
		i.Duplicates++
	case d.id != nil && p.WantNames:
		if i.Names == nil {
			i.Names = map[string]struct{}{}
		}
		i.Names[string(d.id)] = struct{}{}
	}
}

// stagedFrame is the header of the staged batch of src.
func stagedFrame(src batch.Batch, info *Info) frame {
	attributes := batch.KindStaged.Attributes()
	if info.Elsewhere {
		attributes |= batch.AttrElsewhere
	}
	return frame{
		attributes:    attributes,
		count:         info.Count,
		baseTimestamp: src.BaseTimestamp(),
		maxTimestamp:  src.MaxTimestamp(),
		producer:      src.ProducerID(),
		epoch:         src.ProducerEpoch(),
		sequence:      src.BaseSequence(),
	}
}

// appendStaged appends rec with its decision. The record is encoded anew from its fields, so that
// its length and numbers have their shortest form whatever the client chose.
func appendStaged(dst []byte, rec batch.Record, d *Decision) []byte {
	count := int64(rec.Headers.Count) + 1
	n := 1 + varintBytes(rec.TimestampDelta) + varintBytes(int64(rec.OffsetDelta)) +
		bytesBytes(rec.Key) + bytesBytes(rec.Value) +
		varintBytes(count) + len(rec.Headers.Bytes) + d.headerBytes()
	dst = appendVarint(dst, int64(n))
	body := len(dst)
	dst = append(dst, byte(rec.Attributes))
	dst = appendVarint(dst, rec.TimestampDelta)
	dst = appendVarint(dst, int64(rec.OffsetDelta))
	dst = appendBytes(dst, rec.Key)
	dst = appendBytes(dst, rec.Value)
	dst = appendVarint(dst, count)
	dst = append(dst, rec.Headers.Bytes...)
	return d.append(dst, body)
}
