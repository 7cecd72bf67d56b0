package recordid

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/staging"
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
	// Register adds the IDs in Scheduled to the recipient's Directory, and checks no lock.
	Register
	// Registered is CheckLocks for IDs that their directories have. CheckLocks resets those.
	Registered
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
	// Declared, if set, replaces the lookup of IDs.
	Declared *Declared `json:"Declared,omitempty"`
	// These belong to Register: the sender, and the last Stamp that it has got from the recipient.
	From  GroupID `json:"From,omitempty"`
	Stamp uint64  `json:"Stamp,omitempty"`
}

// AppendTo appends the binary form of l, which has no Declared.
func (l *Lookup) AppendTo(p []byte) []byte {
	var isTxnStaged byte
	if l.IsTxnStaged {
		isTxnStaged = 1
	}
	p = append(append(p, byte(l.LockMode), isTxnStaged, byte(len(l.Header))), l.Header...)
	for _, ids := range []IDs{l.Scheduled, l.Cancelled, l.MessageIDs} {
		list := ids.encode()
		p = append(binary.AppendUvarint(p, uint64(len(list))), list...)
	}
	if l.LockMode == Register {
		p = binary.AppendUvarint(binary.AppendUvarint(p, uint64(l.From)), l.Stamp)
	}
	return p
}

// ReadLookup reads what AppendTo has written. The caller checks d for a failure.
func ReadLookup(d *varint.Reader) *Lookup {
	l := &Lookup{
		LockMode: LockMode(d.Unsigned(uint64(Registered))), IsTxnStaged: d.Unsigned(1) == 1,
		Header: d.Text(batch.HeaderBytes),
	}
	for _, ids := range []*IDs{&l.Scheduled, &l.Cancelled, &l.MessageIDs} {
		d.Require(ids.decode(d.Text(uint64(d.Len()))))
	}
	d.Require(l.LockMode != WaitOnly)
	if l.LockMode == Register {
		l.From, l.Stamp = GroupID(d.Unsigned(math.MaxUint32)), d.Unsigned(math.MaxUint64)
	}
	return l
}

// LookupResult is the response to a Lookup. The keys of its maps are indexes into the concatenation
// of Scheduled and Cancelled.
type LookupResult struct {
	Superseded map[int][]staging.SupersededRef `json:"Elsewhere,omitempty"`
	InTxn      map[int][]staging.SupersededRef `json:"InTxn,omitempty"`
	Duplicates []int                           `json:"Duplicates,omitempty"` // indexes in MessageIDs
	Continued  *Continued                      `json:"Continued,omitempty"`
	// Jobs is Batch.Jobs.
	Jobs map[int][]staging.SupersededRef `json:"Jobs,omitempty"`
	// Marks is Batch.Marks.
	Marks []staging.Mark `json:"Marks,omitempty"`
	// Recurring has the partition of each superseded record that recurs.
	Recurring map[int]int32 `json:"Recurring,omitempty"`
	// A Directory responds with these. It adds all its marks and their Stamp if those have changed.
	IsUnknown bool     `json:"Unknown,omitempty"` // any Raft group may have any of the IDs
	Holders   []Holder `json:"Holders,omitempty"`
	Stamp     uint64   `json:"Stamp,omitempty"`
}

// Holder is a Raft group with the indexes of the IDs that it may have.
type Holder struct {
	Group GroupID `json:"Group"`
	IDs   []int   `json:"IDs"`
}

// IsEmpty reports whether the lookup has found nothing.
func (r *LookupResult) IsEmpty() bool {
	return len(r.Superseded)+len(r.InTxn)+len(r.Duplicates)+len(r.Jobs) == 0 &&
		len(r.Marks)+len(r.Holders) == 0 && r.Continued == nil && !r.IsUnknown && r.Stamp == 0
}

// IDs is a list of IDs in an RPC. It has its own encoding, because an ID may contain bytes that a
// JSON string cannot.
type IDs []string

// MarshalText implements encoding.TextMarshaler.
func (ids IDs) MarshalText() ([]byte, error) {
	return base64.StdEncoding.AppendEncode(nil, ids.encode()), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (ids *IDs) UnmarshalText(text []byte) error {
	p, err := base64.StdEncoding.AppendDecode(nil, text)
	if err == nil && !ids.decode(p) {
		err = errors.New("the list of IDs is truncated")
	}
	return err
}

func (ids IDs) encode() []byte {
	size := len(ids)
	for _, id := range ids {
		size += len(id)
	}
	p := make([]byte, 0, size)
	for _, id := range ids {
		p = append(binary.AppendUvarint(p, uint64(len(id))), id...)
	}
	return p
}

// decode reverses encode. The IDs share one allocation.
func (ids *IDs) decode(p []byte) (ok bool) {
	d, count := varint.NewReader(p), 0
	for ; d.Len() > 0 && !d.Failed(); count++ {
		d.Text(uint64(d.Len()))
	}
	d, *ids = varint.NewReader(p), slices.Grow(IDs(nil), count)
	for text := string(p); len(*ids) < count; {
		size := len(d.Text(uint64(d.Len())))
		end := len(p) - d.Len()
		*ids = append(*ids, text[end-size:end])
	}
	return d.IsDone()
}
