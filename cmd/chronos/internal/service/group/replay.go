package group

import (
	"fmt"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
)

// This file says which operations bring cancelled jobs back. A share group obeys only the
// cancellations and replacements that follow its start offset's creation or reset.

// ReplayWarning is for a reset or a new queue that gives a share group records which a topic
// already has. A second cancellation also reaches the job's successor, so that must follow again.
func ReplayWarning(id, topic string, isUnique bool) string {
	var duplicates string
	if isUnique {
		duplicates = ", and may drop later jobs with their IDs as duplicates"
	}
	return fmt.Sprintf("group %s gets the earlier records of %s, including any jobs that were "+
		"cancelled or replaced%s; before its workers start, cancel those IDs again, and then resend "+
		"the jobs that took their place", output.Visible(&id, nil), topic, duplicates)
}

// RestoreWarning is for the restore of a backup, or of one topic.
const RestoreWarning = "Jobs that were cancelled or replaced after the backup are back. A queue " +
	"that is created or reset later also gets those that were cancelled before it."
