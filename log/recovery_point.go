package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	recoveryPointName = "recovery-point"

	slotMagic         uint32 = 0x43524e32 // "CRN2"
	slotMagicV1       uint32 = 0x43524e31 // "CRN1": no flags and no journal sequence
	slotCount                = 4          // 0 and 1 for checkpoints, 2 and 3 for flushes
	checkpointSlots          = 2
	slotBytes                = 512 // one sector, so a power failure tears at most one slot
	slotDataBytes            = 100 // used bytes of a slot, including a 4-byte checksum
	slotDataBytesV1          = 88  // used bytes of a "CRN1" slot
	recoveryFileBytes        = slotCount * slotBytes

	// flagStrictEnd is the flag bit for recoveryState.strictEnd.
	flagStrictEnd uint32 = 1
)

// recoveryState is the content of one slot of the recovery-point file. A state is written only
// after the data that it describes is durable, so it is safe to fall back to an older state.
// Operations that invalidate older states, such as Truncate, first call replaceStateLocked.
type recoveryState struct {
	seq      uint64 // write counter; recovery uses the intact slot with the highest value
	start    Offset
	flushed  Offset // everything below was synced
	recovery recoveryPoint

	// strictEnd means that nothing was acknowledged beyond the flushed end that this state or the
	// commit journal records. Recovery then truncates later data, even if it looks intact. It is false
	// for a log that writes through the page cache, and in "CRN1" slots.
	strictEnd bool
	// journalFrom is the first journal sequence that replay may need. This state covers all earlier
	// entries.
	journalFrom journal.Sequence
}

// recoveryPoint is a batch boundary at which a recovery scan can start. It includes the segment
// state that Open would otherwise have to compute from the earlier batches.
type recoveryPoint struct {
	offset       Offset
	segment      Offset // base offset of the segment
	pos          int64  // position in that segment
	maxTime      UnixMs // greatest timestamp of that segment below the point
	firstTime    UnixMs // greatest timestamp of that segment's first batch
	indexEntries int    // entries of the offset index below the point
	timeEntries  int    // entries of the time index at or below the point
}

// encode returns the slot's bytes.
func (s recoveryState) encode() []byte {
	p := make([]byte, slotBytes)
	be := binary.BigEndian
	be.PutUint32(p[0:], slotMagic)
	be.PutUint64(p[4:], s.seq)
	be.PutUint64(p[12:], uint64(s.start))
	be.PutUint64(p[20:], uint64(s.flushed))
	be.PutUint64(p[28:], uint64(s.recovery.offset))
	be.PutUint64(p[36:], uint64(s.recovery.segment))
	be.PutUint64(p[44:], uint64(s.recovery.pos))
	be.PutUint64(p[52:], uint64(s.recovery.maxTime))
	be.PutUint64(p[60:], uint64(s.recovery.firstTime))
	be.PutUint64(p[68:], uint64(s.recovery.indexEntries))
	be.PutUint64(p[76:], uint64(s.recovery.timeEntries))
	if s.strictEnd {
		be.PutUint32(p[84:], flagStrictEnd)
	}
	be.PutUint64(p[88:], uint64(s.journalFrom))
	be.PutUint32(p[96:], crc32.Checksum(p[:96], castagnoli))
	return p
}

// decodeSlot decodes one slot. It returns false if the slot is corrupt or its values are
// inconsistent.
func decodeSlot(p []byte) (recoveryState, bool) {
	be := binary.BigEndian
	if len(p) < slotDataBytes {
		return recoveryState{}, false
	}
	size := slotDataBytes
	if be.Uint32(p) == slotMagicV1 {
		size = slotDataBytesV1
	} else if be.Uint32(p) != slotMagic {
		return recoveryState{}, false
	}
	if sum := size - 4; be.Uint32(p[sum:]) != crc32.Checksum(p[:sum], castagnoli) {
		return recoveryState{}, false
	}
	s := recoveryState{
		seq:     be.Uint64(p[4:]),
		start:   Offset(be.Uint64(p[12:])),
		flushed: Offset(be.Uint64(p[20:])),
		recovery: recoveryPoint{
			offset:       Offset(be.Uint64(p[28:])),
			segment:      Offset(be.Uint64(p[36:])),
			pos:          int64(be.Uint64(p[44:])),
			maxTime:      UnixMs(be.Uint64(p[52:])),
			firstTime:    UnixMs(be.Uint64(p[60:])),
			indexEntries: int(be.Uint64(p[68:])),
			timeEntries:  int(be.Uint64(p[76:])),
		},
	}
	if size == slotDataBytes {
		s.strictEnd = be.Uint32(p[84:])&flagStrictEnd != 0
		s.journalFrom = journal.Sequence(be.Uint64(p[88:]))
	}
	r := s.recovery
	sane := s.start >= 0 && r.segment >= 0 && r.segment <= r.offset && r.offset <= s.flushed &&
		s.start <= s.flushed && r.pos >= 0 && r.indexEntries >= 0 && r.timeEntries >= 0
	return s, sane
}

// recoveryFile is the open recovery-point file, which stores a log's recoveryState.
//
// The file has four slots that are overwritten in place. Synced writes alternate between the two
// checkpoint slots, and unsynced writes alternate between the two flush slots. A torn write
// therefore never destroys the last synced state.
//
// Log.flushing guards the struct, except for the creation of the file by the first append.
type recoveryFile struct {
	fs   vfs.FS
	path string
	file vfs.LogFile // nil until the log has files; set under creating

	// creating is held while the file of a new log is created. The first append does that without
	// Log.flushing, and may race with write.
	creating struct {
		lockorder.Mutex[lockorder.Files]
		state recoveryState // the initial state of the file
	}
	// needsDirSync is true until the directory entries of a new log's files are durable. It is stored
	// under Log.mu.
	needsDirSync atomic.Bool

	state    recoveryState // the last state written
	synced   recoveryState // the last state known to be synced
	nextSlot [2]int        // next slot (0 or 1) of the checkpoint pair and the flush pair
	corrupt  bool          // the file was not empty, but had no intact slot

	hasBadSlot bool // a slot that has been written was not intact
}

// loadRecoveryFile opens the recovery-point file in dir and loads its newest state. found is false
// if no slot is intact.
func loadRecoveryFile(fs vfs.FS, dir string) (rf *recoveryFile, found bool, err error) {
	path := fs.PathJoin(dir, recoveryPointName)
	f, err := fs.OpenLog(path)
	if err != nil {
		return nil, false, fmt.Errorf("open recovery-point file %s: %w", path, wrapReadError(err))
	}
	rf = &recoveryFile{fs: fs, path: path, file: f}
	p := make([]byte, recoveryFileBytes)
	size, err := f.ReadAt(p, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, false, errors.Join(fmt.Errorf("read recovery-point file %s: %w", path,
			wrapReadError(err)),
			f.Close())
	}
	var seqs [slotCount]uint64 // 0: not intact
	for i := range slotCount {
		s, ok := decodeSlot(p[i*slotBytes : (i+1)*slotBytes])
		if !ok {
			isWritten := binary.BigEndian.Uint64(p[i*slotBytes:]) != 0
			rf.hasBadSlot = rf.hasBadSlot || isWritten
			continue
		}
		seqs[i] = s.seq
		if !found || s.seq > rf.state.seq {
			rf.state, found = s, true
		}
	}
	// Overwrite the older slot of each pair first. The newest flush slot may exist only in the page
	// cache, so the newer checkpoint slot must stay intact while the next checkpoint is written.
	for kind := range rf.nextSlot {
		if seqs[2*kind] > seqs[2*kind+1] {
			rf.nextSlot[kind] = 1
		}
	}
	rf.corrupt = !found && size > 0
	return rf, found, nil
}

// newRecoveryFile returns the recoveryFile of a log without files. ensureFile later creates the
// file with state s.
func newRecoveryFile(fs vfs.FS, dir string, s recoveryState) *recoveryFile {
	s.seq = 1
	rf := &recoveryFile{
		fs: fs, path: fs.PathJoin(dir, recoveryPointName), state: s, synced: s, nextSlot: [2]int{1, 0},
	}
	rf.creating.state = s
	rf.needsDirSync.Store(true)
	return rf
}

// ensureFile creates and syncs the file of a new log, unless it is already open. It does not sync
// the directory. It writes the full length, so that later writes need no new disk space. After a
// failure, the next call writes everything again.
func (rf *recoveryFile) ensureFile() error {
	rf.creating.Lock()
	defer rf.creating.Unlock()
	if rf.file != nil {
		return nil
	}
	f, err := rf.fs.OpenLog(rf.path)
	if err != nil {
		return fmt.Errorf("create recovery-point file: %w", err)
	}
	p := append(rf.creating.state.encode(), make([]byte, recoveryFileBytes-slotBytes)...)
	if _, err = f.WriteAt(p, 0); err == nil {
		err = f.SyncData()
	}
	if err != nil {
		return errors.Join(fmt.Errorf("write recovery-point file: %w", err), f.Close())
	}
	rf.file = f
	return nil
}

// close closes the file, if there is one.
func (rf *recoveryFile) close() error {
	rf.creating.Lock()
	defer rf.creating.Unlock()
	if rf.file == nil {
		return nil
	}
	return rf.file.Close()
}

// write stores s in the next checkpoint slot if sync is true, and otherwise in the next flush slot.
// An unsynced state survives a process crash, but a power failure may lose it.
func (rf *recoveryFile) write(s recoveryState, sync bool) error {
	if err := rf.ensureFile(); err != nil {
		return err
	}
	kind := 1
	if sync {
		kind = 0
	}
	rf.state.seq++ // never reused, because even a failed write may reach the disk
	s.seq = rf.state.seq
	slot := 2*kind + rf.nextSlot[kind]
	if _, err := rf.file.WriteAt(s.encode(), int64(slot*slotBytes)); err != nil {
		return fmt.Errorf("write recovery-point file: %w", err)
	}
	if sync {
		if err := rf.file.SyncData(); err != nil {
			return fmt.Errorf("sync recovery-point file: %w", wrapSyncError(err))
		}
		rf.synced = s
	}
	// Switch slots only after success. A failed write may have torn this slot, so the retry must not
	// overwrite the other, intact slot.
	rf.state, rf.nextSlot[kind] = s, 1-rf.nextSlot[kind]
	return nil
}

// create writes and syncs the first state s. Unless the file already has an intact slot, as exists
// indicates, it is first zeroed to its full length, so that later writes need no new disk space.
func (rf *recoveryFile) create(s recoveryState, exists bool) error {
	if exists {
		return rf.write(s, true)
	}
	if _, err := rf.file.WriteAt(make([]byte, recoveryFileBytes), 0); err != nil {
		return fmt.Errorf("write recovery-point file: %w", err)
	}
	rf.nextSlot = [2]int{}
	return rf.write(s, true)
}
