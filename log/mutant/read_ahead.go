package mutant

// Faults in the read-ahead for consumers, and in freeing the memory of chunks.
const (
	// WindowNotValidated serves batches that were read ahead without checking them.
	WindowNotValidated Name = "window-not-validated"
	// WindowOutlivesTruncation serves batches that were read ahead before a truncation.
	WindowOutlivesTruncation Name = "window-outlives-truncation"
	// SpillsUncommitted frees a chunk whose last bytes the next commit has yet to copy.
	SpillsUncommitted Name = "spills-uncommitted"
)

var ofReadAhead = []Name{WindowNotValidated, WindowOutlivesTruncation, SpillsUncommitted}
