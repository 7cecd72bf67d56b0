package groups

import "slices"

// State is the state of a group in the classic rebalance protocol.
type State int8

// The states of a classic group.
const (
	// Empty has no members but may have offsets. A join starts a rebalance. The group is removed when
	// it is deleted or its last offset expires.
	Empty State = iota
	// PreparingRebalance waits until all members have joined or the rebalance times out.
	PreparingRebalance
	// CompletingRebalance waits until the leader's assignment is durable. A membership change restarts
	// the rebalance.
	CompletingRebalance
	// Stable lasts until the next rebalance.
	Stable
	// Dead is being deleted: the write of its tombstones is in flight.
	Dead
)

var stateNames = [...]string{
	Empty:               "Empty",
	PreparingRebalance:  "PreparingRebalance",
	CompletingRebalance: "CompletingRebalance",
	Stable:              "Stable",
	Dead:                "Dead",
}

// legalPrevious lists the states from which each state may be entered. It follows Kafka's
// ClassicGroupState.java, except that Dead may return to Empty, because writing the tombstones can
// fail.
var legalPrevious = [...][]State{
	Empty:               {PreparingRebalance, Dead},
	PreparingRebalance:  {Empty, CompletingRebalance, Stable},
	CompletingRebalance: {PreparingRebalance},
	Stable:              {CompletingRebalance},
	Dead:                {Empty},
}

// String returns Kafka's name of the state.
// The text is part of the Kafka protocol and must not be reworded.
func (s State) String() string { return stateNames[s] }

func (s State) mayFollow(previous State) bool {
	return slices.Contains(legalPrevious[s], previous)
}

func (s State) canRebalance() bool { return PreparingRebalance.mayFollow(s) }
