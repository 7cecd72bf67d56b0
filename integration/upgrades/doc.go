// Package upgrades takes real servers from earlier releases to this version and back, and opens the
// tiered data that they have written.
//
// The tests build the releases from the Git history, and are skipped in a clone that lacks their
// commits.
package upgrades
