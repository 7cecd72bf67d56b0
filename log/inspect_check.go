package log

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// JournalEntry is an entry of the commit journal with the sequence of its record.
type JournalEntry struct {
	Sequence journal.Sequence
	Entry    journal.Entry
}

// Check returns the error that a start would report for missing or outdated files of a log. It
// writes nothing, and no server may have the log open. entries are those that the commit journal
// has for the log, and need no payloads.
func Check(dir string, o Options, entries []JournalEntry) error {
	r := newInspection(dir, o, len(entries) > 0)
	err := r.inspectFiles()
	if err == nil && r.hasState {
		err = r.inspectTail(entries)
	}
	return errors.Join(err, r.abandon())
}

// CheckFiles is the quick part of Check, which leaves out the batches after the recovery point.
func CheckFiles(dir string, o Options, hasEntries bool) error {
	r := newInspection(dir, o, hasEntries)
	return errors.Join(r.inspectFiles(), r.abandon())
}

// CheckEnd returns an error if a log without its recovery state has fewer batches than the
// inventory has noted. Only then does it read them.
func CheckEnd(dir string, o Options) error {
	noted, isNoted := (&Log{dir: dir, o: o}).notedState()
	if hasState, _, err := InspectInventoryMark(o.FS, dir); hasState || !isNoted {
		return err
	}
	if sum, _ := Verify(dir, VerifyOptions{FS: o.FS}); sum.End < noted.flushed {
		return fmt.Errorf("%w: %s lacks its recovery point, and ends at offset %d instead of %d",
			ErrCorrupt, dir, sum.End, noted.flushed)
	}
	return nil
}

func newInspection(dir string, o Options, hasEntries bool) *recovery {
	o.FS = inspectedFS{o.FS}
	return &recovery{l: &Log{dir: dir, o: o}, hasEntries: hasEntries}
}

func (r *recovery) inspectFiles() error {
	names, err := r.l.o.FS.List(r.l.dir)
	switch {
	case err != nil && !isNotExist(err):
		return err
	case !slices.ContainsFunc(names, isLogFile):
		return r.checkUnused()
	case slices.ContainsFunc(names, func(s string) bool { return strings.HasSuffix(s, swapSuffix) }):
		return nil // The segments are known only when the compaction has been finished.
	case slices.Contains(names, recoveryPointName):
		if err := r.loadState(); err != nil {
			return err
		}
	}
	r.l.swapping.state.gapsBelow = math.MaxInt64 // Verify reports unexpected gaps.
	r.findSegments(names)
	r.findUnreplayed(names)
	return r.checkFiles(names)
}

func (r *recovery) inspectTail(entries []JournalEntry) error {
	tail := &tailCheck{r: r}
	saved, err := r.replaySaved(tail.add)
	for _, e := range entries {
		if err == nil && e.Sequence >= max(r.state.journalFrom, saved.Last+1) {
			err = tail.add(e.Sequence, e.Entry)
		}
	}
	if err == nil && tail.last == 0 {
		return tail.begin()
	}
	return err
}

// inspectedFS opens the files of a log read-only.
type inspectedFS struct{ vfs.FS }

// OpenLog implements vfs.FS.
func (fs inspectedFS) OpenLog(path string) (vfs.LogFile, error) {
	return openInspected(fs.FS, path)
}
