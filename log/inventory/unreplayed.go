package inventory

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
)

// UnreplayedDir has a file with the commit journal's entries for each log whose own files were
// missing, outdated or corrupt at a start. It lies outside the log's directory, because an operator
// replaces that directory to repair it.
const UnreplayedDir = "unreplayed"

const dirPerm = 0o750

func (v *Inventory) unreplayedDir() string { return v.fs.PathJoin(v.dir, UnreplayedDir) }

func (v *Inventory) findUnreplayed() error {
	names, err := v.fs.List(v.unreplayedDir())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("list %s: %w", v.unreplayedDir(), err)
	}
	v.mu.unreplayed = map[string]bool{}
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

// HasUnreplayed reports whether a log has such a file.
func (v *Inventory) HasUnreplayed(log string) bool {
	if v == nil {
		return false
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.mu.unreplayed[log]
}

// HasAnyUnreplayed reports whether any log has such a file.
func (v *Inventory) HasAnyUnreplayed() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(v.mu.unreplayed) > 0
}

// Has reports whether a log is known to have had files.
func (v *Inventory) Has(log string) bool { return v.Get(log) != nil || v.HasUnreplayed(log) }

// AddUnreplayed lets write create a log's file, which it must do durably.
func (v *Inventory) AddUnreplayed(log string, write func(path string) error) error {
	if err := errors.Join(v.fs.MkdirAll(v.unreplayedDir(), dirPerm), v.fs.SyncDir(v.dir)); err != nil {
		return err
	}
	if err := write(v.UnreplayedPath(log)); err != nil {
		return err
	}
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
	err := errors.Join(v.fs.RemoveAll(v.UnreplayedPath(log)), v.fs.SyncDir(v.unreplayedDir()))
	if err != nil {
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
