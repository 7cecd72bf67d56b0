package log

import (
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file keeps one unreadable log from blocking the others at startup. The commit journal is the
// write-ahead log that all logs of a node share. Recycling it for new commits discards its entries,
// so each entry must first be replayed or saved.

// unreplayedName is the file that saves a log's commit journal entries when they cannot be
// replayed. While the file exists the log is not open, so the journal has no newer entries for it.
// The file is not created for a log without journal entries.
const unreplayedName = "unreplayed"

func (l *Log) unreplayedPath() string { return l.o.FS.PathJoin(l.dir, unreplayedName) }

// findUnreplayed sets r.unreplayed. names lists the log's directory. If both places have a file,
// the one in that directory was written first, and has all entries.
func (r *recovery) findUnreplayed(names []string) {
	if o := &r.l.o; slices.Contains(names, unreplayedName) {
		r.unreplayed = r.l.unreplayedPath()
	} else if o.Inventory.HasUnreplayed(o.Name) {
		r.unreplayed = o.Inventory.UnreplayedPath(o.Name)
	}
}

// saveUnreplayed durably copies the log's journal entries, after a fault that affects only this
// log. The journal can then be recycled, and the next Open replays the copy. The copy goes outside
// the log's directory if an operator may have to replace that.
func (r *recovery) saveUnreplayed(cause error) (err error) {
	o := &r.l.o
	o.Logger.Error("the log is incomplete, corrupt or unreadable; saving its commit journal entries "+
		"for a later replay", zap.String("dir", r.l.dir), zap.Error(cause))
	if o.Inventory.HasUnreplayed(o.Name) || o.Inventory != nil && errors.Is(cause, ErrCorrupt) {
		err = o.Inventory.AddUnreplayed(o.Name, r.saveEntries)
	} else {
		err = r.saveEntries(r.l.unreplayedPath())
	}
	if err == nil && r.unreplayedBad {
		err = r.checkNotInJournal()
	}
	if err != nil {
		return replayError(errors.Join(cause, err))
	}
	return nil
}

// saveEntries leaves an existing copy unchanged.
func (r *recovery) saveEntries(path string) error {
	o := &r.l.o
	if _, err := o.FS.Stat(path); isNotExist(err) {
		return o.Journal.SaveUnreplayed(o.Name, path)
	} else if err != nil {
		return err
	}
	// An earlier run made the copy, and may have died before it synced the directory.
	return o.FS.SyncDir(o.FS.PathDir(path))
}

// checkNotInJournal returns an error if the journal has entries of this log. It is called when the
// saved copy is unreadable. The run that made the copy then died before it recycled the journal,
// and the journal must be kept because it has the only readable entries.
func (r *recovery) checkNotInJournal() error {
	l := r.l
	return l.o.Journal.Replay(l.o.Name, 0, func(journal.Sequence, journal.Entry) error {
		return fmt.Errorf("%s cannot be read, and the commit journal also has entries of this log; "+
			"repair the disk, or move the file away if the journal has the same entries", r.unreplayed)
	})
}

// isUnreadable reports whether err is corruption or a read error, which affects only this log. It
// excludes shortages, which may be over at the next startup.
func isUnreadable(err error) bool {
	return (errors.Is(err, ErrUnreadable) || errors.Is(err, ErrCorrupt)) && !vfs.IsShortage(err)
}

// wrapReadError marks err as a readError, unless it is nil or a shortage.
func wrapReadError(err error) error {
	if err == nil || vfs.IsShortage(err) {
		return err
	}
	return &readError{err}
}

// replayEntries calls fn for the entries in the unreplayed file, and then for the newer entries in
// the journal.
//
// r.confirmed, the sequence up to which direct writes are known to have been durable, is taken from
// whichever of the two has the newest entry. The journal may have been reused since the file was
// saved, so its later confirmations prove nothing about the saved entries.
func (r *recovery) replayEntries(fn func(s journal.Sequence, e journal.Entry) error) error {
	l, from := r.l, r.state.journalFrom
	saved, err := r.replaySaved(fn)
	if err != nil {
		return err
	}
	r.confirmed = saved.Confirmed
	if l.o.Journal == nil || r.fresh {
		return nil
	}
	return l.o.Journal.Replay(l.o.Name, max(from, saved.Last+1),
		func(s journal.Sequence, e journal.Entry) error {
			r.confirmed = l.o.Journal.Confirmed()
			return fn(s, e)
		})
}

// replaySaved calls fn for the entries in the unreplayed file. A failure to read that file is
// reported as a fault of this log, not of the journal.
func (r *recovery) replaySaved(fn func(s journal.Sequence, e journal.Entry) error) (
	journal.Saved, error,
) {
	if r.unreplayed == "" {
		return journal.Saved{}, nil
	}
	l, fnErr := r.l, error(nil) // the first error of fn
	saved, err := journal.ReplaySaved(l.o.FS, r.unreplayed, r.state.journalFrom,
		func(s journal.Sequence, e journal.Entry) error {
			fnErr = fn(s, e)
			return fnErr
		})
	var corruption *journal.CorruptError
	switch {
	case fnErr != nil:
		return saved, err
	case err == nil && !saved.Found:
		return saved, &CorruptError{
			File: r.unreplayed, Err: errors.New("the file is missing, and has acknowledged records"),
		}
	case errors.As(err, &corruption):
		r.unreplayedBad = true
		return saved, &CorruptError{
			File: corruption.File, Position: corruption.Position, Err: corruption.Err,
		}
	default:
		r.unreplayedBad = err != nil
		return saved, wrapReadError(err)
	}
}

// removeUnreplayed deletes the unreplayed file. The segments and a durable recovery state must
// already cover its entries.
func (r *recovery) removeUnreplayed() error {
	if r.unreplayed == "" {
		return nil
	}
	r.l.noteState(r.l.flushing.file.synced)
	r.l.o.Inventory.Save()
	if err := r.l.o.Inventory.RemoveUnreplayed(r.l.o.Name); err != nil {
		return err
	}
	if err := r.l.o.FS.Remove(r.l.unreplayedPath()); err != nil && !isNotExist(err) {
		return fmt.Errorf("remove the file of unreplayed journal entries: %w", err)
	}
	r.unreplayed = ""
	return r.l.o.FS.SyncDir(r.l.dir)
}

// InspectUnreplayed reads the journal entries that are saved in dir for the next Open. It returns
// their number and the end offset of the last entry, or -1 if there is none.
func InspectUnreplayed(fs vfs.FS, dir string) (entries int, end Offset, err error) {
	end = noOffset
	_, err = journal.ReplaySaved(fs, fs.PathJoin(dir, unreplayedName), 0,
		func(_ journal.Sequence, e journal.Entry) error {
			entries, end = entries+1, Offset(e.End)
			return nil
		})
	return entries, end, err
}
