package staging

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// Op is the operation that a command performs.
type Op uint8

// These values are stored in the staging log.
const (
	// OpNext schedules the next occurrence of a delivered recurring record at Due.
	OpNext Op = 1
	// OpEnd removes a recurring record after its last delivery.
	OpEnd Op = 2
	// OpExpire removes a record that expired before it was delivered.
	OpExpire Op = 3

	// Operators issue the next four operations.

	// OpCancel removes a record, including all its future occurrences.
	OpCancel Op = 4
	// OpMove changes a record's due time to Due. It moves only the current occurrence of a recurring
	// record. The next occurrence is computed from the originally scheduled time.
	OpMove Op = 5
	// OpPause pauses all deliveries of the partition. It has no Key.
	OpPause Op = 6
	// OpResume resumes deliveries. It has no Key.
	OpResume Op = 7

	// The next two operations are propagated from another partition of the topic. They identify the
	// record by schedule ID, and only affect a record staged before the position in Key.

	// OpReplacedElsewhere removes a record whose ID a newer record in another partition has reused.
	OpReplacedElsewhere Op = 8
	// OpCancelledElsewhere removes a record whose ID was cancelled in another partition.
	OpCancelledElsewhere Op = 9

	// The next three operations apply to recurring records.

	// OpPauseRecord makes a record skip its runs. Operators issue it.
	OpPauseRecord Op = 10
	// OpResumeRecord ends the pause of a record. Operators issue it.
	OpResumeRecord Op = 11
	// OpSkip skips the runs before Due, which becomes the time of the same occurrence. It removes the
	// record if Due is entry.Never.
	OpSkip Op = 12

	// The remaining operations raise a field in the row of a schedule ID
	// (index.Row), so their order and their repetition do not matter.

	// OpCancelJobs voids the delivered records that were staged before the position in Key.
	OpCancelJobs Op = 13
	// OpReplaceJobs is like OpCancelJobs, for a replacement.
	OpReplaceJobs Op = 14
	// OpCancelJobsByPrefix is like OpCancelJobs, for every schedule ID that begins with ID.
	OpCancelJobsByPrefix Op = 15
	// OpPin notes that a job with the ID had a dead letter at the time Key.Due.
	OpPin Op = 16
	// OpKeepRow notes that the cutoffs up to the position in Key void no record from the
	// partition-log offset Key.Due on.
	OpKeepRow Op = 17
	// OpCompleteJobs notes offsets that a share group has accepted. See CompleteJobs.
	OpCompleteJobs Op = 18
	// OpMark is a part of the trail, and changes no row. See BuildMarks.
	OpMark Op = 19

	opLast = OpMark
)

// ChangesRow reports whether the operation changes the row of a schedule ID, and no pending record.
func (op Op) ChangesRow() bool { return op >= OpCancelJobs }

// VoidsByID reports whether the operation raises a cutoff of exactly one schedule ID.
func (op Op) VoidsByID() bool { return op == OpCancelJobs || op == OpReplaceJobs }

// IsOperatorOp reports whether the operation is one that operators issue.
func (op Op) IsOperatorOp() bool {
	return op >= OpCancel && op <= OpResume || op == OpPauseRecord || op == OpResumeRecord
}

// IsPropagated reports whether the operation comes from another partition.
func (op Op) IsPropagated() bool { return op == OpReplacedElsewhere || op == OpCancelledElsewhere }

// HasDue reports whether the operation uses Command.Due.
func (op Op) HasDue() bool { return op == OpNext || op == OpMove || op == OpSkip }

// String returns the operation's name. The text is part of the output format of chronos log and
// must not be reworded.
func (op Op) String() string {
	switch op {
	case OpNext:
		return "next"
	case OpEnd:
		return "end"
	case OpExpire:
		return "expire"
	case OpCancel:
		return "cancel"
	case OpMove:
		return "move"
	case OpPause:
		return "pause"
	case OpResume:
		return "resume"
	case OpReplacedElsewhere:
		return "replaced elsewhere"
	case OpCancelledElsewhere:
		return "cancelled elsewhere"
	case OpPauseRecord:
		return "pause record"
	case OpResumeRecord:
		return "resume record"
	case OpSkip:
		return "skip"
	case OpCancelJobs:
		return "cancel jobs"
	case OpReplaceJobs:
		return "replace jobs"
	case OpCancelJobsByPrefix:
		return "cancel jobs by prefix"
	case OpPin:
		return "pin"
	case OpKeepRow:
		return "keep row"
	case OpCompleteJobs:
		return "complete jobs"
	case OpMark:
		return "mark"
	default:
		return fmt.Sprintf("Verb(%d)", uint8(op))
	}
}

// Command is an instruction from the leader, an operator or another partition about a record that
// is already staged. Commands take effect in staging-log order. A command has no effect if its
// record has been cancelled or replaced in the meantime.
type Command struct {
	Op  Op        `json:"Verb"`
	Key entry.Key `json:"Key"` // the record's key in the index
	// Due is the new due time for OpNext, OpMove and OpSkip.
	Due UnixMs `json:"Due"`
	ID  []byte `json:"ID"` // the record's schedule ID, if any
	// Cause is the reason why runs before Due are skipped. No propagated command has one.
	Cause Cause `json:"-"`
}

const (
	commandsVersion = 1
	// commandBytesMin is the minimum size of an encoded command. The decoder uses it to validate the
	// count.
	commandBytesMin = 6
	// CommandIDMax is the maximum length of Command.ID.
	CommandIDMax = math.MaxUint8
)

// BuildCommands returns a command batch, stamped with the time now.
func BuildCommands(now UnixMs, commands []Command) batch.Batch {
	return sealValue(batch.KindCommand, now, encodeCommands(commands))
}

func encodeCommands(commands []Command) []byte {
	const usualBytes = 24 // of a command without its ID
	size := 16
	for i := range commands {
		size += usualBytes + len(commands[i].ID)
	}
	value := make([]byte, 0, size)
	value = append(value, commandsVersion)
	value = binary.AppendUvarint(value, uint64(len(commands)))
	for i := range commands {
		c := &commands[i]
		value = append(value, byte(c.Op)|byte(c.Cause)<<causeShift)
		value = binary.AppendVarint(value, int64(c.Key.Due))
		value = binary.AppendUvarint(value, uint64(c.Key.Epoch))
		value = binary.AppendUvarint(value, uint64(c.Key.Offset))
		value = binary.AppendUvarint(value, uint64(c.Key.Occurrence))
		value = binary.AppendUvarint(value, uint64(len(c.ID)))
		value = append(value, c.ID...)
		if c.Op.HasDue() {
			value = binary.AppendVarint(value, int64(c.Due))
		}
	}
	return value
}

// ReadCommands decodes a command batch whose CRC was checked. A batch that cleaning has emptied
// yields no commands. The IDs alias b.
func ReadCommands(b batch.Batch) ([]Command, error) { return ReadCommandsInto(nil, b) }

// ReadCommandsInto is like ReadCommands, but uses the memory of scratch.
func ReadCommandsInto(scratch []Command, b batch.Batch) ([]Command, error) {
	if b.Count() == 0 {
		return nil, nil
	}
	v, err := valueOfKind(b, batch.KindCommand)
	if err != nil {
		return nil, fmt.Errorf("%w: staging offset %d: %w", ErrBadCommand, b.BaseOffset(), err)
	}
	bad := func() ([]Command, error) {
		return nil, fmt.Errorf("%w: staging offset %d; start the version that wrote it, or a newer one",
			ErrBadCommand, b.BaseOffset())
	}
	if len(v) < 2 || v[0] != commandsVersion {
		return bad()
	}
	d := varint.NewReader(v[1:])
	count := int(d.Unsigned(uint64(len(v)) / commandBytesMin))
	commands := append(scratch[:0], make([]Command, count)...)
	for i := range commands {
		c := &commands[i]
		first := d.Byte()
		c.Op, c.Cause = Op(first&(1<<causeShift-1)), Cause(first>>causeShift)
		c.Key.Due = UnixMs(d.Signed())
		c.Key.Epoch = batch.LeaderEpoch(d.Unsigned(math.MaxInt32))
		c.Key.Offset = Offset(d.Unsigned(math.MaxInt64))
		c.Key.Occurrence = entry.Occurrence(d.Unsigned(math.MaxInt32))
		c.ID = d.Text(CommandIDMax)
		if c.Op < OpNext || c.Op > opLast || c.Cause > CauseOverQuota {
			return bad()
		}
		if c.Op.HasDue() {
			c.Due = UnixMs(d.Signed())
		}
	}
	if !d.IsDone() {
		return bad()
	}
	return commands, nil
}

// HasOperatorCommand reports whether a command batch contains an operator command.
func HasOperatorCommand(b batch.Batch) (bool, error) {
	commands, err := ReadCommands(b)
	for i := range commands {
		if commands[i].Op.IsOperatorOp() {
			return true, err
		}
	}
	return false, err
}

// MayPause reports whether a batch of the staging log may pause or resume the deliveries.
func MayPause(b batch.Batch) bool {
	if b.Kind() != batch.KindCommand {
		return false
	}
	commands, err := ReadCommands(b)
	return err != nil || slices.ContainsFunc(commands,
		func(c Command) bool { return c.Op == OpPause || c.Op == OpResume })
}
