package recordid

import (
	"encoding/base64"
	"encoding/binary"
	"errors"

	"github.com/chronosdb/chronosdb/timer/staging"
	"github.com/chronosdb/chronosdb/timer/varint"
)

// In a cluster each Raft group has its own Locks, and a batch never holds a lock in another Raft
// group. The batch locks its IDs locally, and then sends a lookup to the other Raft groups. Each of
// them responds at a moment when none of its own batches holds one of the IDs. Of two batches with
// the same ID, the later lookup therefore finds either the other batch's lock or its record.
//
// The numbers of the Raft groups prevent deadlock. A lookup waits for a lock in a Raft group with a
// higher number. If it finds a lock in one with a lower number, its batch releases its own locks
// and retries.

// LockMode says how a lookup treats the locks of the Raft group that receives it.
type LockMode uint8

// These are the lock modes. Their values are sent between brokers.
const (
	// CheckLocks means that the sender holds its own locks. The lookup waits or backs off, depending
	// on the numbers of the Raft groups.
	CheckLocks LockMode = iota
	// IgnoreLocks means that the sender has already passed CheckLocks, and still holds its locks.
	IgnoreLocks
	// WaitOnly means that the sender holds no locks, and only waits until the IDs are free.
	WaitOnly
)

// ErrBusy tells the sender of a lookup to release its locks and retry.
var ErrBusy = errors.New("a batch for another partition has locked the same ID")

// Lookup asks the partitions of a Raft group which of a batch's IDs they already have.
type Lookup struct {
	LockMode    LockMode `json:"Manner"`
	Header      []byte   `json:"Header"` // the batch header
	IsTxnStaged bool     `json:"IsTxnStaged"`
	Scheduled   IDs      `json:"Taken"`
	Cancelled   IDs      `json:"Cancelled"`
	MessageIDs  IDs      `json:"MessageIDs"`
	// Declared, if set, replaces the lookup of IDs. An older broker ignores it.
	Declared *Declared `json:"Declared,omitempty"`
}

// LookupResult is the response to a Lookup. The keys of its maps are indexes into the concatenation
// of Scheduled and Cancelled.
type LookupResult struct {
	Superseded map[int][]staging.SupersededRef `json:"Elsewhere,omitempty"`
	InTxn      map[int][]staging.SupersededRef `json:"InTxn,omitempty"`
	Duplicates []int                           `json:"Duplicates,omitempty"` // indexes in MessageIDs
	Offline    []int32                         `json:"Unasked,omitempty"`
	Continued  *Continued                      `json:"Continued,omitempty"`
}

// IDs is a list of IDs in an RPC. It has its own encoding, because an ID may contain bytes that a
// JSON string cannot.
type IDs []string

// MarshalText implements encoding.TextMarshaler.
func (ids IDs) MarshalText() ([]byte, error) {
	var p []byte
	for _, id := range ids {
		p = append(binary.AppendUvarint(p, uint64(len(id))), id...)
	}
	return base64.StdEncoding.AppendEncode(nil, p), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (ids *IDs) UnmarshalText(text []byte) error {
	p, err := base64.StdEncoding.AppendDecode(nil, text)
	d := varint.NewReader(p)
	for *ids = nil; d.Len() > 0 && !d.Failed(); {
		*ids = append(*ids, string(d.Text(uint64(d.Len()))))
	}
	if err == nil && d.Failed() {
		err = errors.New("the list of IDs is truncated")
	}
	return err
}
