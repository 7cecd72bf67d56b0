package mutant

// The faults in the throttle of replica copies. Each leaves out a rule of the section "Throttled
// copies" in replication/raftgroup/DESIGN.md.
const (
	// ThrottleUncharged does not charge a copy for its bytes.
	ThrottleUncharged Name = "throttle-uncharged"
	// ThrottleIgnoresWrites grants only the rate, whatever the Raft group writes meanwhile.
	ThrottleIgnoresWrites Name = "throttle-ignores-writes"
	// BacklogUnthrottled sends the writes that piled up during a copy as marks, at full speed.
	BacklogUnthrottled Name = "backlog-unthrottled"
	// ThrottleKeepsChunkSize sends full chunks with long pauses between them.
	ThrottleKeepsChunkSize Name = "throttle-keeps-chunk-size"
	// QuorumThrottled throttles a copy although the Raft group has no quorum without it.
	QuorumThrottled Name = "quorum-throttled"
	// RateFixedAtStart ignores a new rate while copies run.
	RateFixedAtStart Name = "rate-fixed-at-start"
	// CopiesUnbounded runs all copies at once.
	CopiesUnbounded Name = "copies-unbounded"
	// AtRiskWaitsInLine runs copies in the order of arrival only.
	AtRiskWaitsInLine Name = "at-risk-waits-in-line"
	// AtRiskYields applies the automatic limit to Raft groups that are at risk.
	AtRiskYields Name = "at-risk-yields"
	// StalledCopyKeepsPlace lets copies that move nothing hold up those behind them.
	StalledCopyKeepsPlace Name = "stalled-copy-keeps-place"
	// HeldCopyLetsCompact lets the source compact while the throttle holds a copy back.
	HeldCopyLetsCompact Name = "held-copy-lets-compact"
	// SnapshotBeforeBatches installs a Raft snapshot whose batches are not durable yet.
	SnapshotBeforeBatches Name = "snapshot-before-batches"
)

var ofThrottle = []Name{
	ThrottleUncharged, ThrottleIgnoresWrites, BacklogUnthrottled, ThrottleKeepsChunkSize,
	QuorumThrottled, RateFixedAtStart, CopiesUnbounded, AtRiskWaitsInLine, AtRiskYields,
	StalledCopyKeepsPlace, HeldCopyLetsCompact, SnapshotBeforeBatches,
}
