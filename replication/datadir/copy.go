package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/index"
)

// This file decides how far the inventory itself can be trusted. An unfinished copy may lack any
// files, so each rule accepts all that a release can leave after a crash, and little else.

// UnfinishedError means that a directory lacks a path without which the others cannot be checked.
type UnfinishedError struct {
	Path   string
	Reason string // follows the path in a sentence
}

// Error names the path and the evidence.
func (e *UnfinishedError) Error() string {
	return fmt.Sprintf("%s %s, so the directory may be an unfinished copy", e.Path, e.Reason)
}

// afterMetadata has the entries that every release creates after its metadata log, and on a single
// node after the first command.
var afterMetadata = []string{
	Topics, Journal, Index, Shared, Groups, CleanStop, inventory.FileName, inventory.UnreplayedDir,
	space.FileName, "scrub",
}

func (c Contents) path(names ...string) string {
	return c.FS.PathJoin(append([]string{c.Dir}, names...)...)
}

func (c Contents) has(names ...string) bool {
	_, err := c.FS.Stat(c.path(names...))
	return !errors.Is(err, fs.ErrNotExist)
}

// CheckFinished returns an *UnfinishedError if the inventory is lost, and metadata.ErrOutdated if
// the metadata is lost and the inventory cannot show that. It writes nothing.
func (c Contents) CheckFinished() error {
	path := c.path(inventory.FileName)
	if c.Inventory.Found() == inventory.CutShort {
		return &UnfinishedError{path, "is cut short"}
	}
	if c.Inventory.Get(Metadata) != nil {
		return nil
	}
	logDir := c.path(Metadata, metadata.LogName)
	hasState, isMarked, err := log.InspectInventoryMark(c.FS, logDir)
	if err != nil {
		return err
	}
	isMissing := c.Inventory.Found() == inventory.Missing
	if isMissing && (isMarked || index.HasStamp(c.FS, c.path(Index))) {
		return &UnfinishedError{path, "is missing, although a server has written it"}
	}
	hasCommands, err := c.hasBatches(logDir)
	switch {
	case err != nil:
		return err
	case isMissing && hasCommands && !hasState: // The mark may be lost too.
		return &UnfinishedError{c.FS.PathJoin(logDir, log.RecoveryPointName), "is missing or cut short"}
	case hasCommands || hasState && c.has(Metadata, metadata.SnapshotName):
		return nil
	}
	if later := c.laterEntry(); later != "" {
		return fmt.Errorf("%s %w: it has no commands, although %s exists",
			c.path(Metadata), metadata.ErrOutdated, c.path(later))
	}
	return nil
}

func (c Contents) hasBatches(logDir string) (bool, error) {
	names, err := c.FS.List(logDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("list %s: %w", logDir, err)
	}
	return slices.ContainsFunc(names, func(name string) bool {
		info, err := c.FS.Stat(c.FS.PathJoin(logDir, name))
		return log.IsSegmentName(name) && (err != nil || info.Size() > 0)
	}), nil
}

// laterEntry returns an entry that a directory with an empty metadata log cannot have, or "".
func (c Contents) laterEntry() string {
	if c.has(Broker) && c.has(Metadata, metadata.LogName) { // It may be waiting for the metadata.
		names, _ := c.FS.List(c.path(Topics))
		if len(names) == 0 || c.has(Metadata, metadata.SnapshotName) {
			return ""
		}
		return c.FS.PathJoin(Topics, slices.Min(names))
	}
	if i := slices.IndexFunc(afterMetadata, func(name string) bool { return c.has(name) }); i >= 0 {
		return afterMetadata[i]
	}
	return ""
}

// MarkInventory records in the metadata log that the directory has an inventory, once both are
// durable. It reports whether that is done.
func (c Contents) MarkInventory() (bool, error) {
	if c.Inventory.Sync() != nil {
		return false, nil // The inventory reports its failures.
	}
	return log.MarkInventory(c.FS, c.path(Metadata, metadata.LogName))
}

// UnlistedRow names the row which says that a single node's logs may lack their rows. It lasts from
// a start at which ListsAllLogs was false until all partitions have been opened.
const UnlistedRow = "logs:unlisted"

// ListsAllLogs reports whether the inventory or the commit journal knows each log of a single node
// that has been written. That is not so after a restore, or after a run of version 0.4.0.
func (c Contents) ListsAllLogs(image *metadata.Image) bool {
	v := c.Inventory
	hasNewestStamp := index.HasNewestStamp(c.FS, c.path(Index), v)
	if c.has(CleanStop) && index.HasStamp(c.FS, c.path(Index)) && !hasNewestStamp {
		return false // It was copied while the server was running.
	}
	isUncut := v.Found() == inventory.Whole || v.Found() == inventory.Unsized && hasNewestStamp
	isOfLastRun := v.Get(clusterRow(image)) != nil && v.Number(StartsRow) == int64(image.Starts())
	return isUncut && isOfLastRun && v.Get(UnlistedRow) == nil
}

// OfflineRow names the row which says that the partition with this log has failed to open.
func OfflineRow(partitionLog string) string { return partitionLog + "/offline*" }

// MayHaveFiles reports whether the inventory has a trace of the partition with a directory in
// Topics. One that has failed to open may have files that were never listed.
func (c Contents) MayHaveFiles(subdir string) bool {
	name := Topics + "/" + subdir
	return slices.ContainsFunc([]string{name, name + "/" + Staging, OfflineRow(name)}, c.Inventory.Has)
}
