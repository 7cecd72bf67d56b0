package mutant

// Bugs in the read-ahead for consumers.
const (
	// WindowNotValidated serves batches that were read ahead without checking them.
	WindowNotValidated Name = "window-not-validated"
	// WindowOutlivesTruncation serves batches that were read ahead before a truncation.
	WindowOutlivesTruncation Name = "window-outlives-truncation"
)

var ofReadAhead = []Name{WindowNotValidated, WindowOutlivesTruncation}
