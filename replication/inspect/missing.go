package inspect

import (
	"errors"
	"maps"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// findMissing runs the checks of a start for missing and outdated paths. It reads each piece of
// evidence before the files that it describes, which only move on while a server runs.
func findMissing(fsys vfs.FS, dataDir string) (found []log.Finding) {
	add := func(name string, err error) {
		f := log.Finding{Severity: log.SeverityCorrupt, File: fsys.PathJoin(dataDir, name), Err: err}
		if corrupt, ok := errors.AsType[*log.CorruptError](err); ok {
			f.File, f.Position, f.Err = corrupt.File, corrupt.Position, corrupt.Err
		}
		if unfinished, ok := errors.AsType[*datadir.UnfinishedError](err); ok {
			f.File = unfinished.Path
		}
		if err != nil {
			found = append(found, f)
		}
	}
	v, err := inventory.Read(fsys, dataDir, zap.NewNop())
	add(inventory.FileName, err)
	if err != nil {
		return found
	}
	contents := datadir.Contents{FS: fsys, Dir: dataDir, Inventory: v}
	add(datadir.Metadata, contents.CheckFinished())
	journalDir := fsys.PathJoin(dataDir, datadir.Journal)
	isClean, err := journal.Check(journal.Options{FS: fsys, Dir: journalDir, Inventory: v})
	if errors.Is(err, journal.ErrMissing) { // Whoever reads the journal reports its other faults.
		add(datadir.Journal, err)
	}
	logs := map[string][]log.JournalEntry{}
	if !isClean {
		logs = entriesByLog(fsys, journalDir)
	}
	end := metadata.InspectEnd(fsys, fsys.PathJoin(dataDir, datadir.Metadata))
	image, err := metadata.Inspect(fsys, fsys.PathJoin(dataDir, datadir.Metadata))
	add(datadir.Metadata, err)
	if err != nil {
		return found
	}
	if !isBroker(fsys, dataDir) || v.Get(datadir.Metadata) != nil {
		add(datadir.Metadata, contents.CheckMetadata(image, end, isClean))
	}
	self, _ := datadir.ReadIdentity(fsys, fsys.PathJoin(dataDir, datadir.Broker))
	isDead := contents.DeadLogs(image, end, self.Node)
	names := slices.AppendSeq(v.Names(), maps.Keys(logs))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if datadir.IsLogName(name) && !isDead(name) {
			o := log.Options{FS: fsys, Name: name, Inventory: v}
			add(name, log.Check(fsys.PathJoin(dataDir, name), o, logs[name]))
		}
	}
	return found
}

// unusedPartitions returns a function that reports whether the inventory of a single node rules out
// that a partition had files. findMissing reports those that only the commit journal knows.
func unusedPartitions(fsys vfs.FS, dataDir string) func(subdir string) bool {
	v, err := inventory.Read(fsys, dataDir, zap.NewNop())
	image, imageErr := metadata.Inspect(fsys, fsys.PathJoin(dataDir, datadir.Metadata))
	c := datadir.Contents{FS: fsys, Dir: dataDir, Inventory: v}
	listsAll := err == nil && imageErr == nil && c.ListsAllLogs(image)
	return func(subdir string) bool { return listsAll && !c.MayHaveFiles(subdir) }
}

// entriesByLog returns the intact entries of the commit journal, without their payloads.
func entriesByLog(fsys vfs.FS, dir string) map[string][]log.JournalEntry {
	logs := map[string][]log.JournalEntry{}
	err := journal.Inspect(fsys, dir, func(r journal.Record) error {
		for _, e := range r.Entries {
			e.Payload = nil
			logs[e.Log] = append(logs[e.Log], log.JournalEntry{Sequence: r.Sequence, Entry: e})
		}
		return nil
	})
	if err != nil {
		return nil // The logs would be blamed for the gaps.
	}
	return logs
}

// reportMissing reports what findMissing finds twice, because a running server may have changed the
// files during one pass. It leaves out the files that have a finding already.
func (v *dirVerification) reportMissing() {
	first := slices.DeleteFunc(findMissing(v.o.FS, v.o.DataDir), func(f log.Finding) bool {
		return v.out.isCorrupt[f.File]
	})
	if len(first) == 0 {
		return
	}
	isRepeated := map[string]bool{}
	for _, f := range findMissing(v.o.FS, v.o.DataDir) {
		isRepeated[f.String()] = true
	}
	for _, f := range first {
		if isRepeated[f.String()] {
			v.report(f)
		}
	}
}
