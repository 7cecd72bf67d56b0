package log

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"sort"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	epochsName   = "leader-epochs"
	epochsHeader = "chronosdb leader-epochs 1"
	// epochsMax limits the number of stored epochs. The oldest are dropped first.
	epochsMax = 1 << 16
)

// epochStart is a leader epoch and the log's end when it began.
type epochStart struct {
	epoch LeaderEpoch
	start Offset
}

// epochs is the leader epoch history, oldest first. Epochs strictly increase, and start offsets
// never decrease. A value is immutable, and Log.epochs is replaced under Log.mu. An epoch without
// records stays in the history (KAFKA-15608).
type epochs []epochStart

// last returns the newest epoch, or -1.
func (e epochs) last() LeaderEpoch {
	if len(e) == 0 {
		return -1
	}
	return e[len(e)-1].epoch
}

// with returns the history with one more epoch.
func (e epochs) with(epoch LeaderEpoch, start Offset) epochs {
	from := max(0, len(e)+1-epochsMax)
	return append(append(make(epochs, 0, len(e)+1-from), e[from:]...), epochStart{epoch, start})
}

// endOf implements OffsetForLeaderEpoch as Kafka does. It returns the newest epoch that is not
// above the requested epoch, and its end offset. Both are -1 if the requested epoch is unknown.
func (e epochs) endOf(requested LeaderEpoch, end Offset) (LeaderEpoch, Offset) {
	if requested < 0 || requested > e.last() {
		return -1, noOffset
	}
	if requested == e.last() {
		return requested, end
	}
	next := sort.Search(len(e), func(i int) bool { return e[i].epoch > requested })
	if next == 0 {
		return requested, e[0].start
	}
	return e[next-1].epoch, e[next].start
}

// truncateFrom returns the history without the epochs that start at or after o.
func (e epochs) truncateFrom(o Offset) epochs {
	n := sort.Search(len(e), func(i int) bool { return e[i].start >= o })
	return e[:n:n]
}

// lowerTo clamps all start offsets to end, after a crash has lost records. The epochs stay in the
// history, so that their numbers are never reused for other records.
func (e epochs) lowerTo(end Offset) epochs {
	out := make(epochs, len(e))
	for i, s := range e {
		out[i] = epochStart{s.epoch, min(s.start, end)}
	}
	return out
}

// since drops the epochs that ended at or below the log's start.
func (e epochs) since(start Offset) epochs {
	n := sort.Search(len(e), func(i int) bool { return e[i].start > start })
	return e[max(0, n-1):]
}

// encode returns the content of the leader-epochs file: a header, one line per epoch, and a
// checksum.
func (e epochs) encode() []byte {
	var b bytes.Buffer
	fmt.Fprintln(&b, epochsHeader)
	for _, s := range e {
		fmt.Fprintf(&b, "%d %d\n", s.epoch, s.start)
	}
	fmt.Fprintf(&b, "crc32c %08x\n", crc32.Checksum(b.Bytes(), castagnoli))
	return b.Bytes()
}

// parseEpochs decodes a leader-epochs file.
func parseEpochs(p []byte) (epochs, error) {
	at := bytes.LastIndex(p, []byte("crc32c "))
	if at < 0 {
		return nil, fmt.Errorf("%w: no checksum", ErrCorrupt)
	}
	sum := fmt.Sprintf("crc32c %08x\n", crc32.Checksum(p[:at], castagnoli))
	if sum != string(p[at:]) {
		return nil, fmt.Errorf("%w: checksum mismatch", ErrCorrupt)
	}
	lines := strings.Split(strings.TrimSuffix(string(p[:at]), "\n"), "\n")
	if lines[0] != epochsHeader {
		return nil, fmt.Errorf("%w: first line is %.40q, expected %q", ErrCorrupt, lines[0], epochsHeader)
	}
	var e epochs
	for _, line := range lines[1:] {
		left, right, _ := strings.Cut(line, " ")
		epoch, err1 := strconv.ParseInt(left, 10, 32)
		start, err2 := strconv.ParseInt(right, 10, 64)
		if err1 != nil || err2 != nil || LeaderEpoch(epoch) <= e.last() || start < 0 ||
			(len(e) > 0 && Offset(start) < e[len(e)-1].start) {
			return nil, fmt.Errorf("%w: line %.40q", ErrCorrupt, line)
		}
		e = append(e, epochStart{LeaderEpoch(epoch), Offset(start)})
	}
	return e, nil
}

// loadEpochs reads the leader-epochs file in dir. known is false if the file is missing or corrupt.
func loadEpochs(fs vfs.FS, dir string) (e epochs, known bool, err error) {
	p, err := fs.ReadFile(fs.PathJoin(dir, epochsName))
	if isNotExist(err) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, wrapReadError(err)
	}
	e, err = parseEpochs(p)
	return e, err == nil, nil
}

// LastEpoch returns the newest leader epoch that the log has seen, or -1.
func (l *Log) LastEpoch() LeaderEpoch { return l.epochs.Load().last() }

// EpochAt returns the leader epoch in which an offset below the end was written, or -1.
func (l *Log) EpochAt(o Offset) LeaderEpoch {
	epoch, _ := l.epochs.Load().at(o)
	return epoch
}

// EpochEnd implements OffsetForLeaderEpoch. It returns the newest epoch that is not above e, and
// the offset after that epoch's records. Both are -1 if e is negative or newer than every known
// epoch.
func (l *Log) EpochEnd(e LeaderEpoch) (LeaderEpoch, Offset) {
	end := l.End() // load first: a concurrently added epoch starts at or after this end
	return l.epochs.Load().endOf(e, end)
}

// SetEpoch durably starts leader epoch e at the log's end. Append does this implicitly. A leader
// calls SetEpoch before its first append, so that its epoch is never reused. Passing the newest
// epoch again is not an error.
func (l *Log) SetEpoch(e LeaderEpoch) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	if err := l.enterEpochLocked(e); err != nil {
		return err
	}
	return l.flushEpochsLocked()
}

// enterEpochLocked starts epoch e if it is new. The epoch becomes durable before its first batch,
// or with it if the options allow that, because a follower that truncates by epoch must find it
// after any crash. Syncing under l.mu is acceptable because it happens once per leadership. For an
// untouched log, enterEpochLocked first creates the files.
func (l *Log) enterEpochLocked(e LeaderEpoch) error {
	history, first := l.epochs.Load(), l.flushing.file.needsDirSync.Load()
	if e == history.last() && !first {
		return nil
	}
	if e < history.last() {
		return fmt.Errorf("append to %s in epoch %d, but the newest epoch is %d: %w", l.dir, e,
			history.last(),
			ErrStaleEpoch)
	}
	if first {
		if err := l.makeFilesLocked(); err != nil {
			return err
		}
	}
	isNew, hasFile := e > history.last(), !first && len(*history) > 0
	defers := l.o.EpochLimit > 0 || l.o.EpochsWithBatches && hasFile
	next := history.since(l.Start()).with(e, l.End())
	var err error
	switch {
	case isNew && !defers:
		err = l.storeEpochsLocked(next)
	case first:
		err = l.initErrorLocked(l.o.FS.SyncDir(l.dir))
	}
	if err != nil {
		return err
	}
	if isNew && defers {
		l.epochs.Store(&next)
		l.mu.epochsDirty = true
	}
	l.flushing.file.needsDirSync.Store(false) // A first append has synced the directory above.
	if first {
		l.noteState(recoveryState{})
		if !l.journaling() { // Otherwise the journal shows the log's use.
			l.o.Inventory.Save()
		}
	}
	return nil
}

// storeEpochsLocked replaces the file, then the history in memory.
func (l *Log) storeEpochsLocked(e epochs) error {
	err := l.o.FS.WriteFileAtomic(l.o.FS.PathJoin(l.dir, epochsName), e.encode())
	if vfs.IsShortage(err) {
		return fmt.Errorf("store leader epochs of %s: %w: %w", l.dir, ErrNoSpace, err)
	}
	if err != nil {
		return l.failLocked(fmt.Errorf("store leader epochs of %s: %w", l.dir, err))
	}
	l.epochs.Store(&e)
	l.mu.epochsDirty = false
	return nil
}

// flushEpochs writes the epochs that exist only in memory to the file. It must run before the
// recovery point advances, because Open learns epochs only from the batches after that point.
func (l *Log) flushEpochs() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.flushEpochsLocked()
}

func (l *Log) flushEpochsLocked() error {
	if !l.mu.epochsDirty {
		return nil
	}
	return l.storeEpochsLocked(*l.epochs.Load())
}

// truncateEpochs durably removes the epochs that start at or after from.
func (l *Log) truncateEpochs(from Offset) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.truncateEpochsLocked(from)
}

func (l *Log) truncateEpochsLocked(from Offset) error {
	history := *l.epochs.Load()
	left := history.truncateFrom(from)
	if len(left) == len(history) {
		return nil
	}
	if err := l.writableLocked(); err != nil {
		return err
	}
	return l.storeEpochsLocked(left)
}
