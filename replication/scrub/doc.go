// Package scrub watches the disk of a node. It reads all logs in the background to find corruption
// before a client or a rebuild does, and it repeats failed reads until they succeed. It changes no
// log: package cluster repairs what it reports. DESIGN.md describes both.
package scrub
