package pull

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"strings"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// The errors of Receipts.Parse.
var (
	ErrInvalidReceipt = errors.New("this is not a receipt, or it was altered; " +
		"send the receipt of a job exactly as it was received")
	ErrForeignReceipt = errors.New("the receipt belongs to another queue; " +
		"send it to the queue from which the job was received")
)

// Receipt names one attempt of a job.
type Receipt struct {
	Partition share.Partition `json:"Partition"`
	Offset    batch.Offset    `json:"Offset"`
	Lease     ledger.Owner    `json:"Lease"`
}

// The text of a receipt is URL-safe base64 of these fields. Workers hold receipts through upgrades,
// so another layout needs another version.
const (
	receiptVersion = 1

	topicAt      = 1
	indexAt      = topicAt + 16
	offsetAt     = indexAt + 4
	leaseAt      = offsetAt + 8
	groupAt      = leaseAt + 4
	checksumAt   = groupAt + len(Receipts{})
	receiptBytes = checksumAt + crc32.Size
)

// Receipts converts the receipts of one group to text and back. It is a hash of the group's ID.
//
// The checksum only detects mistakes. ACLs decide who may settle a group's jobs, and the random
// lease keeps a made-up receipt from matching an attempt.
type Receipts [8]byte

// ReceiptsOf returns the Receipts of a group.
func ReceiptsOf(group string) Receipts {
	sum := sha256.Sum256([]byte(group))
	return Receipts(sum[:])
}

// Format returns the text of a receipt.
func (g Receipts) Format(r Receipt) string {
	p := append(make([]byte, 0, receiptBytes), receiptVersion)
	p = append(p, r.Partition.Topic[:]...)
	p = binary.BigEndian.AppendUint32(p, uint32(r.Partition.Index))
	p = binary.BigEndian.AppendUint64(p, uint64(r.Offset))
	p = binary.BigEndian.AppendUint32(p, uint32(r.Lease))
	p = append(p, g[:]...)
	p = binary.BigEndian.AppendUint32(p, crc32.ChecksumIEEE(p))
	return base64.RawURLEncoding.EncodeToString(p)
}

// Parse undoes Format. It ignores white space around the text.
func (g Receipts) Parse(text string) (r Receipt, _ error) {
	p, err := base64.RawURLEncoding.DecodeString(strings.TrimSpace(text))
	if err != nil || len(p) != receiptBytes || p[0] != receiptVersion {
		return r, ErrInvalidReceipt
	}
	copy(r.Partition.Topic[:], p[topicAt:])
	r.Partition.Index = int32(binary.BigEndian.Uint32(p[indexAt:]))
	r.Offset = batch.Offset(binary.BigEndian.Uint64(p[offsetAt:]))
	r.Lease = ledger.Owner(binary.BigEndian.Uint32(p[leaseAt:]))
	switch {
	case binary.BigEndian.Uint32(p[checksumAt:]) != crc32.ChecksumIEEE(p[:checksumAt]),
		r.Partition.Index < 0, r.Offset < 0, r.Offset+1 < 0, !r.Lease.IsLease():
		return Receipt{}, ErrInvalidReceipt
	case Receipts(p[groupAt:]) != g:
		return Receipt{}, ErrForeignReceipt
	}
	return r, nil
}
