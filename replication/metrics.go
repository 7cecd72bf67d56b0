package replication

import (
	"context"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/replication/scrub"
	"github.com/chronosdb/chronosdb/replication/tier"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

const (
	// TopicMetricsMax is the number of topics that get their own metrics, oldest first. All other
	// topics are summed as OtherTopics, so that creating topics cannot create unbounded time series.
	TopicMetricsMax = 100
	// OtherTopics is the name for the sum of the topics beyond TopicMetricsMax. It is not a valid
	// topic name.
	OtherTopics = "(other)"
	// OfflineMetricsMax bounds the length of Metrics.Offline.
	OfflineMetricsMax = 100
	// metricsScanMax bounds the index entries that one call of Metrics scans.
	metricsScanMax = 50_000
	// metricsSummaryTimeout bounds the time that one call spends on summaries that a crash has lost.
	metricsSummaryTimeout = 500 * time.Millisecond
)

// Metrics is a snapshot of a node's gauges and counters.
type Metrics struct {
	Partitions        int
	PartitionsMax     int // Options.PartitionsMax
	OfflinePartitions int
	Offline           []string // sorted names; at most OfflineMetricsMax
	Scrub             scrub.Report
	Repairs           int64 // corrupt batches repaired from other replicas
	LogBytes          int64 // size of all partition logs
	StagingBytes      int64 // size of all staging logs
	LogSegments       int
	StagingSegments   int
	Topics            []TopicMetrics // at most TopicMetricsMax, plus OtherTopics
	Counts
	Pending          int64
	Clock            ClockState
	PausedPartitions int   // partitions whose deliveries an operator has paused
	RejectedInvalid  int64 // batches rejected for invalid control headers
	RejectedLimit    int64 // batches rejected by chronos.schedule.max.pending
	IndexBytes       int64 // size of the schedule index on disk
	IndexReads       int64 // see index.Pebble.Reads
	MessageIDs       dedup.Stats
	HasNextDue       bool
	NextDue          clock.UnixMs // earliest due time, excluding deliveries in flight
	Schedules        timer.Stats  // summed over all partitions
	Commits          log.CommitterStats
	Buffers          log.BuffersStats // zero in periodic mode
	CacheLimit       int64            // current limit of the cache for consumers, in bytes
	Journal          journal.Stats    // zero in periodic mode
	Remote           tier.Stats

	RecoveringPartitions int // partitions whose schedule index is catching up after the start
}

// Counts holds the counters of all logs since startup, including logs that have been closed.
type Counts struct {
	IndexRebuilds  int64 // corrupt or missing segment indexes that were rebuilt
	TruncatedBytes int64 // bytes of torn tails that recovery truncated
	Compaction     CompactionMetrics
}

// CompactionMetrics holds the compaction counters of all logs since startup.
type CompactionMetrics struct {
	Passes                  int64
	ReadBytes, WrittenBytes int64
	RemovedRecords          int64
	Took                    time.Duration
}

// TopicMetrics holds the metrics of one topic.
type TopicMetrics struct {
	Topic string
	partition.Traffic
	LogBytes int64 // size of the partition logs
	Segments int
	Remote   *RemoteTotals // nil unless this node leads a tiered partition
	// Due is a histogram of the pending records by time until due. At most metricsScanMax entries are
	// counted across all topics, and the remainder is estimated. Due has no buckets if the topic never
	// had a scheduled record.
	Due pending.Histogram
}

// topicParts are the partitions of one topic that are in service.
type topicParts struct {
	topic     *metadata.Topic
	hasSeries bool              // the topic has its own time series
	past      partition.Traffic // traffic of its retired partitions, if hasSeries
	parts     []*partition.Partition
}

// Metrics returns the node's metrics. It holds locks only briefly, and reads part of the schedule
// index.
func (m *Manager) Metrics() Metrics {
	s := Metrics{
		PartitionsMax: m.o.PartitionsMax, Commits: m.committer.Stats(), Clock: m.ClockState(),
		IndexBytes: m.index.DiskBytes(), IndexReads: m.index.Reads(), Remote: m.remote.Stats(),
	}
	s.Scrub = m.ScrubReport()
	if m.broker != nil {
		s.Repairs = m.broker.Repairs()
	}
	if m.buffers != nil {
		s.Buffers, s.CacheLimit = m.buffers.Stats(), m.buffers.CacheLimit()
	}
	if m.journal != nil {
		s.Journal = m.journal.Stats()
	}
	topics, others := m.topicParts(&s)
	var schedules []*timer.Schedule
	for _, t := range topics {
		for _, p := range t.parts {
			if schedule := m.countedSchedule(p); schedule != nil {
				schedules = append(schedules, schedule)
			}
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), metricsSummaryTimeout)
	defer cancel()
	c := pending.NewHistogramBuilder(ctx, schedules, s.Clock.Now, metricsScanMax)
	for _, t := range topics {
		one := TopicMetrics{Topic: t.topic.Name, Traffic: t.past}
		for _, p := range t.parts {
			one.Remote = one.Remote.Plus(m.RemoteReportOf(p).Totals())
			schedule := m.countedSchedule(p)
			addMetrics(&s, &one, p, schedule != nil)
			if schedule == nil {
				continue
			}
			// A failed index leaves nothing to count, and its error is reported elsewhere.
			_ = c.Add(schedule, &one.Due)
			if due, ok, _ := schedule.FirstDue(); ok && (!s.HasNextDue || due < s.NextDue) {
				s.NextDue, s.HasNextDue = due, true
			}
		}
		if t.hasSeries {
			s.Topics = append(s.Topics, one)
		} else {
			others.add(one)
		}
	}
	if len(topics) > len(s.Topics) || others.Traffic != (partition.Traffic{}) {
		s.Topics = append(s.Topics, others)
	}
	s.Pending = s.Schedules.Pending
	s.RejectedInvalid, s.RejectedLimit = m.node.Rejected()
	return s
}

// Activity returns the node's record counts. Unlike Metrics, it visits no partition.
func (m *Manager) Activity() partition.Activity { return m.node.Activity() }

// Backlog returns the name and the backlog of the partition whose deliveries are furthest behind,
// among those that this node leads. Retries is the sum over all of them.
func (m *Manager) Backlog() (name string, worst timer.Backlog) {
	for _, p := range m.partitions() {
		if s := m.countedSchedule(p); s != nil {
			b := s.Backlog()
			worst.Retries += b.Retries
			if b.Overdue > worst.Overdue {
				name, worst.Overdue, worst.Bottleneck = p.Name(), b.Overdue, b.Bottleneck
			}
		}
	}
	return name, worst
}

// countedSchedule returns a partition's schedule, or nil. In a cluster only the leader counts
// pending records, so that a sum over all brokers counts each record once.
func (m *Manager) countedSchedule(p *partition.Partition) *timer.Schedule {
	if m.broker != nil && !p.IsLeader() {
		return nil
	}
	return p.Schedule()
}

// topicParts groups the partitions by topic, oldest topic first, and counts them in s. It
// initializes s and others with the counters of retired partitions.
func (m *Manager) topicParts(s *Metrics) (all []topicParts, others TopicMetrics) {
	m.mu.RLock()
	image := m.Image() // Read under the lock: a deletion changes both image and slots.
	past := &m.mu.retired
	for id, slots := range m.mu.slots {
		t := topicParts{topic: image.TopicByID(id)}
		if retired := past.topics[id]; retired != nil {
			t.hasSeries, t.past = true, *retired
		}
		for _, one := range slots {
			if one.partition == nil && one.offline == nil {
				continue // This broker has no replica.
			}
			s.Partitions++
			if one.offline == nil {
				t.parts = append(t.parts, one.partition)
				continue
			}
			s.OfflinePartitions++
			s.Offline = append(s.Offline, one.offline.Partition)
		}
		if t.topic != nil && len(t.topic.Partitions) > 0 {
			all = append(all, t)
		}
	}
	s.Counts, s.Schedules = past.counts, past.schedules
	others = TopicMetrics{Topic: OtherTopics, Traffic: past.others}
	m.mu.RUnlock()
	slices.Sort(s.Offline)
	s.Offline = s.Offline[:min(len(s.Offline), OfflineMetricsMax)]
	slices.SortFunc(all, func(a, b topicParts) int { return byAge(a.topic, b.topic) })
	return all, others
}

// addMetrics adds one partition to the metrics of the node and of its topic.
func addMetrics(s *Metrics, t *TopicMetrics, p *partition.Partition, countsPending bool) {
	one := p.Stats()
	if !countsPending {
		one.Schedule.Pending, one.Schedule.HasNext, one.Schedule.Paused = 0, false, false
	}
	t.Traffic.Add(one.Traffic)
	t.LogBytes += one.Log.Bytes
	t.Segments += one.Log.Segments
	s.LogBytes += one.Log.Bytes
	s.LogSegments += one.Log.Segments
	s.StagingBytes += one.Staging.Bytes
	s.StagingSegments += one.Staging.Segments
	s.addLog(one.Log.Counters)
	s.addLog(one.Staging.Counters)
	s.MessageIDs.Add(one.MessageIDs)
	addStats(&s.Schedules, one.Schedule)
	if one.Schedule.Paused {
		s.PausedPartitions++
	}
	if p.IsRecovering() {
		s.RecoveringPartitions++
	}
}

// addLog adds the counters of a partition log or a staging log.
func (s *Metrics) addLog(stats log.Stats) {
	s.Counts.add(Counts{
		IndexRebuilds: stats.IndexRebuilds, TruncatedBytes: stats.TruncatedBytes,
		Compaction: CompactionMetrics{
			Passes: stats.Compactions, ReadBytes: stats.CompactionReadBytes,
			WrittenBytes:   stats.CompactionWrittenBytes,
			RemovedRecords: stats.CompactionRemoved, Took: stats.CompactionTime,
		},
	})
}

func (c *Counts) add(o Counts) {
	c.IndexRebuilds += o.IndexRebuilds
	c.TruncatedBytes += o.TruncatedBytes
	c.Compaction.Passes += o.Compaction.Passes
	c.Compaction.ReadBytes += o.Compaction.ReadBytes
	c.Compaction.WrittenBytes += o.Compaction.WrittenBytes
	c.Compaction.RemovedRecords += o.Compaction.RemovedRecords
	c.Compaction.Took += o.Compaction.Took
}

func (t *TopicMetrics) add(o TopicMetrics) {
	t.Traffic.Add(o.Traffic)
	t.LogBytes += o.LogBytes
	t.Segments += o.Segments
	t.Due.Add(o.Due)
	t.Remote = t.Remote.Plus(o.Remote)
}

// addStats adds one partition's counters and gauges to a sum.
func addStats(sum *timer.Stats, one timer.Stats) {
	if one.HasNext && (!sum.HasNext || one.NextDue < sum.NextDue) {
		sum.NextDue, sum.HasNext = one.NextDue, true
	}
	sum.Pending += one.Pending
	sum.WindowLength += one.WindowLength
	sum.WindowBytes += one.WindowBytes
	sum.LoadedBytes += one.LoadedBytes
	sum.SortedBytes += one.SortedBytes
	sum.UnsortedBytes += one.UnsortedBytes
	sum.InFlight += one.InFlight
	sum.IndexLag += one.IndexLag
	addCounters(sum, one)
}

// addCounters adds one partition's counters to a sum, without its gauges.
func addCounters(sum *timer.Stats, one timer.Stats) {
	sum.Delivered += one.Delivered
	sum.Settled += one.Settled
	sum.Retries += one.Retries
	sum.HeldBack += one.HeldBack
	sum.Rewinds += one.Rewinds
	sum.Cancelled += one.Cancelled
	sum.NoOpCancels += one.NoOpCancels
	sum.Replaced += one.Replaced
	sum.Expired += one.Expired
	sum.Moved += one.Moved
	sum.Rebuilds += one.Rebuilds
	sum.Rebuilt += one.Rebuilt
	sum.RebuildTime += one.RebuildTime
	for i, n := range one.LatenessCount {
		sum.LatenessCount[i] += n
	}
	sum.LatenessSumMs += one.LatenessSumMs
}
