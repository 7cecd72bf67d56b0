package queue

import "github.com/chronosdb/chronosdb/groups/deadletter"

// DeathHint explains a dead letter that has only Kafka's message, and no reason from its worker.
func DeathHint(message, reason string) string {
	const unexplained = "; Kafka clients cannot send a reason, so read the worker's log"
	switch {
	case reason != "":
		return ""
	case message == deadletter.Rejected:
		return "a worker rejected the job, which ends its retries; Spring does that after any " +
			"exception unless its recoverer is ShareConsumerRecordRecoverer.RELEASING" + unexplained
	default:
		return "the job's last attempt failed without a reason, or its worker was lost" + unexplained
	}
}
