package server

import (
	"fmt"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/process"
	"github.com/chronosdb/chronosdb/replication"
)

// refusedFor is how long a refusal for want of something counts as one of now: clients that are
// refused ask again sooner.
const refusedFor = 10 * time.Second

// recent says whether a counter has grown a short time ago.
type recent struct {
	count int64
	at    time.Duration // when it had grown last
}

// grows takes the counter. explained says that something else tells why it grows, and will say when
// that is over.
func (r *recent) grows(count int64, now time.Duration, explained bool) bool {
	if count > r.count && !explained {
		r.at = now
	}
	r.count = count
	return r.at > 0 && now-r.at < refusedFor
}

// startWatcher starts to read everything that the operator is told about. The stall timer and the
// cluster's report are read apart from the rest, which a hung disk can block.
func (s *Server) startWatcher() *health.Watcher {
	stalls := s.replicas.StallTimer()
	sampler := health.NewSampler(s.figures, s.clock, stalls.Stalled)
	_, began := s.clock.Read()
	return health.StartWatcher(func() health.Figures {
		f := sampler.Get()
		f.Others = append([]condition.Reading{stallReading(stalls.Stall())}, f.Others...)
		f.Others = append(f.Others, s.shares.Readings()...)
		if r := s.replicas.ClusterReport(); r != nil {
			_, now := s.clock.Read()
			f.Others = append(f.Others, clusterReadings(r, now-began)...)
			f.Others = append(f.Others, s.peerReadings()...)
		}
		return f
	}, s.clock, s.logger.Named("health"))
}

// figures reads the state of this server's parts. It is called one call at a time.
func (s *Server) figures() health.Figures {
	f := health.Figures{
		Disk:   process.DiskSpace(s.config.DataDir),
		Limits: append(s.limits(), process.Limits(s.config.DataDir)...),
	}
	_, now := s.clock.Read()
	refused := s.kafka.Shortages()
	full := f.Disk.Reading().Level > condition.Near
	f.Disk.Refused = s.refused.space.grows(refused.Space, now, full)
	handles := s.refused.handles.grows(refused.Handles, now, false)
	for i := range f.Limits {
		f.Limits[i].Refused = handles && f.Limits[i].Name == process.FileHandles
	}
	scrubbed := s.replicas.ScrubReport()
	f.Others = []condition.Reading{
		readErrorsReading(scrubbed), corruptionReading(scrubbed, s.replicas.Broker() != nil),
		clockReading(s.replicas.ClockState()),
		offlineReading(s.replicas.OfflinePartitions()),
	}
	return f
}

// limits are what clients can use up. Each line is a condition, with all that goes with it: a line
// in the log, a metric, /health and chronos doctor.
func (s *Server) limits() []condition.Limit {
	coordinators, clients := s.memory.Metrics(), s.kafka.Metrics()
	webOpen, webMax := s.web.Connections()
	sharers := s.shares.Metrics()
	return []condition.Limit{
		{
			Name: "connections", Used: clients.Connections, Max: clients.ConnectionsMax,
			Of: "Kafka connections are open",
			Do: "look for clients that open connections and do not close them, or raise --max-connections",
		},
		{
			Name: "http_connections", Used: int64(webOpen), Max: int64(webMax),
			Of: "HTTP connections are open",
			Do: "look for who opens them and does not close them, or raise --http-max-connections",
		},
		{
			Name: "partitions", Used: int64(s.replicas.Image().Partitions()), Max: s.config.MaxPartitions,
			Of: "partitions exist",
			Do: "delete topics that nobody uses any more, or raise --max-partitions",
		},
		{
			Name: "coordinator_memory", Used: coordinators.Used.Total(), Max: coordinators.Limit,
			Bytes: true, Of: "for consumer groups, their offsets and transactional ids are in use",
			Do: "delete groups that nobody uses any more, or raise --coordinator-memory",
		},
		{
			Name: "share_sessions", Used: sharers.Sessions, Max: sharers.SessionsMax,
			Of: "sessions of share groups' members are open",
			Do: "run fewer members, or raise --group-share-max-share-sessions",
		},
	}
}

func clockReading(c replication.ClockState) condition.Reading {
	r := condition.Reading{
		Name: "clock", What: "deliveries wait: the clock has jumped ahead",
		Do: "set the clock right, or, if it is right, type: chronos clock accept",
	}
	if c.AtStart {
		r.What = "deliveries wait: the clock is far from the newest recorded time"
	}
	if c.Jump != 0 {
		r.What += fmt.Sprintf(", by %s", flagvalue.ShortDuration(c.Jump.Abs().Round(time.Second)))
		r.Level = condition.Failing
	}
	return r
}

// offlineReading says which partitions are not served. Those that could not be opened for want of
// space or file handles are tried again all the time: a restart, which meets the same want, is no
// help, not even where no figure shows it, as with a quota.
func offlineReading(p replication.OfflinePartitions) condition.Reading {
	r := condition.Reading{
		Name: "offline_partitions",
		Do:   "chronos log verify says what is damaged; the log says which file, the manual what to do",
	}
	if p.Count == 0 {
		return r
	}
	r.Level = condition.Failing
	if p.ForWant == p.Count {
		r.Do = "make room on the disk, also in quotas, or raise the limit of file handles: their files " +
			"are whole, and are opened as soon as there is what they lack"
	}
	if p.Unreadable == p.Count {
		r.Do = "check the disk: reads fail, and the partitions are opened as soon as reads succeed"
	}
	r.What = fmt.Sprintf("%d partitions are offline: %s", p.Count, strings.Join(p.Names, ", "))
	if p.Count == 1 {
		r.What = "a partition is offline: " + p.Names[0]
	}
	if more := p.Count - len(p.Names); more > 0 {
		r.What += fmt.Sprintf(" and %d more", more)
	}
	return r
}
