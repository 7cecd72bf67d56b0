// Package inventory records what a data directory has, outside the files that it describes. A start
// can then tell a missing or outdated file from one that never existed.
//
// The inventory is a table of named rows of numbers, and each row has one owner, who defines its
// meaning. A row is a lower bound: it is set only after what it describes is durable. An inventory
// that a crash or an older version has left behind therefore detects less, but accuses no intact
// file. For the same reason, a failed write stops nothing.
//
// replication/DELETIONS.md describes the checks, and FORMAT.md in package log has the rows.
package inventory
