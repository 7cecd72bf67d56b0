package metadata

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// AppliedName is the file in a broker's metadata directory that stores the offset up to which the
// commands are committed. Its two slots are overwritten alternately. A torn write therefore leaves
// the other slot intact, and an update needs no new disk space, so a topic can be deleted on a full
// disk. Each slot holds its record twice, because a flipped bit would otherwise roll the image back
// to the older slot.
const AppliedName = "applied"

const appliedSlotBytes, appliedRecordBytes = 4096, 12

// appliedFile reads and writes the file AppliedName. Store.mu guards it.
type appliedFile struct {
	fs   vfs.FS
	path string
	next int // the slot to write next
}

// read returns the highest offset in an intact record, or 0 if the file does not exist.
func (f *appliedFile) read() (end batch.Offset, err error) {
	data, err := f.fs.ReadFile(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("read %s: %w", f.path, err)
	}
	end = -1
	for i := 0; i < 2 && len(data) == 2*appliedSlotBytes; i++ {
		slot := data[i*appliedSlotBytes:][:2*appliedRecordBytes]
		for r := range slices.Chunk(slot, appliedRecordBytes) {
			found := batch.Offset(binary.BigEndian.Uint64(r))
			if crc32.Checksum(r[:8], castagnoli) == binary.BigEndian.Uint32(r[8:]) && found > end {
				end, f.next = found, 1-i
			}
		}
	}
	if end < 0 {
		return 0, fmt.Errorf("%w: %s has no valid checksum, at byte 8 or %d; start this broker with an "+
			"empty data directory", ErrCorruptSnapshot, f.path, appliedSlotBytes+8)
	}
	return end, nil
}

// write durably stores a new offset.
func (f *appliedFile) write(end batch.Offset) error {
	slot := binary.BigEndian.AppendUint64(nil, uint64(end))
	slot = binary.BigEndian.AppendUint32(slot, crc32.Checksum(slot, castagnoli))
	slot = slices.Repeat(slot, 2)
	if _, err := f.fs.Stat(f.path); errors.Is(err, fs.ErrNotExist) {
		f.next = 1
		return f.fs.WriteFileAtomic(f.path, append(slot, make([]byte, 2*appliedSlotBytes-len(slot))...))
	}
	file, err := f.fs.OpenLog(f.path)
	if err != nil {
		return err
	}
	if _, err = file.WriteAt(slot, int64(f.next)*appliedSlotBytes); err == nil {
		err = file.SyncData()
	}
	if err == nil {
		f.next = 1 - f.next
	}
	return errors.Join(err, file.Close())
}
