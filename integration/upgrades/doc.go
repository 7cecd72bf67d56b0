// Package upgrades takes real servers from each kind of release to this version, and brokers back
// to 0.7.0. The tests whose names begin with TestOld open the archives that releases have written.
//
// The other tests build the releases from the Git history, and are skipped in a clone that lacks
// their commits. TestRollingUpgrade needs only the last release.
package upgrades
