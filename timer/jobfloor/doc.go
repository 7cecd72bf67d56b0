// Package jobfloor knows for which schedule IDs a partition may still have a job, so that the
// cancellations of all other IDs store no cutoff. A job is a delivered record that a share group
// has not finished. The floor is the lowest offset of the partition log that any group needs, or
// else the partition's mark, below which a reset or a later group needs a [Recall].
//
// A leader's [Tracker] has Bloom filters of the IDs delivered from some offset on. While the floor
// is below that offset, the tracker is blind, and every ID counts as a job. It thus never denies a
// job at or above the floor. A [Rebuild] reads the missing IDs from the logs.
//
// A filter cannot delete an ID, so there are two, and a mark in the log separates them:
//
//	coveredFrom          mark               coveredTo
//	     |---- older -----|------ newer ------|
//
// When the floor has passed the mark, the tracker drops the older filter and sets a new mark.
//
// The package reads no log and no clock: the caller passes offsets and times. It does slow work
// between two calls, of which the first returns a [Term] or a [Rebuild]. The second ignores the
// result if the leadership has ended meanwhile. "Jobs" in ../DESIGN.md has the rules that build on
// the floor.
package jobfloor
