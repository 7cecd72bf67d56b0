package staging

import (
	"encoding/binary"

	"github.com/chronosdb/chronosdb/log/base/varint"
)

// Owner is the producer of a recurring record, to whose quota the runs are charged. It comes from
// the producer's connection, and never from the record. The zero value means that there is none.
// Brokers exchange it as JSON.
type Owner struct {
	Principal string `json:"principal"`
	ClientID  string `json:"client_id"`
}

// ownerNameBytesMax is where a stored name is cut off. It is above the length of any name that can
// have a quota of its own, so a shortened name still gets the default quota.
const ownerNameBytesMax = 1024

// IsZero reports whether there is no owner.
func (o Owner) IsZero() bool { return o.Principal == "" }

// append appends the fields that end the options in a decision of version 4.
func (o Owner) append(dst []byte) []byte {
	for _, name := range [...]string{o.Principal, o.ClientID} {
		name = name[:min(len(name), ownerNameBytesMax)]
		dst = append(binary.AppendUvarint(dst, uint64(len(name))), name...)
	}
	return dst
}

// StoredOwner is an Owner that aliases a decision, so that decoding it allocates nothing.
type StoredOwner struct{ principal, clientID []byte }

func readOwner(d *varint.Reader) StoredOwner {
	return StoredOwner{d.Text(ownerNameBytesMax), d.Text(ownerNameBytesMax)}
}

// Copy returns the owner. It returns like if that is the same, which saves the allocations for
// consecutive records of one producer.
func (s StoredOwner) Copy(like Owner) Owner {
	if string(s.principal) == like.Principal && string(s.clientID) == like.ClientID {
		return like
	}
	return Owner{string(s.principal), string(s.clientID)}
}
