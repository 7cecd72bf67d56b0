package group

// RestoreWarning is for the restore of a backup, or of one topic.
const RestoreWarning = "Jobs that were cancelled or replaced after the backup are back."
