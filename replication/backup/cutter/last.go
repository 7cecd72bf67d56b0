package cutter

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

// aheadMax is how far the time of a backup may be ahead of this node's clock. A later time would
// hide the age of all real backups.
const aheadMax = time.Minute

var (
	recordMethod = cluster.Method[cut.Completed, struct{}]{Name: "record backup", Errors: wireErrors}
	lastMethod   = cluster.Method[struct{}, cut.Completed]{Name: "last backup"}

	backupID = regexp.MustCompile(`^[\w.-]{1,128}$`)
)

// lastBackup is this node's note of the newest complete backup. It is a file of its own, and not
// part of the metadata.
type lastBackup struct {
	o      *Options
	path   string
	saving lockorder.Mutex[lockorder.Cuts]
	newest atomic.Pointer[cut.Completed] // has no ID if there is none; written under saving
}

func openLastBackup(o *Options) *lastBackup {
	l := &lastBackup{o: o, path: o.FS.PathJoin(o.DataDir, datadir.LastBackup)}
	var b cut.Completed
	data, err := o.FS.ReadFile(l.path)
	if err == nil {
		err = json.Unmarshal(data, &b)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		b = cut.Completed{}
		o.Logger.Warn("cannot read the time of the last backup; the next backup replaces it",
			zap.String("file", l.path), zap.Error(err))
	}
	l.newest.Store(&b)
	return l
}

func (l *lastBackup) isAhead(b *cut.Completed) bool {
	return b.TakenAt > clock.ToMs(l.o.Clock.Now().Add(aheadMax))
}

func (l *lastBackup) record(_ context.Context, b *cut.Completed) (struct{}, error) {
	if !backupID.MatchString(b.ID) || b.TakenAt <= 0 || l.isAhead(b) || b.Bytes < 0 {
		return struct{}{}, fmt.Errorf("%w: a backup needs an ID, a size, and a time that is not in "+
			"the future", cut.ErrInvalid)
	}
	l.saving.Lock()
	defer l.saving.Unlock()
	if known := l.newest.Load(); *known == *b || known.TakenAt > b.TakenAt && !l.isAhead(known) {
		return struct{}{}, nil
	}
	data, err := json.Marshal(b)
	if err == nil {
		err = l.o.FS.WriteFileAtomic(l.path, append(data, '\n'))
	}
	if err != nil {
		return struct{}{}, fmt.Errorf("%w: write %s: %w", cut.ErrUnavailable, l.path, err)
	}
	l.newest.Store(b)
	return struct{}{}, nil
}

func (l *lastBackup) get(context.Context, *struct{}) (cut.Completed, error) {
	return *l.newest.Load(), nil
}

// Record implements cut.Source. A broker that misses it learns of the next backup.
func (s *Service) Record(ctx context.Context, b cut.Completed) error {
	if _, err := s.last.record(ctx, &b); err != nil {
		return err
	}
	recordMethod.Each(s.o.Peers, toRunning(s, &b)).WaitFor(ctx, optionalWait)
	return nil
}

// Last returns the newest complete backup that this node knows of.
func (s *Service) Last() (_ cut.Completed, ok bool) {
	b := *s.last.newest.Load()
	return b, b.ID != ""
}

// Newest returns the newest complete backup that any running broker knows of.
func (s *Service) Newest(ctx context.Context) (newest cut.Completed, ok bool) {
	calls := lastMethod.Each(s.o.Peers, toRunning(s, &struct{}{}))
	for _, r := range calls.WaitFor(ctx, optionalWait) {
		if r.Response.TakenAt > newest.TakenAt {
			newest = r.Response
		}
	}
	return newest, newest.ID != ""
}
