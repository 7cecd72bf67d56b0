package staging

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file converts a client's batch to its form in the staging log. Control headers are the
// chronos-* record headers that the server acts on. A decision is the header in which the leader
// stores a staged record's action, due time and options.

// Plan holds the time, topic configuration and lookups that Stage needs.
type Plan struct {
	// IsLocal means that an OperatorCancellation must not reach the topic's other partitions.
	IsLocal      bool
	Now          UnixMs        // the leader's append time
	MaxDelay     time.Duration // the topic's limit on due minus Now; 0 means no limit
	InflateLimit int           // maximum decompressed size of the records
	// DueFrom replaces Now as the append time of the records that are due at Now, if it is later.
	// Relayed records get it only from their Commit.
	DueFrom UnixMs
	// LogAppendTime sets the timestamp of records without control headers to Now, for
	// message.timestamp.type=LogAppendTime. Scheduled records always get their delivery time.
	LogAppendTime bool
	// Names holds the topic's control header names.
	Names batch.ControlNames
	// WantIDs makes Stage fill Info.ScheduleIDs.
	WantIDs bool
	// IsDuplicate reports whether a message ID was seen before, including earlier in this batch. It is
	// called once for each record with a message ID, in order. If it is nil, message IDs are ignored.
	IsDuplicate func(id []byte) bool
	// FindSuperseded returns the other partitions of the topic that may hold a pending record with the
	// ID. It is nil if there are no other partitions.
	FindSuperseded func(id string) []SupersededRef
	// FindVoids is nil if no record of the batch can void a job.
	FindVoids FindVoids
	// Running holds the pending jobs that the batch declares again, by schedule ID.
	Running map[string]Running
	// Declarations has the declarations with which those were looked up.
	Declarations Declarations
	// Orphans says for each record with a parent whether a cancellation has reached that job. It is
	// nil if no record has one.
	Orphans map[Successor]bool
	// MayContinue is for a prediction without Running. The cron of a declaration may then be that of
	// a pending job, and need not pass recur.CheckNew.
	MayContinue bool
	// QuotedIDs is set if pending records may have IDs in JSON quotes, as older versions stored them.
	// See Schedule.HasQuotedIDs.
	QuotedIDs bool
	// ClockEpoch is the clock epoch of Now if the clock is untrusted, and otherwise 0. If it is set,
	// due times relative to Now may be postponed later.
	ClockEpoch uint8
	// JitterSeed must differ between the batches that are staged at the same Now, in any partition.
	JitterSeed uint64
	// ExtraRun, if set, applies to each single record that has control headers and no schedule ID.
	ExtraRun *ExtraRun
	// Owner is stored with each recurring record.
	Owner Owner
	// AsRequests stages every record as an ActionRequest. Each must have passed run.CheckRecord.
	AsRequests bool
	// Transactional makes the records txn-staged, so that they take effect only when their transaction
	// commits. See Release and Plain.
	Transactional bool
	// Relayed may be set together with Transactional.
	Relayed *Relayed
	// Split omits the unscheduled records, which Plain then returns for the partition log. Otherwise
	// they are staged as due now.
	Split bool
	// InlineDue also leaves records to Plain that are due at Now and have no schedule options. They
	// keep their order among the unscheduled records.
	InlineDue bool
	// Fates, unless it is nil, has an element for each record. Stage fills them in.
	Fates []Fate

	scratch   []byte // holds the options of the current decision
	series    series
	cancelled map[string]bool // the IDs that earlier records of the batch cancel; see isOrphan
}

// Info summarizes the decisions for a batch.
type Info struct {
	Count  int // records
	DueNow int // records that were due at Now
	// Cancels counts the cancellation records, and Duplicates the records with a known message ID.
	// Neither kind is delivered.
	Cancels, Duplicates int
	Endings             int    // declarations that leave no run
	Unchanged           int    // declarations that leave a pending job as it is, and orphans
	Requests            int    // for runs of workflows
	Recurs              bool   // a record recurs; only Release sets it
	HasDue              bool   // a staged or txn-staged record was due when it was accepted
	Untrusted           int    // records staged under an untrusted clock
	Plain               int    // records that go directly to the partition log
	DueNowAt            UnixMs // latest append time of the DueNow records
	MaxDue              UnixMs // latest due time
	MinDue              UnixMs // earliest due time of a record to deliver; only Stage sets it
	// IDHashes holds the hashes of the schedule IDs that the records use or cancel. Pass it to
	// Schedule.Fence when the batch takes effect.
	IDHashes []uint64
	// DueIDs has those of the single records that are due at once. Detached has those of the records
	// that KeepDue has detached, which are in neither list.
	DueIDs, Detached []uint64
	// HasDetachedCutoff is set if a detached record has a cutoff, although IDHashes lacks its ID.
	HasDetachedCutoff bool
	// ScheduleIDs is the set of IDs that the records use. It is only filled if Plan.WantIDs is set.
	ScheduleIDs map[string]struct{}
	// Supersedes is set if commands must be propagated to other partitions once the batch is durable.
	// See PropagationsOf.
	Supersedes bool
	Voids      Voids // of all records
	Effects    Effects
	// DropsScheduled is set if one of the Duplicates asks for a delivery with a schedule.
	DropsScheduled bool
	// Cuts has the index of each staged due-now record that is the first one after a record of the
	// plain part. It is filled only with Plan.InlineDue. EndsPlain is set if a record of the plain
	// part follows all of them.
	Cuts      []int
	EndsPlain bool
}

// Pending returns the number of records that wait for their due time or for the end of their
// transaction.
func (i *Info) Pending() int64 {
	return int64(i.Count - i.Cancels - i.Endings - i.Duplicates - i.Unchanged - i.Plain - i.Requests)
}

// Stage converts the client batch src to a staged batch, appends it to dst, and returns the
// appended part. The staged batch is uncompressed, and each record has its Decision as the last
// header. The producer, sequence, timestamps and offset range are preserved. src must have passed
// batch.CheckFromClient.
//
// After an error, no part of the batch may be written. A *batch.RecordError identifies the rejected
// record and explains how to fix it.
func Stage(dst []byte, src batch.Batch, p Plan) (batch.Batch, Info, error) {
	var r batch.Reader
	if err := r.Reset(src, p.InflateLimit); err != nil {
		return nil, Info{}, err
	}
	defer r.Close()
	return StageFrom(dst, src, &r, p)
}

// StageFrom is like Stage, but reads from r, which must be positioned at the first record of src. A
// caller that has already scanned src for control headers thus avoids decompressing it twice.
func StageFrom(
	dst []byte, src batch.Batch, r *batch.Reader, p Plan,
) (batch.Batch, Info, error) {
	start := len(dst)
	dst = slices.Grow(dst, len(src)+src.Count()*(decisionHeaderBytes+2))
	dst = beginBatch(dst)
	info, left := Info{MaxDue: entry.MinKey.Due, MinDue: entry.Never}, 0
	p.series = p.newSeries()
	for {
		rec, ok, err := r.Next()
		if err != nil {
			return nil, Info{}, err
		}
		if !ok {
			break
		}
		d, err := p.decide(&rec, src, &info)
		if err != nil {
			return nil, Info{}, &batch.RecordError{Index: info.Count, Err: err}
		}
		if int(rec.OffsetDelta) != info.Count {
			return nil, Info{}, &batch.RecordError{Index: info.Count, Err: fmt.Errorf(
				"%w: its offset delta is %d", batch.ErrInvalid, rec.OffsetDelta)}
		}
		if info.Count < len(p.Fates) {
			p.Fates[info.Count] = d.fate(&p)
		}
		info.Count++
		info.MaxDue = max(info.MaxDue, d.Due)
		if d.id != nil {
			info.IDHashes = append(info.IDHashes, HashID(d.id))
		}
		info.countDecision(&d, &p)
		info.Supersedes, info.Voids = info.Supersedes || d.hasSuperseded(), info.Voids|d.Voids()
		info.countUntrusted(&d)
		if p.Transactional {
			if rec, d, ok, err = stageForTxn(rec, d, p.Split, &info); err != nil {
				return nil, Info{}, err
			}
			if !ok {
				left++
				continue
			}
		} else if p.Split && d.isPlain() {
			info.Plain, left, info.EndsPlain = info.Plain+1, left+1, true
			continue
		} else if p.InlineDue && d.canInline() {
			info.Plain, dst, info.EndsPlain = info.Plain+1, appendInlineStub(dst, rec, &d), true
			continue
		}
		dst, info.HasDue = appendStaged(dst, rec, &d), info.HasDue || d.wasDue()
		if d.Flags&FlagDueNow != 0 {
			info.countDueNow(&d, &p)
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

// partFrame returns the header for the part of src that goes to the staging log.
func partFrame(src batch.Batch, info *Info, isTxn bool) frame {
	f := stagedFrame(src, info)
	if isTxn {
		f.attributes = batch.KindTransaction.Attributes() | f.attributes&batch.AttrSupersedes
	}
	if info.Plain > 0 {
		f.attributes |= batch.AttrSplit
	}
	return f
}

// countDueNow counts the latest record, which is staged and due now.
func (i *Info) countDueNow(d *Decision, p *Plan) {
	i.DueNow, i.DueNowAt = i.DueNow+1, max(i.DueNowAt, d.Appended)
	if d.isDueWithID() {
		i.DueIDs = append(i.DueIDs, i.IDHashes[len(i.IDHashes)-1])
	}
	if p.InlineDue && i.EndsPlain {
		i.Cuts, i.EndsPlain = append(i.Cuts, i.Count-1), false
	}
}

// countDecision counts a record that will not be delivered, or collects the schedule ID of one that
// will.
func (i *Info) countDecision(d *Decision, p *Plan) {
	if d.Action == ActionDeliver {
		i.MinDue = min(i.MinDue, d.Due)
	}
	switch {
	case d.IsEnding():
		i.Endings++
	case d.Action == ActionCancel:
		i.Cancels++
	case d.unchanged, d.isOrphan:
		i.Unchanged++
	case d.Action == ActionDrop:
		i.Duplicates++
	case d.Action == ActionRequest:
		i.Requests, i.Supersedes = i.Requests+1, true
	case d.id != nil && p.WantIDs:
		if i.ScheduleIDs == nil {
			i.ScheduleIDs = map[string]struct{}{}
		}
		i.ScheduleIDs[string(d.id)] = struct{}{}
	}
}

// stagedFrame returns the header of the staged batch for src.
func stagedFrame(src batch.Batch, info *Info) frame {
	attributes := batch.KindStaged.Attributes()
	if info.Supersedes {
		attributes |= batch.AttrSupersedes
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

// appendStaged appends rec with its decision. It re-encodes the record, so that its length and
// deltas have their shortest form regardless of the client's encoding.
func appendStaged(dst []byte, rec batch.Record, d *Decision) []byte {
	count := int64(rec.Headers.Count) + 1
	n := 1 + batch.VarlongLen(rec.TimestampDelta) + batch.VarlongLen(int64(rec.OffsetDelta)) +
		batch.BytesLen(rec.Key) + batch.BytesLen(rec.Value) +
		batch.VarlongLen(count) + len(rec.Headers.Bytes) + d.headerBytes()
	dst = binary.AppendVarint(dst, int64(n))
	body := len(dst)
	dst = append(dst, byte(rec.Attributes))
	dst = binary.AppendVarint(dst, rec.TimestampDelta)
	dst = binary.AppendVarint(dst, int64(rec.OffsetDelta))
	dst = batch.AppendBytes(dst, rec.Key)
	dst = batch.AppendBytes(dst, rec.Value)
	dst = binary.AppendVarint(dst, count)
	dst = append(dst, rec.Headers.Bytes...)
	return d.append(dst, body)
}
