package log

import (
	"errors"
	"fmt"
	"sort"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// These are the names of the recovery-point file and the leader epochs file in a log's directory.
const (
	RecoveryPointName = recoveryPointName
	EpochsName        = epochsName
)

// RecoverySlot is one of the four slots of a recovery-point file.
type RecoverySlot struct {
	Position int64  // Position is the slot's first byte in the file.
	Kind     string // Kind is "checkpoint" or "flush": the operation that writes the slot.
	Intact   bool
	Newest   bool  // Newest marks the slot that recovery uses.
	Err      error // Err describes the corruption; nil if the slot is intact or unused.

	Sequence         uint64
	Start            Offset
	FlushedEnd       Offset
	RecoveryPoint    Offset
	RecoverySegment  Offset // RecoverySegment is the base offset of the recovery point's segment.
	RecoveryPosition int64  // RecoveryPosition is the point's position in that segment.
	MaxTime          UnixMs // MaxTime is the segment's greatest timestamp below the point, or -1.
	FirstTime        UnixMs // FirstTime is the greatest timestamp of its first batch, or -1.
	IndexEntries     int
	TimeEntries      int
	// StrictEnd means that nothing was acknowledged beyond the flushed end that this slot and the
	// commit journal record.
	StrictEnd bool
	// JournalFrom is the first commit journal sequence that replay may need.
	JournalFrom uint64
}

// InspectRecoveryPoint reads a recovery-point file.
func InspectRecoveryPoint(fs vfs.FS, path string) ([]RecoverySlot, error) {
	p, err := fs.ReadFile(path)
	if err != nil {
		return nil, err
	}
	slots, _, _ := readSlots(p)
	return slots, nil
}

// readSlots decodes all slots of a recovery-point file, and returns the newest intact state if
// there is one.
func readSlots(p []byte) (slots []RecoverySlot, newest recoveryState, found bool) {
	best := -1
	for i := range slotCount {
		at := i * slotBytes
		slot := RecoverySlot{Position: int64(at), Kind: "checkpoint"}
		if i >= 2 {
			slot.Kind = "flush"
		}
		q := p[min(at, len(p)):min(at+slotBytes, len(p))]
		if s, ok := decodeSlot(q); ok {
			slot.fill(s)
			if best < 0 || s.seq > newest.seq {
				best, newest, found = i, s, true
			}
		} else {
			slot.Err = badSlot(q)
		}
		slots = append(slots, slot)
	}
	if found {
		slots[best].Newest = true
	}
	return slots, newest, found
}

func (slot *RecoverySlot) fill(s recoveryState) {
	r := s.recovery
	slot.Intact = true
	slot.Sequence, slot.Start, slot.FlushedEnd = s.seq, s.start, s.flushed
	slot.RecoveryPoint, slot.RecoverySegment, slot.RecoveryPosition = r.offset, r.segment, r.pos
	slot.MaxTime, slot.FirstTime = r.maxTime, r.firstTime
	slot.IndexEntries, slot.TimeEntries = r.indexEntries, r.timeEntries
	slot.StrictEnd, slot.JournalFrom = s.strictEnd, uint64(s.journalFrom)
}

// badSlot returns the error for a slot that cannot be decoded. It returns nil for an all-zero slot,
// which was never written.
func badSlot(p []byte) error {
	if len(p) < slotDataBytes {
		return fmt.Errorf("the file ends within the slot, after %d of its bytes", len(p))
	}
	for _, c := range p[:slotDataBytes] {
		if c != 0 {
			return errors.New("the slot is corrupt: invalid checksum or content")
		}
	}
	return nil
}

// EpochStart is one line of a leader-epochs file.
type EpochStart struct {
	Epoch LeaderEpoch
	Start Offset // Start is the log's end when the epoch began.
}

// InspectEpochs reads a leader-epochs file.
func InspectEpochs(fs vfs.FS, path string) ([]EpochStart, error) {
	p, err := fs.ReadFile(path)
	if err != nil {
		return nil, err
	}
	e, err := parseEpochs(p)
	if err != nil {
		return nil, fmt.Errorf("leader epochs %s: %w", path, err)
	}
	out := make([]EpochStart, len(e))
	for i, s := range e {
		out[i] = EpochStart{Epoch: s.epoch, Start: s.start}
	}
	return out, nil
}

// at returns the epoch in which offset o was written. known is false if o precedes the oldest
// retained epoch.
func (e epochs) at(o Offset) (epoch LeaderEpoch, known bool) {
	if n := sort.Search(len(e), func(i int) bool { return e[i].start > o }); n > 0 {
		return e[n-1].epoch, true
	}
	return -1, false
}

// InspectTail returns how many segment bytes Open would scan in dir. These are the bytes from the
// recovery point on, or all bytes if there is no recovery state.
func InspectTail(fs vfs.FS, dir string) (int64, error) {
	names, err := fs.List(dir)
	if err != nil {
		return 0, err
	}
	var at recoveryPoint
	p, err := fs.ReadFile(fs.PathJoin(dir, recoveryPointName))
	if err != nil && !isNotExist(err) {
		return 0, err
	}
	if _, state, found := readSlots(p); found {
		at = state.recovery
	}
	var sum int64
	for _, name := range names {
		base, ok := parseSegmentName(name)
		if !ok || base < at.segment {
			continue
		}
		info, err := fs.Stat(fs.PathJoin(dir, name))
		if err != nil {
			return 0, err
		}
		sum += info.Size()
		if base == at.segment {
			sum -= min(at.pos, info.Size())
		}
	}
	return sum, nil
}
