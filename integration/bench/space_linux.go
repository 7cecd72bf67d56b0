package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// freeBytes returns the available space in the file system of dir.
func freeBytes(dir string) (int64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, fmt.Errorf("free space of %s: %w", dir, err)
	}
	return int64(s.Bavail) * s.Bsize, nil
}

// evictFromCache drops the clean pages of all files in dir from the page cache.
func evictFromCache(dir string) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = evictFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) { // A running server has deleted it.
			return nil
		}
		return err
	})
}

func evictFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
}

// readDevice returns the counters of the block device that holds dir. It returns false if there is
// no such device, as with tmpfs.
func readDevice(dir string) (c deviceCounters, ok bool) {
	const sectorBytes = 512
	var s unix.Stat_t
	if unix.Stat(dir, &s) != nil {
		return c, false
	}
	path := fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(s.Dev), unix.Minor(s.Dev))
	raw, err := os.ReadFile(path)
	if err != nil {
		return c, false
	}
	var reads, read, written, other float64
	_, err = fmt.Sscan(string(raw), &reads, &other, &read, &other, &other, &other, &written)
	return deviceCounters{reads, read * sectorBytes, written * sectorBytes}, err == nil
}
