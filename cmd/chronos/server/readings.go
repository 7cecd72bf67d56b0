package server

import (
	"fmt"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/process"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// rejectionWindow is how long a rejection for lack of disk space or file descriptors keeps its
// health condition active. Clients retry within this time, so a lasting shortage stays visible.
const rejectionWindow = 10 * time.Second

// growthTracker detects whether a counter has increased within rejectionWindow.
type growthTracker struct {
	count int64
	at    time.Duration // time of the last increase
}

// update records the counter's value and reports whether it has increased recently. If explained is
// set, the increase is ignored, because another measurement already shows both the cause and its
// end.
func (r *growthTracker) update(count int64, now time.Duration, explained bool) bool {
	if count > r.count && !explained {
		r.at = now
	}
	r.count = count
	return r.at > 0 && now-r.at < rejectionWindow
}

// startWatcher starts the periodic health check. A hung disk can block collectHealth, so that call
// goes through a Sampler. The stall timer and the cluster report are read directly and stay
// current.
func (s *Server) startWatcher() *health.Watcher {
	stalls := s.replicas.StallTimer()
	sampler := health.NewSampler(s.collectHealth, s.clock, stalls.Stalled)
	_, began := s.clock.Read()
	return health.StartWatcher(func() health.Stats {
		f := sampler.Get()
		f.Others = append([]condition.Reading{stallReading(stalls.Stall())}, f.Others...)
		f.Others = append(f.Others, restoreReading(s.replicas.Image().Restore()))
		f.Others = append(f.Others, topicRestoreReading(s.replicas.Image()))
		f.Others = append(f.Others, queueReadings(s.shares.Problems())...)
		f.Others = append(f.Others, stalledRunsReading(s.shares.RunStats()))
		f.Others = append(f.Others, blockedRunsReading(s.shares.RunStats()))
		f.Notes = append(f.Notes, s.logLevelNotes()...)
		f.Notes = append(f.Notes, s.levelNotes()...)
		f.Others = append(f.Others, s.securityReadings()...)
		f.Others = append(f.Others, dataDirReading(s.config))
		f.Others, f.Notes = append(f.Others, s.o.Budgets.Reading()), append(f.Notes, s.memoryNotes()...)
		if r := s.replicas.ClusterReport(); r != nil {
			_, now := s.clock.Read()
			f.Others = append(f.Others, clusterReadings(r, now-began)...)
			f.Others = append(f.Others, racksReading(r, clock.ToMs(s.o.Clock.Now())))
			f.Others = append(f.Others, s.peerReadings()...)
		}
		return f
	}, s.clock, s.logger.Named("health"))
}

// collectHealth reads the state of the server's components. It must not be called concurrently.
func (s *Server) collectHealth() health.Stats {
	f := health.Stats{
		Disk:   process.DiskSpace(s.config.DataDir),
		Limits: append(s.limits(), process.Limits(s.config.DataDir)...),
	}
	f.Disk.Level = s.replicas.Disk().Level
	_, now := s.clock.Read()
	refused := s.kafka.Shortages()
	full := f.Disk.Reading().Level > condition.Near
	f.Disk.Refused = s.refused.space.update(refused.Space, now, full)
	if f.Disk.Reading().HoldLevel > condition.Fine {
		used := f.Disk.Total - f.Disk.Free
		f.Disk.DeadJobs = deadJobsText(s.shares.LargestLetterTopics(used / deadJobsDivisor))
	}
	fds := s.refused.fds.update(refused.FDs, now, false)
	for i := range f.Limits {
		f.Limits[i].Refused = fds && f.Limits[i].Name == process.FDCondition
	}
	scrubbed := s.replicas.ScrubReport()
	partition, backlog := s.replicas.Backlog()
	f.Others = []condition.Reading{
		readErrorsReading(scrubbed), corruptionReading(scrubbed, s.replicas.Broker() != nil),
		clockReading(s.replicas.ClockState()),
		offlineReading(s.replicas.OfflinePartitions()), cleanupReading(s.replicas.CleanupProblem()),
		s.backlog.reading(partition, backlog, now),
		s.coordinatorsReading(), s.logOutputReading(now),
	}
	f.Others = append(f.Others, inputReadings(s.replicas.Inputs())...)
	readsFail := s.remoteReads.update(s.replicas.Remote().Stats().DownloadErrors, now, false)
	f.Others = append(f.Others, remoteReadings(s.replicas.RemoteProblems(), storeProblems{
		readsFail: readsFail, purge: s.replicas.Remote().PurgeProblem(),
		location: s.config.Remote.LocationProblem(),
	})...)
	return f
}

// coordinatorsReading reports stored state that a coordinator cannot load. An offline partition has
// that effect too, but has its own condition and remedy.
func (s *Server) coordinatorsReading() condition.Reading {
	r := condition.Reading{Name: "coordinators"}
	what, err := "groups", s.coordinators.Groups.LoadError()
	if err == nil {
		what, err = "transactions", s.coordinators.Transactions.LoadError()
	}
	if err == nil || offlineReading(s.replicas.OfflinePartitions()).Level == condition.Failing {
		return r
	}
	r.Level, r.Summary = condition.Failing, "some "+what+" cannot be loaded: "+err.Error()
	r.Remedy = "if a newer version has used this data, start that version; otherwise check the disk"
	return r
}

// limits returns the usage of the resources that clients can exhaust. Each entry becomes a health
// condition, which appears in the log, the metrics, /health and chronos doctor.
func (s *Server) limits() []condition.Limit {
	coordinators, clients := s.memory.Metrics(), s.kafka.Metrics()
	webOpen, webMax := s.web.Connections()
	polls, pollsMax := s.workers.Polls()
	shareStats := s.shares.Metrics()
	return []condition.Limit{
		{
			Name: "connections", Title: "Kafka connections",
			Used: clients.Connections, Max: clients.ConnectionsMax,
			Suffix: "Kafka connections are open",
			Remedy: "look for clients that open connections and do not close them, or raise " +
				"--max-connections",
		},
		{
			Name: "http_connections", Title: "HTTP connections",
			Used: int64(webOpen), Max: int64(webMax),
			Suffix: "HTTP connections are open",
			Remedy: "look for clients that leave HTTP connections open, or raise --http-max-connections",
		},
		{
			Name: "http_polls", Title: "Polls of HTTP workers", Used: int64(polls), Max: int64(pollsMax),
			Suffix: "polls of HTTP workers are waiting",
			Remedy: "let each poll ask for more jobs, or raise --http-max-worker-connections",
		},
		{
			Name: "partitions", Title: "Partitions",
			Used: int64(s.replicas.Image().Partitions()), Max: s.config.MaxPartitions,
			Suffix: "partitions exist",
			Remedy: "delete unused topics, or raise --max-partitions",
		},
		{
			Name: "coordinator_memory", Title: "Memory for groups and transactions",
			Used: coordinators.Used.Total(), Max: coordinators.Limit,
			Bytes: true, Suffix: "of memory for groups, offsets and transactional IDs are in use",
			Remedy: "delete unused groups, or raise --coordinator-memory",
		},
		{
			Name: "share_sessions", Title: "Share sessions",
			Used: shareStats.Sessions, Max: shareStats.SessionsMax,
			Suffix: "share sessions are open",
			Remedy: "run fewer share group members, or raise --group-share-max-share-sessions",
		},
	}
}

// clockReading reports that the clock guard has paused scheduled deliveries because it does not
// trust the system clock.
func clockReading(c replication.ClockState) condition.Reading {
	r := condition.Reading{
		Name: "clock", Summary: "deliveries are paused: the clock has jumped ahead",
		Remedy: "correct the system clock or, if it is already correct, run: chronos clock accept",
	}
	if c.AtStart {
		r.Summary = "deliveries are paused: the clock is far from the newest recorded time"
	}
	if c.Jump != 0 {
		r.Summary += fmt.Sprintf(", by %s", flagvalue.ShortDuration(c.Jump.Abs().Round(time.Second)))
		r.Level = condition.Failing
	}
	return r
}

// restoreCondition is the name of the condition that restoreReading reports.
const restoreCondition = "restore"

// restoreReading reports that deliveries are held after a restore. restore may be nil.
func restoreReading(restore *metadata.Restore) condition.Reading {
	r := condition.Reading{
		Name:   restoreCondition,
		Remedy: "check the restored data, and then run: chronos restore finish",
	}
	if restore != nil {
		r.Level = condition.Failing
		r.Summary = fmt.Sprintf("deliveries and retention are held: the data was restored from the "+
			"backup %s, taken at %s", restore.Backup, restore.TakenAt.Time().UTC().Format(time.RFC3339))
	}
	return r
}

// cleanupReading reports deleted data that stays on a disk.
func cleanupReading(problem error) condition.Reading {
	r := condition.Reading{
		Name:   "disk_cleanup",
		Remedy: "remove the cause, which the log names; then restart the node if a topic's files stay",
	}
	if problem != nil {
		r.Level, r.Summary = condition.Near, "deleted data stays on the disk: "+problem.Error()
	}
	return r
}

// offlineReading reports offline partitions. The server keeps trying to open a partition that
// failed for lack of disk space or file descriptors. A restart would hit the same shortage, even
// one that usage statistics do not show, such as a disk quota. The level is therefore never Stuck.
func offlineReading(p replication.OfflinePartitions) condition.Reading {
	r := condition.Reading{
		Name: "offline_partitions",
		Remedy: "run chronos log verify to find the corrupt data; the server log names the file, and " +
			"the " +
			"manual explains the repair",
	}
	if p.Count == 0 {
		return r
	}
	r.Level = condition.Failing
	if p.Shortage == p.Count {
		r.Remedy = "free disk space (check quotas too) or raise the file descriptor limit; the data is " +
			"intact, and the partitions open as soon as the shortage ends"
	}
	if p.Unreadable == p.Count {
		r.Remedy = "check the disk: reads fail, and the partitions are opened as soon as reads succeed"
	}
	r.Summary = fmt.Sprintf("%d partitions are offline: %s", p.Count, strings.Join(p.Names, ", "))
	if p.Count == 1 {
		r.Summary = "a partition is offline: " + p.Names[0]
	}
	if more := p.Count - len(p.Names); more > 0 {
		r.Summary += fmt.Sprintf(" and %d more", more)
	}
	r.Summary += "; the topic of an offline partition takes no schedule IDs or message IDs"
	return r
}
