package server

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/replication"
)

// Uploads without progress are a warning after uploadsNear, and a failure after uploadsFailing.
const uploadsNear, uploadsFailing = 10 * time.Second, time.Hour

// storeProblems are the problems of tiered storage that belong to no partition.
type storeProblems struct {
	readsFail       bool
	purge, location string
}

// remoteReadings reports the problems of tiered storage. No level is Stuck, because a restart does
// not help the store.
func remoteReadings(all map[string]*replication.RemoteReport, s storeProblems) []condition.Reading {
	var uploads, damage, cleanup worstPartition
	for _, name := range slices.Sorted(maps.Keys(all)) {
		r := all[name]
		switch overdue := time.Duration(r.OverdueMs) * time.Millisecond; {
		case overdue >= uploadsFailing:
			uploads.add(condition.Failing, name, r.UploadProblem)
		case overdue >= uploadsNear:
			uploads.add(condition.Near, name, r.UploadProblem)
		}
		damage.add(condition.Failing, name, r.Damage)
		cleanup.add(condition.Near, name, r.CleanupProblem)
	}
	reads := condition.Reading{
		Name: "remote_reads", Summary: "reads from remote storage fail, so consumers of old records wait",
		Remedy: "check the store and the server's log; consumers continue when the reads succeed",
	}
	if s.readsFail {
		reads.Level = condition.Failing
	}
	uploading := uploads.reading("remote_uploads", "cannot upload",
		"remove the cause before the disk fills, because records stay local until they are uploaded")
	if uploads.count == 0 && s.location != "" {
		uploading.Level, uploading.Summary = condition.Near, s.location
		uploading.Remedy = "for a bucket, stop the server, copy the directory's files there, and write " +
			"s3://BUCKET/PREFIX; for a directory, write its absolute path"
	}
	cleaning := cleanup.reading("remote_cleanup", "cannot delete old objects",
		"remove the cause; until then, the objects keep their space in the store")
	if s.purge != "" {
		cleaning.Level = condition.Near
		cleaning.Summary = strings.TrimSuffix("the remote records of a deleted or formerly tiered topic "+
			"cannot be deleted ("+s.purge+"); "+cleaning.Summary, "; ")
	}
	damaged := damage.reading("remote_damage", "is damaged",
		"check that no lifecycle rule or other program changes the store")
	return []condition.Reading{uploading, damaged, cleaning, reads}
}

// worstPartition keeps the first of the most severe problems, and counts all of them.
type worstPartition struct {
	level       condition.Level
	name, cause string
	count       int
}

func (w *worstPartition) add(level condition.Level, name, cause string) {
	if cause == "" {
		return
	}
	w.count++
	if level > w.level {
		w.level, w.name, w.cause = level, name, cause
	}
}

func (w *worstPartition) reading(name, problem, remedy string) condition.Reading {
	r := condition.Reading{Name: name, Level: w.level, Remedy: remedy}
	if w.count > 0 {
		r.Summary = fmt.Sprintf("partition %s %s (%s)", w.name, problem, w.cause)
	}
	if w.count > 1 {
		r.Summary += fmt.Sprintf("; other affected partitions: %d", w.count-1)
	}
	return r
}
