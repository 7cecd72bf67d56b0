package group

import (
	"fmt"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
)

// This file says which operations bring cancelled jobs back. A share group obeys only the
// cancellations and replacements that follow its start offset's creation or reset.

// ReplayWarning is for a reset or a new queue that gives a share group records which a topic
// already has.
func ReplayWarning(id, topic string) string {
	return fmt.Sprintf("group %s gets the earlier records of %s, including any jobs that were "+
		"cancelled or replaced; cancel those again before its workers start",
		output.Visible(&id, nil), topic)
}

// RestoreWarning is for the restore of a backup, or of one topic.
const RestoreWarning = "Jobs that were cancelled or replaced after the backup are back. A queue " +
	"that is created or reset later also gets those that were cancelled before it."
