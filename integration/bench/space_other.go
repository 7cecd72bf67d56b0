//go:build !linux

package main

// freeBytes returns 0 on this platform, so the rows that need much space are skipped.
func freeBytes(string) (int64, error) { return 0, nil }

// evictFromCache does nothing on this platform.
func evictFromCache(string) error { return nil }

// readDevice finds no device on this platform.
func readDevice(string) (deviceCounters, bool) { return deviceCounters{}, false }
