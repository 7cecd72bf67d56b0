package log

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file unshares a whole data directory while no server uses it. It does not open the logs, so
// it moves no recovery point, and an owner's next start sees what it would have seen otherwise.

const (
	// A round copies the shared files that fit into 1/roundFreeDivisor of the free space, up to
	// roundBytesMax, and then removes them. Each round costs three syncs for each segment.
	roundBytesMax, roundFreeDivisor = 1 << 30, 4
	// offlineParallel is how many logs are read or written concurrently.
	offlineParallel = 16
)

// OfflineUnshare moves all bytes of a locked data directory out of its shared files. The owner
// calls Check, and then Run.
type OfflineUnshare struct {
	FS      vfs.FS
	DataDir string
	Logs    []string // Logs has the directory of each log that may have shared bytes.
	// Inventory says whether the owner could notice a missing map. It may be nil.
	Inventory *inventory.Inventory
	// OnProgress is called before the first round and after each, with sizes of shared files.
	OnProgress func(done, total int64)
}

// Check reads every segment that may have shared bytes, and returns the faults of each log in Logs
// that Run would make permanent. It follows the replay of the commit journal.
func (u OfflineUnshare) Check(ctx context.Context) ([]error, error) {
	files, _, err := listShared(u.FS, u.FS.PathJoin(u.DataDir, shared.DirName))
	if err != nil {
		return nil, err
	}
	hasAllMaps := len(files) == 0 ||
		shared.LastUnlisted(u.Inventory, files[len(files)-1].ID) < files[0].ID
	faults := make([]error, len(u.Logs))
	err = u.eachLog(ctx, func(i int) error {
		faults[i] = u.checkLog(ctx, u.Logs[i], hasAllMaps)
		return ctx.Err()
	})
	return faults, err
}

func (u OfflineUnshare) eachLog(ctx context.Context, fn func(i int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(offlineParallel)
	for i := range u.Logs {
		group.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return fn(i)
		})
	}
	return group.Wait()
}

func (u OfflineUnshare) checkLog(ctx context.Context, dir string, hasAllMaps bool) (faults error) {
	names, err := u.FS.List(dir)
	if err != nil {
		return err
	}
	hasSaved := unreplayedFiles(u.FS, dir, names) != shared.Span{}
	if hasAllMaps && !hasSaved && !slices.ContainsFunc(names, isMapName) {
		return nil
	}
	if err := u.settle(dir, hasSaved); err != nil {
		return err
	}
	v := &verification{dir: dir, isSharedOnly: hasAllMaps, o: VerifyOptions{
		FS: u.FS, IndexIntervalBytes: IndexIntervalBytesDefault,
		OnBatch: func(BatchAt) error { return ctx.Err() },
		OnFinding: func(f Finding) {
			if f.Severity == SeverityCorrupt && IsSegmentName(u.FS.PathBase(f.File)) {
				faults = errors.Join(faults, &CorruptError{File: f.File, Position: f.Position, Err: f.Err})
			}
		},
	}}
	err = v.run()
	return errors.Join(faults, err)
}

func isMapName(name string) bool { return strings.HasSuffix(name, shared.MapSuffix) }

// settle finishes an interrupted compaction, and removes the maps of deleted segments. If hasSaved
// is set, it also replays and removes the unreplayed file.
func (u OfflineUnshare) settle(dir string, hasSaved bool) error {
	r := &recovery{l: &Log{dir: dir, o: Options{FS: u.FS}}}
	r.l.o.EnsureDefaults()
	step := r.load
	if hasSaved {
		step = r.replayOnly
	}
	err := step()
	if err == nil && len(r.orphanMaps) > 0 {
		err = (&tailCheck{r: r}).begin()
	}
	if err == nil {
		err = r.removeOrphanMaps(r.orphanMaps...)
	}
	return errors.Join(err, r.abandon())
}

// Run copies the extents into their segments, and removes the maps and the shared files. The commit
// journal must be empty. Run can be repeated after any interruption.
func (u OfflineUnshare) Run(ctx context.Context) error {
	dir := u.FS.PathJoin(u.DataDir, shared.DirName)
	files, total, err := listShared(u.FS, dir)
	if err != nil {
		return err
	}
	for done := int64(0); ; {
		u.OnProgress(done, total)
		disk, err := u.FS.GetDiskUsage(u.DataDir)
		room := int64(roundBytesMax)
		if err == nil { // Otherwise a full disk shows in the copy.
			room = min(room, int64(disk.AvailBytes/roundFreeDivisor))
		}
		n, bytes := 0, int64(0)
		for ; n < len(files) && (n == 0 || bytes+files[n].Size <= room); n++ {
			bytes += files[n].Size
		}
		span := shared.AllFiles()
		if n < len(files) {
			span.Last = files[n-1].ID
		}
		if err := u.eachLog(ctx, func(i int) error { return u.copyLog(u.Logs[i], span) }); err != nil {
			return err
		}
		for _, f := range files[:n] {
			if err := u.FS.Remove(u.FS.PathJoin(dir, f.ID.Name())); err != nil {
				return err
			}
		}
		if files, done = files[n:], done+bytes; len(files) == 0 {
			u.OnProgress(done, total)
			_ = u.FS.Remove(dir) // It may be missing, or hold files of the user.
			return u.FS.SyncDir(u.DataDir)
		}
	}
}

// listShared returns the shared files in dir in ascending order, and their total size.
func listShared(fs vfs.FS, dir string) (files []shared.Usage, total int64, _ error) {
	names, err := fs.List(dir)
	if err != nil && !isNotExist(err) {
		return nil, 0, err
	}
	slices.Sort(names)
	for _, name := range names {
		if id, ok := shared.ParseName(name); ok {
			info, err := fs.Stat(fs.PathJoin(dir, name))
			if err != nil {
				return nil, 0, err
			}
			files, total = append(files, shared.Usage{ID: id, Size: info.Size()}), total+info.Size()
		}
	}
	return files, total, nil
}

// copyLog unshares a log's extents in the given files.
func (u OfflineUnshare) copyLog(dir string, files shared.Span) error {
	names, err := u.FS.List(dir)
	if err != nil {
		return err
	}
	slices.Sort(names)
	for _, name := range names {
		stem, isMap := strings.CutSuffix(name, shared.MapSuffix)
		if base, ok := parseSegmentName(stem + logSuffix); ok && isMap {
			s := newSegment(u.FS, dir, base)
			err := copySegment(s, files)
			s.release()
			if err != nil {
				return fmt.Errorf("unshare segment %s: %w", s.path, err)
			}
		}
	}
	// This also covers a map that an interrupted run has replaced.
	return u.FS.SyncDir(dir)
}

// copySegment unshares a segment's extents in the given files. The caller syncs the directory.
func copySegment(s *segment, files shared.Span) error {
	m := s.ensureExtents(nil)
	extents, err := m.InFiles(files)
	if err == nil && len(extents) > 0 {
		err = copyExtents(s, extents)
	}
	switch {
	case err != nil:
		return err
	case files.Last == math.MaxUint64:
		return s.fs.Remove(s.mapPath())
	case len(extents) == 0:
		return nil
	}
	without, err := m.PrepareDrop(extents)
	if err != nil {
		return err
	}
	return without.Install(func() error { return nil })
}

// copyExtents durably writes the bytes of the extents to the segment's own file.
func copyExtents(s *segment, extents []shared.Extent) error {
	f, err := s.file()
	if err != nil {
		return err
	}
	buf := make([]byte, unshareStepBytes)
	for rest := extents; len(rest) > 0; {
		from := rest[0].Pos
		end := sharedEnd(from, rest)
		for from < end {
			p := buf[:min(unshareStepBytes, end-from)]
			if n, err := s.readFiles(p, from, shared.Complete); n < len(p) {
				return err
			}
			if _, err := f.WriteAt(p, from); err != nil {
				return err
			}
			from += int64(len(p))
		}
		rest = extentsFrom(rest, end)
	}
	return f.SyncData()
}

// HasSharedFormat reports whether a data directory has at least SharedFormat.
func HasSharedFormat(fs vfs.FS, dir string) (bool, error) {
	p, err := fs.ReadFile(fs.PathJoin(dir, formatName))
	return strings.TrimSuffix(string(p), "\n") == SharedFormat || string(p) == unreplayedText, err
}

// NeedsMigration reports whether a start would raise the format of a data directory that
// InspectFormat has accepted.
func NeedsMigration(fs vfs.FS, dir string) (bool, error) {
	p, err := fs.ReadFile(fs.PathJoin(dir, formatName))
	return !slices.Contains([]string{singleNodeText, brokerText, sharedText}, string(p)), err
}

// LowerFormat records that a data directory has no shared files, and no reference to one.
func LowerFormat(fs vfs.FS, dir string, isBroker bool) error {
	if isBroker {
		return fs.WriteFileAtomic(fs.PathJoin(dir, formatName), []byte(brokerText))
	}
	return storeFormat(fs, dir)
}
