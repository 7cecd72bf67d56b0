package server

import (
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/timer"
)

// Deliveries are behind while a record is overdue by behindAfter. That is a warning once it has
// lasted for behindNear, because records are briefly overdue by hours after a pause or a downtime.
// It is a failure once both times have reached behindFailing.
const (
	behindAfter   = 5 * time.Second
	behindNear    = 10 * time.Second
	behindFailing = time.Minute
)

type explanation struct{ cause, remedy string }

var bottlenecks = [...]explanation{
	timer.BottleneckRate: {
		"more records are due than the disk and the CPUs can deliver",
		"spread the due times with chronos-schedule-jitter, or use a faster disk or more brokers",
	},
	timer.BottleneckIndex: {
		"records are scheduled faster than the index takes them",
		"slow down bulk loads, or use more CPUs or more brokers",
	},
	timer.BottleneckUnsorted: {
		"the records are not sorted by due time yet, so each needs a disk read",
		"wait until chronos_unsorted_bytes has fallen; if it does not, slow down bulk loads, and " +
			"look for errors in the server log",
	},
	timer.BottleneckDiskSpace: {
		"the disk is too full to sort the records by due time, so each needs a disk read",
		"free a fifth of the disk of the data directory, or 20 GiB if that is less",
	},
	timer.BottleneckCommits: {
		"commits are slow",
		"check the disk's write latency and throughput, and in a cluster the followers and the network",
	},
	timer.BottleneckRecovery: {
		"the index is catching up after a start or an election",
		"wait; deliveries begin when it has caught up, and another restart only delays them",
	},
}

var retrying = explanation{
	"reads or writes fail and are retried",
	"look in the server log for a full disk, a file descriptor shortage or a read error",
}

// backlogTracker turns samples of the worst backlog into a health condition.
type backlogTracker struct {
	isBehind bool
	since    time.Duration // time of the first sample that was behind
	retries  growthTracker
}

func (t *backlogTracker) reading(
	partition string, b timer.Backlog, now time.Duration,
) condition.Reading {
	if !t.isBehind {
		t.since = now
	}
	t.isBehind = b.Overdue >= behindAfter
	why := bottlenecks[b.Bottleneck]
	if t.retries.update(b.Retries, now, false) {
		why = retrying
	}
	r := condition.Reading{
		Name: "deliveries", Remedy: why.remedy,
		Summary: fmt.Sprintf("deliveries are behind, by %s in %s: %s",
			flagvalue.ShortDuration(b.Overdue.Round(time.Second)), partition, why.cause),
	}
	switch lasted := now - t.since; {
	case min(lasted, b.Overdue) >= behindFailing:
		r.Level = condition.Failing
	case t.isBehind && lasted >= behindNear:
		r.Level = condition.Near
	}
	return r
}
