//go:build !linux

package vfs

import "os"

// openDirect is for Linux; elsewhere direct writes go through the page cache.
func openDirect(string) (*os.File, error) { return nil, errNoDirect }

// writeVector is for Linux; elsewhere there are no direct writes.
func writeVector(*os.File, [][]byte, int64) error { return errNoDirect }

// allocate is for Linux; elsewhere no space is reserved.
func allocate(int, int64, int64) error { return nil }

// reserves is for Linux; elsewhere nothing is reserved.
func reserves(string) (bool, error) { return false, nil }

// mapHuge is for Linux; elsewhere callers fall back to the Go heap.
func mapHuge() (page, mapping []byte) { return nil, nil }

func populate([]byte) bool { return false }

func discard([]byte, int64, int64) bool { return false }

func unmap([]byte) {}

// readDirect is for Linux; elsewhere all reads go through the page cache.
func readDirect(uintptr) {}
