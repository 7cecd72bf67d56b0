package operations

import (
	"slices"

	"github.com/chronosdb/chronosdb/replication/reassign"
)

// PartitionsMax limits the partitions that a response names for one Raft group.
const PartitionsMax = 20

// Partition names a partition of a topic.
type Partition struct {
	Topic string `json:"topic"`
	Index int32  `json:"partition"`
}

// Drain says whether a broker is drained, and what it still leads.
type Drain struct {
	Broker    int32      `json:"broker"`
	IsDrained bool       `json:"drained"` // a dry run does not change it
	IsDryRun  bool       `json:"dry_run"`
	Leads     []LedGroup `json:"leads"`
	IsStale   bool       `json:"stale,omitempty"` // as in List
	// NeededBy is nil if everything else would go on taking writes without the broker.
	NeededBy *Dependents `json:"needed_by,omitempty"`
}

// Dependents is what has too few other replicas in sync to take writes without a broker.
type Dependents struct {
	Metadata   bool        `json:"metadata"`
	Partitions int         `json:"partitions"`
	Names      []Partition `json:"names"` // of the first partitions
}

// LedGroup is a Raft group that a broker leads.
type LedGroup struct {
	Group      uint32 `json:"group"` // 0 is the metadata group
	Partitions int    `json:"partitions"`
	Successor  int32  `json:"successor"` // -1 if no other broker can lead
	// Names has the first partitions of a group without a successor.
	Names []Partition `json:"names,omitempty"`
}

// Plan describes the moves of an operation.
type Plan struct {
	Operation int64   `json:"operation,omitempty"` // 0 for a dry run, or if there is nothing to do
	Kind      string  `json:"kind"`
	Brokers   []int32 `json:"brokers"` // the brokers to remove
	IsDryRun  bool    `json:"dry_run"`
	// IsResumed is set if the same request was already running as Operation.
	IsResumed bool         `json:"resumed"`
	Bytes     int64        `json:"bytes"`
	Moves     []Move       `json:"moves"`
	Before    []BrokerLoad `json:"before"`
	After     []BrokerLoad `json:"after"`
	Racks     []RackChange `json:"racks,omitempty"`
	// Warnings say how the plan makes the cluster worse, or falls short of the request.
	Warnings []string `json:"warnings,omitempty"`
	// Preview is the token with the Proposal of a removal or a balance.
	Preview  string             `json:"preview,omitempty"`
	Proposal *reassign.Proposal `json:"-"`
}

// RackChange is the effect of a plan on one rack.
type RackChange struct {
	Rack   string   `json:"rack"`
	Before RackLoad `json:"before"`
	After  RackLoad `json:"after"`
}

// RackLoad describes one rack before or after a plan.
type RackLoad struct {
	Brokers int `json:"brokers"`
	// Critical counts the partitions that have no quorum without the rack.
	Critical int `json:"critical_partitions"`
}

// Move gives the old and the new replicas of a Raft group, or of some of its partitions.
type Move struct {
	Group          uint32      `json:"group"`
	IsSplit        bool        `json:"split"` // the partitions leave Group
	PartitionCount int         `json:"partition_count"`
	Partitions     []Partition `json:"partitions"` // at most PartitionsMax
	From           []int32     `json:"from"`
	To             []int32     `json:"to"`
	Bytes          int64       `json:"bytes"`
}

// BrokerLoad is one broker's share of the partitions.
type BrokerLoad struct {
	Broker   int32 `json:"broker"`
	Replicas int   `json:"replicas"`
	Leaders  int   `json:"leaders"`
	Bytes    int64 `json:"bytes"`
	// FreeBytes is the free space of the broker's disk, or nil if the broker has not reported it.
	FreeBytes *int64 `json:"free_bytes,omitempty"`
}

// Cancelled lists the operations that a request has cancelled.
type Cancelled struct {
	Operations []int64 `json:"cancelled"`
}

// List has the running operations and those that have ended last, sorted by ID.
type List struct {
	Operations []Progress `json:"operations"`
	// IsStale is set if the responding broker knows of no controller, so that its metadata may be
	// outdated. That lasts forever on a broker that has been removed.
	IsStale bool `json:"stale,omitempty"`
}

// The states of an operation.
const (
	StateRunning   = reassign.StateRunning
	StateDone      = reassign.StateDone
	StateCancelled = reassign.StateCancelled
)

// Progress says how far an operation is.
type Progress struct {
	ID         int64   `json:"id"`
	Kind       string  `json:"kind"`
	Brokers    []int32 `json:"brokers"` // the brokers to remove
	State      string  `json:"state"`
	StartedMs  int64   `json:"started_ms"`
	EndedMs    int64   `json:"ended_ms,omitempty"`
	Moves      int     `json:"moves"`
	MovesDone  int     `json:"moves_done"`
	Bytes      int64   `json:"bytes"`
	BytesDone  int64   `json:"bytes_done"`
	TimeLeftMs *int64  `json:"time_left_ms,omitempty"` // nil if it is unknown
	WaitsFor   string  `json:"waits_for,omitempty"`
}

// HasEnded reports whether the operation is done or cancelled.
func (p Progress) HasEnded() bool { return p.State == StateDone || p.State == StateCancelled }

// Running returns the operations that have not ended.
func Running(all []Progress) []Progress {
	return slices.DeleteFunc(slices.Clone(all), Progress.HasEnded)
}
