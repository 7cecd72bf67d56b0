package txn

import "slices"

// State is the state of a transactional ID. The numeric values match Kafka's records.
type State int8

// The transaction states.
const (
	// Empty has a producer but no transaction. Adding a partition starts one.
	Empty State = iota
	// Ongoing lasts until the producer ends the transaction, it times out, or a new producer takes
	// over.
	Ongoing
	// PrepareCommit and PrepareAbort mean that the outcome is decided and the markers are being
	// written.
	PrepareCommit
	PrepareAbort
	// CompleteCommit and CompleteAbort mean that all markers are written. The next transaction can
	// start.
	CompleteCommit
	CompleteAbort
	// Dead means that the ID has expired and its tombstone is in flight.
	Dead
)

var stateNames = [...]string{
	Empty:          "Empty",
	Ongoing:        "Ongoing",
	PrepareCommit:  "PrepareCommit",
	PrepareAbort:   "PrepareAbort",
	CompleteCommit: "CompleteCommit",
	CompleteAbort:  "CompleteAbort",
	Dead:           "Dead",
}

// legalPrevious lists the states from which each state may be entered (Kafka's TransactionState).
// Kafka also has PrepareEpochFence, which is never stored; here fencing goes directly from Ongoing
// to PrepareAbort. An abort without an open transaction also enters PrepareAbort, to raise the
// epoch.
var legalPrevious = [...][]State{
	Empty:          {Empty, CompleteCommit, CompleteAbort},
	Ongoing:        {Ongoing, Empty, CompleteCommit, CompleteAbort},
	PrepareCommit:  {Ongoing},
	PrepareAbort:   {Ongoing, Empty, CompleteCommit, CompleteAbort},
	CompleteCommit: {PrepareCommit},
	CompleteAbort:  {PrepareAbort},
	Dead:           {Empty, CompleteCommit, CompleteAbort},
}

// String returns Kafka's name of the state.
// The text is part of the Kafka protocol and must not be reworded.
func (s State) String() string { return stateNames[s] }

// Prepared reports whether the outcome is decided but markers are outstanding.
func (s State) Prepared() bool { return s == PrepareCommit || s == PrepareAbort }

func (s State) mayFollow(previous State) bool { return slices.Contains(legalPrevious[s], previous) }

// ended reports whether the outcome of the last transaction is decided, whether or not all markers
// are written.
func (s State) ended() bool { return s >= PrepareCommit && s <= CompleteAbort }

func (s State) isCommit() bool { return s == PrepareCommit || s == CompleteCommit }

// mayExpire reports whether no transaction is in progress, so that the ID can be deleted.
func (s State) mayExpire() bool { return Dead.mayFollow(s) }
