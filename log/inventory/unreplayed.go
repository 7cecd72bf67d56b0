package inventory

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
)

// UnreplayedDir has a file with the commit journal's entries for each log whose own files were
// missing, outdated or corrupt at a start. It lies outside the log's directory, because an operator
// replaces that directory to repair it.
const UnreplayedDir = "unreplayed"

const (
	dirPerm = 0o750
	// unreplayedSuffix follows a log's name in the row that says that it has such a file.
	unreplayedSuffix = "/unreplayed*"
)

func (v *Inventory) unreplayedDir() string { return v.fs.PathJoin(v.dir, UnreplayedDir) }

func (v *Inventory) findUnreplayed() error {
	names, err := v.fs.List(v.unreplayedDir())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("list %s: %w", v.unreplayedDir(), err)
	}
	v.mu.unreplayed = map[string]bool{}
	for name := range v.mu.rows {
		if log, ok := strings.CutSuffix(name, unreplayedSuffix); ok {
			v.mu.unreplayed[log] = true
		}
	}
	for _, name := range names {
		if strings.Contains(name, "+") && !strings.HasSuffix(name, ".tmp") {
			v.mu.unreplayed[strings.ReplaceAll(name, "+", "/")] = true
		}
	}
	return nil
}

// UnreplayedPath returns the path of a log's file in UnreplayedDir.
func (v *Inventory) UnreplayedPath(log string) string {
	return v.fs.PathJoin(v.unreplayedDir(), strings.ReplaceAll(log, "/", "+"))
}

// HasUnreplayed reports whether a log has such a file, or should have one.
func (v *Inventory) HasUnreplayed(log string) bool {
	if v == nil {
		return false
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.mu.unreplayed[log]
}

// Unreplayed returns the logs for which HasUnreplayed is true, in any order.
func (v *Inventory) Unreplayed() []string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Collect(maps.Keys(v.mu.unreplayed))
}

// Has reports whether a log is known to have had files.
func (v *Inventory) Has(log string) bool { return v.Get(log) != nil || v.HasUnreplayed(log) }

// AddUnreplayed lets write durably create a log's file, unless the inventory already lists one.
func (v *Inventory) AddUnreplayed(log string, write func(path string) error) error {
	if v.Get(log+unreplayedSuffix) != nil {
		return nil
	}
	err := errors.Join(v.fs.MkdirAll(v.unreplayedDir(), dirPerm), v.fs.SyncDir(v.dir))
	if err == nil {
		err = write(v.UnreplayedPath(log))
	}
	if err != nil {
		return err
	}
	v.Set(log+unreplayedSuffix, 1)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.mu.unreplayed[log] = true
	return nil
}

// RemoveUnreplayed durably removes a log's file, if it has one.
func (v *Inventory) RemoveUnreplayed(log string) error {
	if !v.HasUnreplayed(log) {
		return nil
	}
	v.Set(log + unreplayedSuffix)
	err := v.Sync()
	if err == nil {
		err = cmp.Or(v.fs.RemoveAll(v.UnreplayedPath(log)), v.fs.SyncDir(v.unreplayedDir()))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the unreplayed journal entries of log %s: %w", log, err)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.mu.unreplayed, log)
	return nil
}

// Forget removes a row in memory, and the unreplayed entries of the log with that name.
func (v *Inventory) Forget(name string) error {
	v.Set(name)
	return v.RemoveUnreplayed(name)
}
