package mutant

// These bugs break "The order of operations on one ID" in replication/DESIGN.md.
const (
	// CommitBeforeMarkers lets a commit succeed before its staged batches have taken effect.
	CommitBeforeMarkers Name = "commit-before-markers"
	// StagedUnreported stages a transaction's batch without a report to the coordinator.
	StagedUnreported Name = "staged-unreported"
	// StagedForgottenOnLoad assumes that a transaction which a coordinator loads has staged nothing.
	StagedForgottenOnLoad Name = "staged-forgotten-on-load"
	// FencedMarkerTrusted lets a deposed coordinator treat a rejected marker as durable.
	FencedMarkerTrusted Name = "fenced-marker-trusted"
	// ListsStaleIndex looks up pending records in an index that lacks acknowledged batches.
	ListsStaleIndex Name = "lists-stale-index"
)

var ofIDs = []Name{
	CommitBeforeMarkers, StagedUnreported, StagedForgottenOnLoad, FencedMarkerTrusted,
	ListsStaleIndex,
}
