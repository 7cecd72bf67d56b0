// Package upgrades takes real servers from each kind of release to this version, and brokers back
// to 0.6.0. It also opens the tiered data that the releases have written.
//
// The tests build the releases from the Git history, and are skipped in a clone that lacks their
// commits.
package upgrades
