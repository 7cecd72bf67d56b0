package names

import (
	"encoding/base64"
	"encoding/binary"
	"errors"

	"github.com/chronosdb/chronosdb/timer/staging"
	"github.com/chronosdb/chronosdb/timer/varint"
)

// In a cluster each group has the Locks of its own partitions, and nobody holds a lock in another
// group. A batch locks its names at home and then looks into the other groups, each of which
// answers at a moment when none of its own batches has one of them. So of two batches with one
// name, the later look meets either the other's lock or its record. Who looks into a group with a
// higher number waits for such a lock; who meets one in a lower group gives way. So nobody waits in
// a circle.

// Manner says what a look does about the locks of the group that it goes to.
type Manner uint8

// The manners.
const (
	Locked   Manner = iota // the asker holds its own: it waits or gives way, by the groups' numbers
	Unlocked               // the asker has been here with its locks held, and holds them still
	Waiting                // the asker holds none, and wants to know only when they are free
)

// ErrBusy tells a look to give way.
var ErrBusy = errors.New("a batch of another partition is about to take the same name")

// Look asks the partitions of a group what they have under the names of a batch.
type Look struct {
	Manner      Manner `json:"Manner"`
	Header      []byte `json:"Header"` // of the batch
	IsTxnStaged bool   `json:"IsTxnStaged"`
	Taken       IDs    `json:"Taken"`
	Cancelled   IDs    `json:"Cancelled"`
	MessageIDs  IDs    `json:"MessageIDs"`
	// Declared is asked in place of the names. An older broker ignores it.
	Declared *Declared `json:"Declared,omitempty"`
}

// Found answers it. Its maps go by the index in Taken and Cancelled, one behind the other.
type Found struct {
	Elsewhere  map[int][]staging.Elsewhere `json:"Elsewhere,omitempty"`
	InTxn      map[int][]staging.Elsewhere `json:"InTxn,omitempty"`
	Duplicates []int                       `json:"Duplicates,omitempty"` // indexes in MessageIDs
	Unasked    []int32                     `json:"Unasked,omitempty"`
	Continued  *Continued                  `json:"Continued,omitempty"`
}

// IDs are ids in a message. They may have any bytes, which a JSON string cannot.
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
	for *ids = nil; d.Len() > 0 && !d.IsBad(); {
		*ids = append(*ids, string(d.Text(uint64(d.Len()))))
	}
	if err == nil && d.IsBad() {
		err = errors.New("a list of ids is cut short")
	}
	return err
}
