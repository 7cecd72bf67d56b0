package staging

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/varint"
)

// Op is the operation that a command performs.
type Verb uint8

// These values are stored in the staging log.
const (
	// OpNext schedules the next occurrence of a delivered recurring record at Due.
	VerbNext Verb = 1
	// OpEnd removes a recurring record after its last delivery.
	VerbEnd Verb = 2
	// OpExpire removes a record that expired before it was delivered.
	VerbExpire Verb = 3

	// Operators issue the next four operations.

	// OpCancel removes a record, including all its future occurrences.
	VerbCancel Verb = 4
	// OpMove changes a record's due time to Due. It moves only the current occurrence of a recurring
	// record. The next occurrence is computed from the originally scheduled time.
	VerbMove Verb = 5
	// OpPause pauses all deliveries of the partition. It has no Key.
	VerbPause Verb = 6
	// OpResume resumes deliveries. It has no Key.
	VerbResume Verb = 7

	// The next two operations are propagated from another partition of the topic. They identify the
	// record by schedule ID, and only affect a record staged before the position in Key.

	// OpReplacedElsewhere removes a record whose ID a newer record in another partition has reused.
	VerbReplacedElsewhere Verb = 8
	// OpCancelledElsewhere removes a record whose ID was cancelled in another partition.
	VerbCancelledElsewhere Verb = 9

	opLast = VerbCancelledElsewhere
)

// IsOperatorOp reports whether the operation is one that operators issue.
func (v Verb) IsOperatorVerb() bool { return v >= VerbCancel && v <= VerbResume }

// HasDue reports whether the operation uses Command.Due.
func (v Verb) HasDue() bool { return v == VerbNext || v == VerbMove }

// String returns the operation's name. The text is part of the output format of chronos log and
// must not be reworded.
func (v Verb) String() string {
	switch v {
	case VerbNext:
		return "next"
	case VerbEnd:
		return "end"
	case VerbExpire:
		return "expire"
	case VerbCancel:
		return "cancel"
	case VerbMove:
		return "move"
	case VerbPause:
		return "pause"
	case VerbResume:
		return "resume"
	case VerbReplacedElsewhere:
		return "replaced elsewhere"
	case VerbCancelledElsewhere:
		return "cancelled elsewhere"
	default:
		return fmt.Sprintf("Verb(%d)", uint8(v))
	}
}

// Command is an instruction from the leader, an operator or another partition about a record that
// is already staged. Commands take effect in staging-log order. A command has no effect if its
// record has been cancelled or replaced in the meantime.
type Command struct {
	Verb Verb      `json:"Verb"`
	Key  entry.Key `json:"Key"` // the record's key in the index
	// Due is the new due time for OpNext and OpMove.
	Due UnixMs `json:"Due"`
	ID  []byte `json:"ID"` // the record's schedule ID, if any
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
	value := make([]byte, 0, 16+48*len(commands))
	value = append(value, commandsVersion)
	value = binary.AppendUvarint(value, uint64(len(commands)))
	for i := range commands {
		c := &commands[i]
		value = append(value, byte(c.Verb))
		value = binary.AppendVarint(value, int64(c.Key.Due))
		value = binary.AppendUvarint(value, uint64(c.Key.Epoch))
		value = binary.AppendUvarint(value, uint64(c.Key.Offset))
		value = binary.AppendUvarint(value, uint64(c.Key.Occurrence))
		value = binary.AppendUvarint(value, uint64(len(c.ID)))
		value = append(value, c.ID...)
		if c.Verb.HasDue() {
			value = binary.AppendVarint(value, int64(c.Due))
		}
	}
	return sealValue(batch.KindCommand, now, value)
}

// ReadCommands decodes a command batch whose CRC was checked. A batch that cleaning has emptied
// yields no commands. The IDs alias b.
func ReadCommands(b batch.Batch) ([]Command, error) {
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
	commands := make([]Command, d.Unsigned(uint64(len(v))/commandBytesMin))
	for i := range commands {
		c := &commands[i]
		c.Verb = Verb(d.Byte())
		c.Key.Due = UnixMs(d.Signed())
		c.Key.Epoch = batch.LeaderEpoch(d.Unsigned(math.MaxInt32))
		c.Key.Offset = Offset(d.Unsigned(math.MaxInt64))
		c.Key.Occurrence = entry.Occurrence(d.Unsigned(math.MaxInt32))
		c.ID = d.Text(CommandIDMax)
		if c.Verb < VerbNext || c.Verb > opLast {
			return bad()
		}
		if c.Verb.HasDue() {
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
		if commands[i].Verb.IsOperatorVerb() {
			return true, err
		}
	}
	return false, err
}
