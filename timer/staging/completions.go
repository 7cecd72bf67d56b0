package staging

import (
	"fmt"

	"github.com/chronosdb/chronosdb/timer/entry"
)

// blockIDBytes is the size of an entry.BlockID.
const blockIDBytes = 8

// CompleteJobs returns the command that adds completions to the row of a block.
func CompleteJobs(id string, c *entry.Completions) Command {
	return Command{Op: OpCompleteJobs, ID: append([]byte(id), c.Bytes()...)}
}

// Completions is the inverse of CompleteJobs.
func (c *Command) Completions() (id string, _ *entry.Completions, _ error) {
	var bits entry.Completions
	if len(c.ID) < blockIDBytes || len(c.ID) > blockIDBytes+len(bits) {
		return "", nil, fmt.Errorf("%w: completions of %d bytes", ErrBadCommand, len(c.ID))
	}
	copy(bits[:], c.ID[blockIDBytes:])
	return string(c.ID[:blockIDBytes]), &bits, nil
}
