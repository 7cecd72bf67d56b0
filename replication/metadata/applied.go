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

// AppliedName is the file in a broker's metadata folder that says up to where the commands are
// committed. It has two slots, which are overwritten in turns: so a torn write leaves the other
// one, and a topic can be deleted on a full disk. A slot has its record twice, or a flipped bit
// would take the image back to the other slot's.
const AppliedName = "applied"

const appliedSlotBytes, appliedRecordBytes = 4096, 12

// appliedFile is that file. Store.mu has it.
type appliedFile struct {
	fs   vfs.FS
	path string
	next int // slot
}

// read returns the higher of the slots that are whole. Without a file nothing is committed.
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
		return 0, fmt.Errorf("%w: %s has no checksum that fits, at byte 8 or %d; start this broker with"+
			" an empty data directory", ErrCorruptSnapshot, f.path, appliedSlotBytes+8)
	}
	return end, nil
}

// write makes an end durable.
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
