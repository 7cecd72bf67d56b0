package txn

import "slices"

// State is where the transaction of a transactional id stands. The numbers are those of Kafka's
// records.
type State int8

// The states; the comments say how they are left.
const (
	// Empty has a producer and no transaction yet. The first partition begins one.
	Empty State = iota
	// Ongoing has partitions that are written to, until the producer, its timeout or its successor
	// decides how it ends.
	Ongoing
	// PrepareCommit and PrepareAbort are decided: markers are on their way to the partitions.
	PrepareCommit
	PrepareAbort
	// CompleteCommit and CompleteAbort have their markers everywhere. The next transaction can
	// begin.
	CompleteCommit
	CompleteAbort
	// Dead is about to be forgotten: its tombstone is on its way to the disk.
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

// legalPrevious says from which states a state may be entered (Kafka's TransactionState). Kafka
// goes through one more, PrepareEpochFence, which is never stored; here a fence goes from Ongoing
// to PrepareAbort in one step. An abort without a transaction raises the epoch like any other.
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

// Prepared says that a transaction is decided and has not ended everywhere.
func (s State) Prepared() bool { return s == PrepareCommit || s == PrepareAbort }

func (s State) mayFollow(previous State) bool { return slices.Contains(legalPrevious[s], previous) }

// ended says that the last transaction was decided, whether or not all markers are written.
func (s State) ended() bool { return s >= PrepareCommit && s <= CompleteAbort }

func (s State) isCommit() bool { return s == PrepareCommit || s == CompleteCommit }

// mayExpire says that nothing is lost but the producer's claim when the id is forgotten.
func (s State) mayExpire() bool { return Dead.mayFollow(s) }
