package groups

import "go.uber.org/zap"

// These are the reasons for the removal of a member.
const (
	removedSilent   = "it sent no heartbeat within its session timeout"
	removedLate     = "it did not rejoin or revoke partitions within the rebalance timeout (max.poll.interval.ms)"
	removedUnsynced = "it did not fetch its assignment within the rebalance timeout"
	removedSurplus  = "the group has reached --group-max-size"
	removedLeft     = "it left the group"
)

// leftBecause adds the reason of a LeaveGroup request, which is optional, to removedLeft.
func leftBecause(reason string) string {
	if reason == "" {
		return removedLeft
	}
	return removedLeft + ": " + reason
}

// logRemoval logs the removal of a member from a group of any type.
func (e *env) logRemoval(group, member, reason string) {
	e.log.Info("member removed", zap.String("group", group), zap.String("member", member),
		zap.String("reason", reason))
}
