package logtool

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/txnindex"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/inspect"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/tier"
)

const logDumpHelp = `Print files of a data directory as text.

PATH is one of:
  - a segment (*.log, *.swap) or an index (*.index, *.timeindex)
  - a shared file (*.shared), or the map of a segment's bytes in such files (*.extents)
  - a recovery-point, leader-epochs or compaction file
  - a producer snapshot (producers) or a metadata snapshot
  - a tiered partition's record of its remote objects (remote)
  - from remote storage, a data object (*.data), a partition's directory of them, or a manifest
    (*.manifest), which prints the objects that it lists in the order of their offsets
  - a commit journal file, or journal entries saved for a later replay (unreplayed)
  - in a cluster, the files broker and metadata/applied, or a Raft log in groups
  - a directory with such files: a partition, its staging log, metadata, the journal, or a whole
    data directory

Every batch is checked as it is read. Corruption is reported with its file and byte position. The
dump then continues, and the exit code is 1.`

// dumpOptions are the flags of log dump.
type dumpOptions struct {
	output     output.Format
	records    bool
	verify     bool
	from       int64
	limit      int
	valueBytes int
}

func newLogDump() *cobra.Command {
	o := dumpOptions{output: "text"}
	cmd := &cobra.Command{
		Use:   "dump PATH",
		Short: "Print segments, indexes, recovery-point files and snapshots as text",
		Long:  logDumpHelp,
		Example: "  chronos log dump data/topics/0b5e...-0\n" +
			"  chronos log dump --records --from 100 --count 5 data/topics/0b5e...-0",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return usage.Errorf("%s takes one path, %d were given", cmd.CommandPath(), len(args))
			}
			fsys := vfs.OS()
			WarnIfInUse(fsys, args[0], cmd.ErrOrStderr())
			d := &dumper{
				o: o, fs: fsys, out: &dumpWriter{out: cmd.OutOrStdout(), json: o.output == "json"},
				notes: cmd.ErrOrStderr(), shown: map[string]bool{},
			}
			return d.dump(args[0])
		},
	}
	flags := cmd.Flags()
	flags.VarP(&o.output, "output", "o", "format of the output")
	flags.BoolVar(&o.records, "records", false, "also print keys, values and headers")
	flags.BoolVar(&o.verify, "verify", false,
		"also check that the files are consistent with each other")
	flags.Int64Var(&o.from, "from", 0, "skip the batches before this offset")
	flags.IntVarP(&o.limit, "count", "n", 0,
		"maximum number of batches or entries to print per file; 0 means all (alias: --limit)")
	commonflag.LimitAsCount(flags)
	flags.IntVar(&o.valueBytes, "value-bytes", 64,
		"maximum number of bytes to print of a key or value")
	return cmd
}

// dumper holds the state of one run of chronos log dump.
type dumper struct {
	o     dumpOptions
	fs    vfs.FS
	out   *dumpWriter
	notes io.Writer // receives notes about skipped directories

	corruptions int
	shown       map[string]bool // findings already printed, keyed by file and byte position
}

// errDumpLimit stops reading a file when --count is reached. It is not reported to the user.
var errDumpLimit = errors.New("limit reached")

// removedError reports that a running server removed a path while it was being dumped.
type removedError struct{ path string }

// Error returns a message that names the path.
func (e *removedError) Error() string { return e.path + " was removed while it was read" }

// Unwrap returns fs.ErrNotExist.
func (e *removedError) Unwrap() error { return fs.ErrNotExist }

// isRemoved reports whether a directory no longer exists, or is being removed because its topic was
// deleted. In any other directory, a missing file counts as corruption.
func (d *dumper) isRemoved(dir string) bool {
	_, err := d.fs.Stat(dir)
	return errors.Is(err, fs.ErrNotExist) || inspect.IsDeleted(d.fs, dir)
}

func (d *dumper) dump(path string) error {
	info, err := d.fs.Stat(path)
	if err != nil {
		return err
	}
	if info.IsDir() {
		err = d.directory(path)
	} else {
		err = d.file(path)
	}
	if err == nil && d.o.verify {
		err = d.verify(path, info.IsDir())
	}
	if err == nil {
		err = corruptionError(d.corruptions)
	}
	if err != nil && d.isRemoved(path) {
		return &removedError{path}
	}
	return err
}

// finding prints and counts a finding, unless one was already printed for the same position.
func (d *dumper) finding(found log.Finding) error {
	at := fmt.Sprintf("%s:%d", found.File, found.Position)
	if d.shown[at] {
		return nil
	}
	d.shown[at] = true
	if found.Severity != log.SeverityInfo {
		d.corruptions++
	}
	return d.out.finding(found)
}

func (d *dumper) report(severity log.Severity, file string, position int64, err error) error {
	return d.finding(log.Finding{Severity: severity, File: file, Position: position, Err: err})
}

func (d *dumper) header(kind, path string, fields ...dumpField) error {
	return d.out.line(dumpLine{kind: kind, fields: append([]dumpField{kv("file", path)}, fields...)})
}

// exists reports whether dir has an entry with this name.
func (d *dumper) exists(dir, name string) bool {
	_, err := d.fs.Stat(d.fs.PathJoin(dir, name))
	return err == nil
}

// directory dumps the known files and subdirectories of a data directory, the metadata directory or
// a log directory.
func (d *dumper) directory(dir string) error {
	names, err := d.fs.List(dir)
	if err != nil {
		return err
	}
	slices.Sort(names)
	if d.fs.PathBase(dir) == datadir.Journal {
		return d.journal(dir, "")
	}
	known, removed := 0, 0
	for _, name := range names {
		path := d.fs.PathJoin(dir, name)
		info, err := d.fs.Stat(path)
		switch {
		case err != nil: // It is handled below, like an error of the dump.
		case info.IsDir() && d.isPartOfDataDir(dir, name):
			err = d.subdirectory(path)
		case tier.IsManifestName(name), name == datadir.TierCopy: // They would repeat other files.
			continue
		case !info.IsDir() && dumperOf(d.fs, path) != nil && !log.IsIndexName(name):
			err = d.file(path)
		default:
			continue
		}
		switch {
		case errors.Is(err, fs.ErrNotExist): // A running server has just deleted the entry.
			removed++
		case err != nil:
			return err
		default:
			known++
		}
	}
	if known == 0 && removed > 0 {
		return &removedError{dir}
	}
	if known == 0 && len(names) > 0 {
		return fmt.Errorf("%s contains no file of a known type", dir)
	}
	return nil
}

// subdirectory dumps a nested directory. If the directory is removed concurrently, it prints a note
// and does not count the resulting errors.
func (d *dumper) subdirectory(dir string) error {
	before := d.corruptions
	err := d.directory(dir)
	if err == nil && d.corruptions == before || !d.isRemoved(dir) {
		return err
	}
	d.corruptions = before
	if _, err := fmt.Fprintf(d.notes, "note: %v\n", &removedError{dir}); err != nil {
		return fmt.Errorf("%w: %w", errDumpWrite, err)
	}
	return nil
}

// isPartOfDataDir reports whether the dump descends into the subdirectory name of dir. It excludes
// directories without logs, such as the schedule index. The batches of shared files appear in their
// segments.
func (d *dumper) isPartOfDataDir(dir, name string) bool {
	if d.exists(dir, "FORMAT") {
		return name != datadir.Index && name != datadir.Shared
	}
	return name == datadir.Staging || name == metadata.LogName ||
		d.fs.PathBase(dir) == datadir.Topics || d.fs.PathBase(dir) == datadir.Groups
}

// file dumps one file. The file's name determines its format.
func (d *dumper) file(path string) error {
	dump := dumperOf(d.fs, path)
	if dump == nil {
		return fmt.Errorf("%s is not a known type of file; see --help", path)
	}
	err := dump(d, path)
	if errors.Is(err, errDumpLimit) {
		return nil
	}
	return err
}

// dumperOf returns the function that dumps a file, or nil if the file name is not recognized.
func dumperOf(fsys vfs.FS, path string) func(d *dumper, path string) error {
	name := fsys.PathBase(path)
	switch {
	case log.IsSegmentName(name), log.IsSwapName(name):
		return (*dumper).segment
	case log.IsIndexName(name):
		return (*dumper).index
	case strings.HasSuffix(name, shared.MapSuffix):
		return (*dumper).extents
	case isSharedName(name):
		return (*dumper).sharedFile
	case name == log.RecoveryPointName:
		return (*dumper).recoveryPoint
	case name == log.EpochsName:
		return (*dumper).epochs
	case name == log.CompactionName:
		return (*dumper).compaction
	case name == log.UnreplayedName:
		return (*dumper).unreplayed
	case name == datadir.ProducerSnapshot:
		return (*dumper).producers
	case name == datadir.Tier, name == datadir.TierCopy:
		return (*dumper).tier
	case tier.IsDataName(name):
		return (*dumper).object
	case tier.IsManifestName(name):
		return (*dumper).manifest
	case name == txnindex.Name:
		return (*dumper).txnIndex
	case name == datadir.Broker:
		return (*dumper).identity
	case name == metadata.AppliedName:
		return (*dumper).applied
	case name == metadata.SnapshotName:
		return (*dumper).snapshot
	case fsys.PathBase(fsys.PathDir(path)) == datadir.Journal:
		return func(d *dumper, path string) error { return d.journal(d.fs.PathDir(path), path) }
	default:
		return nil
	}
}

// countItem increments the item count n of a file, and returns errDumpLimit if it exceeds --count.
func (d *dumper) countItem(n *int) error {
	*n++
	if d.o.limit > 0 && *n > d.o.limit {
		return errDumpLimit
	}
	return nil
}

// reportCorrupt prints a finding for a file that cannot be decoded. It returns err instead if the
// file is missing or access is denied.
func (d *dumper) reportCorrupt(path string, err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return err
	}
	return d.report(log.SeverityCorrupt, path, 0, err)
}

func (d *dumper) index(path string) error {
	if err := d.header("index", path); err != nil {
		return err
	}
	n := 0
	return log.InspectIndex(d.fs, path, func(e log.IndexEntry) error {
		if err := d.countItem(&n); err != nil {
			return err
		}
		if e.Err != nil {
			return d.report(log.SeverityDerived, path, e.Position, e.Err)
		}
		return d.out.line(dumpLine{kind: "entry", depth: 1, fields: []dumpField{
			kv("byte", e.Position), kv("key", e.Key), kv("value", e.Value),
		}})
	})
}

func (d *dumper) recoveryPoint(path string) error {
	slots, err := log.InspectRecoveryPoint(d.fs, path)
	if err != nil {
		return d.reportCorrupt(path, err)
	}
	if err := d.header("note", path); err != nil {
		return err
	}
	for _, s := range slots {
		line := dumpLine{kind: "slot", depth: 1, fields: []dumpField{
			kv("byte", s.Position), kv("written", s.Kind), kv("newest", s.Newest), kv("intact", s.Intact),
		}}
		if s.Intact {
			line.fields = append(line.fields, kv("sequence", s.Sequence), kv("start", s.Start),
				kv("flushed_end", s.FlushedEnd), kv("recovery_point", s.RecoveryPoint),
				kv("segment", s.RecoverySegment), kv("position", s.RecoveryPosition),
				kv("max_time", output.Timestamp(s.MaxTime)), kv("first_time", output.Timestamp(s.FirstTime)),
				kv("index_entries", s.IndexEntries), kv("time_entries", s.TimeEntries),
				kv("vouched", s.StrictEnd), kv("journal_from", s.JournalFrom))
		}
		if err := d.out.line(line); err != nil {
			return err
		}
		if s.Err == nil {
			continue
		}
		err := d.report(log.SeverityDerived, path, s.Position, s.Err)
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *dumper) epochs(path string) error {
	epochs, err := log.InspectEpochs(d.fs, path)
	if err != nil {
		return d.reportCorrupt(path, err)
	}
	if err := d.header("leader-epochs", path); err != nil {
		return err
	}
	n := 0
	for _, e := range epochs {
		if err := d.countItem(&n); err != nil {
			return err
		}
		err := d.out.line(dumpLine{kind: "epoch", depth: 1, fields: []dumpField{
			kv("epoch", e.Epoch), kv("start", e.Start),
		}})
		if err != nil {
			return err
		}
	}
	return nil
}
