package metadata

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
)

// eachCommand calls fn with the offset and the JSON of each command in a batch.
func eachCommand(b batch.Batch, fn func(offset batch.Offset, text []byte) error) error {
	r, err := batch.NewReader(b, maxCommandBytes)
	if err != nil {
		return fmt.Errorf("%w: batch at offset %d: %w", ErrCorruptCommand, b.BaseOffset(), err)
	}
	defer r.Close()
	for {
		rec, ok, err := r.Next()
		if err != nil {
			return fmt.Errorf("%w: batch at offset %d: %w", ErrCorruptCommand, b.BaseOffset(), err)
		}
		if !ok {
			return nil
		}
		if err := fn(b.BaseOffset()+batch.Offset(rec.OffsetDelta), rec.Value); err != nil {
			return err
		}
	}
}

// replayed is the outcome of a stored command that this version understands.
type replayed struct {
	command  Command
	image    *Image
	conflict error // why the command has no effect, or nil
}

// replayCommand applies a stored command, for the server and for the offline tools. The command was
// accepted when it was written, so any rejection but a conflict is ErrCorruptCommand.
func replayCommand(image *Image, offset batch.Offset, text []byte) (r replayed, err error) {
	r.command, err = decodeCommand(text)
	if err == nil {
		r.image, _, r.conflict = Apply(image, r.command)
	}
	if r.conflict != nil && !isConflict(image, r.command, r.conflict) {
		err = r.conflict
	}
	if err != nil {
		return r, fmt.Errorf("command at offset %d: %w", offset, notUnderstood(err))
	}
	return r, nil
}

// isConflict reports whether a rejected command is valid in itself, and has lost to an earlier one.
//
// In a cluster, that is a proposal for an outdated version. A single node has such commands if a
// version before 0.5.0 has skipped a command, and has then created the same topic again or set a
// config that contradicts the skipped one.
func isConflict(image *Image, c Command, rejection error) bool {
	isValid := func(set map[string]*string) bool { return CheckDefaults(withChanges(nil, set)) == nil }
	switch {
	case c.Proposal != nil, image.IsCluster():
		return errors.Is(rejection, ErrVersionConflict)
	case errors.Is(rejection, ErrUnknownTopicID):
		return true
	case c.CreateTopic != nil:
		name := c.CreateTopic.Name
		return image.Topic(name) != nil || image.byCollision.get(collisionKey(name)) != ""
	case c.SetConfigs != nil:
		return isValid(c.SetConfigs.Set)
	case c.SetDefaults != nil:
		return isValid(c.SetDefaults.Set)
	}
	return false
}

// notUnderstood turns the rejection of stored metadata into ErrCorruptCommand. It does not wrap the
// cause, which would pass for the rejection of a client's request.
func notUnderstood(cause error) error {
	if errors.Is(cause, ErrCorruptCommand) {
		return cause
	}
	return fmt.Errorf("%w: %s; start the version that wrote it, or a newer one", ErrCorruptCommand,
		cause.Error())
}
