package server

import (
	"fmt"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/replication/scrub"
)

// readErrorsReading names a file that the disk does not read. A restart would not help.
func readErrorsReading(report scrub.Report) condition.Reading {
	r := condition.Reading{
		Name: "disk_reads",
		Do: "check the disk and the kernel's log; the reads are tried again, and service resumes when " +
			"they succeed",
	}
	if len(report.Unreadable) == 0 {
		return r
	}
	f := report.Unreadable[0]
	r.Level = condition.Failing
	r.What = fmt.Sprintf("%s cannot be read at byte %d (%v)%s", f.Path, f.Position, f.Err,
		andMoreFiles(len(report.Unreadable)-1))
	return r
}

// corruptionReading names what the scrub has found. Nothing is refused until a read meets it.
func corruptionReading(report scrub.Report, isBroker bool) condition.Reading {
	r := condition.Reading{
		Name: "corruption",
		Do: "check the disk; chronos log verify lists all that is corrupt, and the manual says how to " +
			"restore it",
	}
	if isBroker {
		r.Do = "check the disk; the broker repairs the file from another replica, so start the brokers " +
			"that are down. Without another replica, restore it as on a single node"
	}
	if len(report.Corrupt) == 0 {
		return r
	}
	f := report.Corrupt[0]
	r.Level = condition.Near
	r.What = fmt.Sprintf("%s is corrupt at byte %d (%s)%s", f.File, f.Position, f.Problem,
		andMoreFiles(len(report.Corrupt)-1))
	return r
}

func andMoreFiles(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("; other files with that fault: %d", n)
}
