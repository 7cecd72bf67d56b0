package mutant

// Mutants of the rules for large clusters.
const (
	// LearnerAwaitsOnlyVoters lets a starting learner trust its disk that it has not been promoted.
	LearnerAwaitsOnlyVoters Name = "learner-awaits-only-voters"
	// LimitsIgnoreLevel allows more brokers and Raft groups than an older broker accepts.
	LimitsIgnoreLevel Name = "limits-ignore-level"
	// RunsSentEarly abbreviates the brokers in a heartbeat in a way that an older broker misreads.
	RunsSentEarly Name = "runs-sent-early"
)

var ofScale = []Name{LearnerAwaitsOnlyVoters, LimitsIgnoreLevel, RunsSentEarly}
