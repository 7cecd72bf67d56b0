// Package cutter takes the cuts that backups read, on a single node and in a cluster. Service
// implements cut.Source.
//
// Any broker can coordinate a cut (take.go). Each leader holds its commits for a moment, and keeps
// the segments of its partitions (local.go). The broker that a client talks to relays its reads
// (read.go). last.go remembers the newest complete backup. ../DESIGN.md explains why a cut
// is consistent.
package cutter
