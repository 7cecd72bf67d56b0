package workertag

import (
	"encoding/binary"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

const (
	leaseNumber, brakeNumber   = 0x434c, 0x434d
	cancelledNumber            = 0x434e
	httpWorkersNumber          = 0x434f
	keepsStateNumber           = 0x4350
	timeLimitNumber            = 0x4351
	leaseBytes, lockBytes      = 4, 28
	stoppingBit, longDelaysBit = 1, 2
)

func find(tags *kmsg.Tags, number uint32) (found []byte, ok bool) {
	tags.Each(func(key uint32, value []byte) {
		if key == number {
			found, ok = value, true
		}
	})
	return found, ok
}

// SetLease adds a lease to the tags of a request.
func SetLease(tags *kmsg.Tags, lease ledger.Owner) {
	tags.Set(leaseNumber, binary.BigEndian.AppendUint32(nil, uint32(lease)))
}

// Lease returns the lease in the tags of a request, or 0.
func Lease(tags *kmsg.Tags) ledger.Owner {
	if value, _ := find(tags, leaseNumber); len(value) >= leaseBytes {
		return ledger.Owner(binary.BigEndian.Uint32(value))
	}
	return 0
}

// SetStatus adds the status of a lease to the tags of a response.
func SetStatus(tags *kmsg.Tags, s share.LeaseStatus) {
	value := make([]byte, 1, 1+len(s.Inherited)*lockBytes)
	value[0] = longDelaysBit // Without it, a worker of version 0.7.0 refuses a delay beyond a day.
	if s.IsStopping {
		value[0] |= stoppingBit
	}
	tags.Set(leaseNumber, appendLocks(value, s.Inherited))
	if len(s.Cancelled) > 0 {
		tags.Set(cancelledNumber, appendLocks(nil, s.Cancelled))
	}
	if s.IsQueue {
		tags.Set(timeLimitNumber, binary.BigEndian.AppendUint64(nil, uint64(s.TimeLimit.Milliseconds())))
	}
}

func appendLocks(value []byte, locks []share.Lock) []byte {
	for _, l := range locks {
		value = append(value, l.Partition.Topic[:]...)
		value = binary.BigEndian.AppendUint32(value, uint32(l.Partition.Index))
		value = binary.BigEndian.AppendUint64(value, uint64(l.Offset))
	}
	return value
}

// Status returns the status in the tags of a response, or nil if the broker ignores leases.
func Status(tags *kmsg.Tags) *share.LeaseStatus {
	value, _ := find(tags, leaseNumber)
	if len(value) == 0 {
		return nil
	}
	cancelled, _ := find(tags, cancelledNumber)
	s := &share.LeaseStatus{
		IsStopping: value[0]&stoppingBit != 0,
		Inherited:  readLocks(value[1:]), Cancelled: readLocks(cancelled),
	}
	if ms, _ := find(tags, timeLimitNumber); len(ms) >= 8 {
		s.IsQueue, s.TimeLimit = true, time.Duration(binary.BigEndian.Uint64(ms))*time.Millisecond
	}
	return s
}

func readLocks(value []byte) (locks []share.Lock) {
	for rest := value; len(rest) >= lockBytes; rest = rest[lockBytes:] {
		p := share.Partition{Topic: [16]byte(rest), Index: int32(binary.BigEndian.Uint32(rest[16:]))}
		offset := batch.Offset(binary.BigEndian.Uint64(rest[20:]))
		locks = append(locks, share.Lock{Partition: p, Offset: offset})
	}
	return locks
}

// SetBraking marks a heartbeat as that of a worker whose brake is engaged.
func SetBraking(tags *kmsg.Tags) { tags.Set(brakeNumber, nil) }

// IsBraking reports whether a heartbeat has that mark.
func IsBraking(tags *kmsg.Tags) bool {
	_, ok := find(tags, brakeNumber)
	return ok
}

// SetHTTPWorkers adds their number to the description of a share group, unless it is 0.
func SetHTTPWorkers(tags *kmsg.Tags, workers int) {
	if workers > 0 {
		tags.Set(httpWorkersNumber, binary.BigEndian.AppendUint32(nil, uint32(workers)))
	}
}

// HTTPWorkers returns that number.
func HTTPWorkers(tags *kmsg.Tags) int {
	if value, _ := find(tags, httpWorkersNumber); len(value) >= 4 {
		return int(binary.BigEndian.Uint32(value))
	}
	return 0
}

// SetKeepsState marks a topic of a reset, which then applies only if the group has no state there.
func SetKeepsState(tags *kmsg.Tags) { tags.Set(keepsStateNumber, nil) }

// KeepsState reports whether a topic has that mark.
func KeepsState(tags *kmsg.Tags) bool {
	_, ok := find(tags, keepsStateNumber)
	return ok
}
