package staging

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
)

// UnixMs is a point in time in Unix milliseconds.
type UnixMs = clock.UnixMs

// Offset is an offset in the staging log or in the partition log.
type Offset = batch.Offset

// Action specifies how a staged record is processed.
type Action uint8

// Replay rejects an unknown action, because it could change which records are pending.
const (
	// ActionDeliver appends the record to the partition log when it is due. The record replaces any
	// pending record with the same schedule ID.
	ActionDeliver Action = 0
	// ActionCancel removes the pending record with the ID in ScheduleOptions.Cancel. The cancellation
	// record itself is never delivered.
	ActionCancel Action = 1
	// ActionDrop marks a record that is never delivered from the staging log, such as a duplicate by
	// message ID or an unchanged declaration of a pending job.
	ActionDrop Action = 2
	// ActionKeep stores the record as a Fact, and ActionForget deletes the facts that it lists.
	ActionKeep, ActionForget Action = 3, 4
	// ActionRequest is a producer's request for a run of a workflow, which is forwarded to its home.
	ActionRequest Action = 5
)

// DecisionFlags is a bit set of decision properties.
type DecisionFlags uint8

const (
	// FlagControl marks a record that had control headers. Its delivery gets the delivery time as
	// timestamp and a header with the due time. Other records keep their timestamp.
	FlagControl DecisionFlags = 1 << iota
	// FlagDueNow marks a record that was already due when it was appended.
	FlagDueNow
	// FlagQuotedIDs makes a replacement or cancellation also match the quoted form of the ID, which
	// older versions stored.
	FlagQuotedIDs
	// FlagPaused marks a recurring record that starts paused, because it replaces a paused one.
	FlagPaused
)

// flagsClockEpoch masks the number of the clock epoch (the period between two clock steps) in which
// a relative due time was computed from an untrusted clock. The number is 0 if the clock was
// trusted or the due time is absolute.
const flagsClockEpoch DecisionFlags = 0xf0

// clockEpochShift is the bit offset of flagsClockEpoch.
const clockEpochShift = 4

const flagsAll = FlagControl | FlagDueNow | FlagQuotedIDs | FlagPaused | flagsClockEpoch

// Decision is the leader's interpretation of a record's control headers, made once when the record
// is accepted and stored as its last header. Replay uses only the decision, and never the other
// headers, the configuration or the clock. All replicas therefore reach the same result.
type Decision struct {
	Action    Action
	Flags     DecisionFlags
	Codec     compression.Codec // codec of the producer's batch
	Appended  UnixMs            // the leader's append time
	Due       UnixMs
	Timestamp UnixMs // the producer's timestamp, or Appended for LogAppendTime
	options   []byte // encoded ScheduleOptions, if any
	id        []byte // schedule ID used or cancelled; not set by decoding
	isOrphan  bool   // its parent was cancelled; not set by decoding
	unchanged bool   // a declaration without an effect; not set by decoding
	version   byte   // determines the fields that end the options; not set without options
	owner     Owner  // stored by setOptions if the record recurs; not set by decoding
}

// setOptions encodes the schedule options into a decision under construction.
func (d *Decision) setOptions(opts ScheduleOptions) error { return d.setOptionsIn(nil, &opts) }

// setOptionsIn is like setOptions, but uses the memory of scratch.
func (d *Decision) setOptionsIn(scratch []byte, opts *ScheduleOptions) error {
	if opts.isNone() {
		return nil
	}
	d.options = opts.append(scratch[:0])
	switch {
	case opts.hasRunControl() || opts.Voids != 0 || opts.hasInherited():
		if len(d.options) == 0 {
			d.options = append(d.options, 0) // An extra run may have none of the other fields.
		}
		owner := d.owner
		if !opts.Recur.recurs() && opts.ExtraRunOf == nil {
			owner = Owner{}
		}
		d.options = opts.appendRunControls(owner.append(opts.Recur.appendExtension(d.options)))
		d.version = decisionVersionControls
		if opts.hasInherited() {
			d.version, d.options = decisionVersionInherited, opts.appendInherited(d.options)
		}
		if opts.Voids != 0 || opts.hasInherited() {
			d.version, d.options = max(d.version, decisionVersionVoids), append(d.options, byte(opts.Voids))
		}
	case opts.Recur.recurs() && !d.owner.IsZero():
		d.version, d.options = decisionVersionOwned, d.owner.append(opts.Recur.appendExtension(d.options))
	case opts.Recur.isExtended():
		d.version, d.options = decisionVersionExtended, opts.Recur.appendExtension(d.options)
	default:
		d.version = decisionVersionOptions
	}
	d.id = opts.ID
	if opts.Cancel != nil {
		d.id = opts.Cancel
	}
	if len(d.options) > optionBytesMax {
		return errOptionsTooLong
	}
	return nil
}

// hasMessageID reports whether the options include a message ID.
func (d *Decision) hasMessageID() bool {
	return len(d.options) > 0 && d.options[0]&optMessageID != 0
}

// hasSuperseded reports whether the options refer to records in other partitions.
func (d *Decision) hasSuperseded() bool {
	return len(d.options) > 0 && d.options[0]&optSuperseded != 0
}

// Voids returns ScheduleOptions.Voids, without decoding the other options.
func (d *Decision) Voids() Voids {
	if d.version < decisionVersionVoids || len(d.options) == 0 {
		return 0
	}
	return Voids(d.options[len(d.options)-1])
}

// Options decodes the record's schedule options.
func (d *Decision) Options() (ScheduleOptions, error) {
	return decodeOptions(d.options, d.version)
}

const (
	// A decision has version 1 without schedule options, and version 2 with them. It has version 3 if
	// its recurrence has an overlap policy, jitter or a cron extension, and version 4 if it names the
	// owner of a recurring record. Version 5 has the options of run_controls.go, and version 6 also
	// has Voids. Version 7 adds those of inherited.go.
	decisionVersion          = 1
	decisionVersionOptions   = 2
	decisionVersionExtended  = 3
	decisionVersionOwned     = 4
	decisionVersionControls  = 5
	decisionVersionVoids     = 6
	decisionVersionInherited = 7
	// decisionBytes is the size of the fixed part at the end of the decision header. The fixed size
	// lets a reader find the decision without parsing the record.
	decisionBytes = 32
	// decisionHeaderBytes is the size of the whole header without options.
	decisionHeaderBytes = 4 + decisionBytes
	// optionsLengthBytes is the size of the length field between the options and the fixed part.
	optionsLengthBytes = 2

	decisionCRCBytes = 4
)

// decisionPrefix encodes the header key "_d" and the value length of a decision without options.
var decisionPrefix = [4]byte{2 << 1, '_', 'd', decisionBytes << 1}

// headerBytes is the size of the decision's whole header.
func (d *Decision) headerBytes() int {
	if len(d.options) == 0 {
		return decisionHeaderBytes
	}
	value := len(d.options) + optionsLengthBytes + decisionBytes
	return 3 + batch.VarlongLen(int64(value)) + value
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// DeliverFrom returns the time under which the record is indexed, which is the later of its due
// time and append time. Records with a past due time, and unscheduled records in the same batch,
// are therefore delivered in arrival order.
func (d Decision) DeliverFrom() UnixMs { return max(d.Due, d.Appended) }

// append appends the decision header to rec. The header ends with a checksum of rec[body:], where
// body is the first byte after the record's length prefix.
func (d Decision) append(rec []byte, body int) []byte {
	be := binary.BigEndian
	if len(d.options) == 0 {
		rec = append(rec, decisionPrefix[:]...)
		rec = append(rec, decisionVersion)
	} else {
		rec = append(rec, decisionPrefix[:3]...)
		rec = binary.AppendVarint(rec, int64(len(d.options)+optionsLengthBytes+decisionBytes))
		rec = append(rec, d.options...)
		rec = be.AppendUint16(rec, uint16(len(d.options)))
		rec = append(rec, max(d.version, decisionVersionOptions))
	}
	rec = append(rec, byte(d.Action), byte(d.Flags), byte(d.Codec))
	rec = be.AppendUint64(rec, uint64(d.Appended))
	rec = be.AppendUint64(rec, uint64(d.Due))
	rec = be.AppendUint64(rec, uint64(d.Timestamp))
	return be.AppendUint32(rec, crc32.Checksum(rec[body:], castagnoli))
}

// decisionOf decodes the decision at the end of a staged record. The caller must have verified the
// batch CRC or the record's checksum. The decision's options alias rec.
func decisionOf(rec []byte) (Decision, error) {
	at := len(rec) - decisionBytes
	if at < len(decisionPrefix) {
		return Decision{}, fmt.Errorf("%w: the decision header is missing or corrupt", ErrBadDecision)
	}
	v := rec[at:]
	d := Decision{
		Action:    Action(v[1]),
		Flags:     DecisionFlags(v[2]),
		Codec:     compression.Codec(v[3]),
		Appended:  UnixMs(binary.BigEndian.Uint64(v[4:])),
		Due:       UnixMs(binary.BigEndian.Uint64(v[12:])),
		Timestamp: UnixMs(binary.BigEndian.Uint64(v[20:])),
	}
	switch v[0] {
	case decisionVersion:
		if [4]byte(rec[at-len(decisionPrefix):at]) != decisionPrefix {
			return Decision{}, fmt.Errorf("%w: the decision header is missing or corrupt", ErrBadDecision)
		}
	case decisionVersionOptions, decisionVersionExtended, decisionVersionOwned,
		decisionVersionControls, decisionVersionVoids, decisionVersionInherited:
		d.version = v[0]
		var ok bool
		d.options, ok = optionsBefore(rec[:at])
		if !ok {
			return Decision{}, fmt.Errorf("%w: the decision header is missing or corrupt", ErrBadDecision)
		}
	default:
		return Decision{}, fmt.Errorf("%w: version %d, this server knows %d; start the version"+
			" that wrote it, or a newer one", ErrBadDecision, v[0], decisionVersionInherited)
	}
	if d.Action > ActionRequest || d.Flags&^flagsAll != 0 ||
		d.Codec < compression.None || d.Codec > compression.Zstd {
		return Decision{}, fmt.Errorf("%w: action %d, flags %#x, codec %d; start the version that"+
			" wrote it, or a newer one", ErrBadDecision, d.Action, d.Flags, d.Codec)
	}
	return d, nil
}

// optionsBefore returns the encoded options at the end of rec, which is a record without the fixed
// part of its decision.
func optionsBefore(rec []byte) (options []byte, ok bool) {
	at := len(rec) - optionsLengthBytes
	if at < 0 {
		return nil, false
	}
	n := int(binary.BigEndian.Uint16(rec[at:]))
	value := int64(n + optionsLengthBytes + decisionBytes)
	prefix := 3 + batch.VarlongLen(value)
	if n == 0 || at < n+prefix {
		return nil, false
	}
	var want [3 + binary.MaxVarintLen64]byte
	copy(want[:], decisionPrefix[:3])
	binary.PutVarint(want[3:], value)
	return rec[at-n : at], string(rec[at-n-prefix:at-n]) == string(want[:prefix])
}

// CheckRecord verifies the checksum of a staged record that was read without its batch, and returns
// its decision.
func CheckRecord(rec []byte) (Decision, error) {
	n, at := binary.Varint(rec)
	if at <= 0 || n != int64(len(rec)-at) {
		return Decision{}, fmt.Errorf("%w: corrupt record: read %d bytes, but its length field is %d",
			ErrBadDecision,
			len(rec), n)
	}
	sumAt := len(rec) - decisionCRCBytes
	if sumAt < at {
		return Decision{}, fmt.Errorf("%w: corrupt record: only %d bytes long", ErrBadDecision, len(rec))
	}
	want := binary.BigEndian.Uint32(rec[sumAt:])
	if got := crc32.Checksum(rec[at:sumAt], castagnoli); got != want {
		return Decision{}, fmt.Errorf("%w: corrupt record: computed CRC32C %08x, stored %08x",
			ErrBadDecision, got, want)
	}
	return decisionOf(rec)
}
