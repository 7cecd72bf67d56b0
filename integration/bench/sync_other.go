//go:build !linux

package main

import "os"

// dataSync makes the bytes of a file durable.
func dataSync(f *os.File) error { return f.Sync() }

// flushDisk does nothing on this platform. Only results from Linux are published.
func flushDisk() {}
