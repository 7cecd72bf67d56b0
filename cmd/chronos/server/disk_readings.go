package server

import (
	"fmt"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/replication/scrub"
)

// readErrorsReading reports the first file for which the disk returns read errors. The level is
// never Stuck, because a restart would not help.
func readErrorsReading(report scrub.Report) condition.Reading {
	r := condition.Reading{
		Name: "disk_reads",
		Remedy: "check the disk and the kernel log; the server retries the reads and resumes service " +
			"when they succeed",
	}
	if len(report.Unreadable) == 0 {
		return r
	}
	f := report.Unreadable[0]
	r.Level = condition.Failing
	r.Summary = fmt.Sprintf("%s cannot be read at byte %d (%v)%s", f.Path, f.Position, f.Err,
		andMoreFiles(len(report.Unreadable)-1))
	return r
}

// corruptionReading reports corruption that the background scrub has found. The level is only Near,
// because no request fails until a read reaches the corrupt range.
func corruptionReading(report scrub.Report, isBroker bool) condition.Reading {
	r := condition.Reading{
		Name: "corruption",
		Remedy: "check the disk; chronos log verify lists all corrupt files, and the manual explains " +
			"how " +
			"to restore them",
	}
	if isBroker {
		r.Remedy = "check the disk; the broker repairs the file from another replica, so start the " +
			"brokers " +
			"that are down. Without another replica, restore it as on a single node"
	}
	if len(report.Corrupt) == 0 {
		return r
	}
	f := report.Corrupt[0]
	r.Level = condition.Near
	r.Summary = fmt.Sprintf("%s is corrupt at byte %d (%s)%s", f.File, f.Position, f.Problem,
		andMoreFiles(len(report.Corrupt)-1))
	return r
}

func andMoreFiles(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("; other affected files: %d", n)
}
