package metadata

// Names under which DescribeConfigs reports the state of a topic's scheduled deliveries. They are
// not stored and cannot be set. A response contains them only if the request names them.
const (
	StateTime    = "chronos.state.time.ms"
	StatePending = "chronos.state.pending.records"
	StatePaused  = "chronos.state.paused.partitions"
)
