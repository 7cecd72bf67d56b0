package metrics

import (
	"cmp"
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/share"
)

// shareFamilies cover share groups in the partitions that this broker leads. Records that await a
// retry or dead-lettering are instead counted by the coordinator, which knows them even if the
// group has no members.
var shareFamilies = []family{
	{
		"chronos_share_in_flight_records", "Records acquired by members of a share group. Groups " +
			"beyond the first 100 by name are summed as (other). With more than 100 groups, a group " +
			"without members is omitted after 10 minutes.", prometheus.GaugeValue,
		"group", eachShare(func(g *dispatch.GroupMetrics) int64 { return int64(g.Acquired) }),
	},
	{
		"chronos_share_waiting_records", "Failed share group records awaiting redelivery, immediately " +
			"or after a backoff.", prometheus.GaugeValue, "group",
		eachCoordinated(func(t *groups.ShareStats) int64 { return t.Waiting }),
	},
	{
		"chronos_share_dead_records", "Permanently failed share group records whose dead letter has " +
			"not been written yet.", prometheus.GaugeValue, "group",
		eachCoordinated(func(t *groups.ShareStats) int64 { return t.Dead }),
	},
	{
		"chronos_share_oldest_unacknowledged_seconds", "Time since this leader first delivered a share " +
			"group's oldest unfinished record; 0 if there is no such record or no member.",
		prometheus.GaugeValue, "group",
		func(s Snapshot) map[string]float64 {
			out := map[string]float64{}
			visitShares(s.Shares.Groups, func(label string, g *dispatch.GroupMetrics) {
				out[label] = max(out[label], g.Oldest.Seconds())
			})
			return out
		},
	},
	{
		"chronos_share_oldest_ready_seconds", "How long a share group's oldest ready job has waited, " +
			"also during a pause; 0 if there is none. The 100 highest groups have their own series, and " +
			"(other) is the highest of the rest.", prometheus.GaugeValue, "group",
		func(s Snapshot) map[string]float64 {
			return worstShares(s.Queues.Waiting, func(w queues.Waiting) (seconds float64) {
				for _, age := range w.Oldest {
					seconds = max(seconds, age.Seconds())
				}
				return seconds
			})
		},
	},
	{
		"chronos_share_without_workers_seconds", "How long a share group has had ready jobs and no " +
			"worker for them; 0 if it is paused or has turned that warning off. It names the 100 highest groups.",
		prometheus.GaugeValue, "group",
		func(s Snapshot) map[string]float64 {
			return worstShares(s.Queues.Waiting,
				func(w queues.Waiting) float64 { return w.Unattended.Seconds() })
		},
	},
	{
		"chronos_share_repeated_jobs", "Jobs that succeeded after their locks had expired, while the " +
			"condition share_repeated_jobs reports their group. It names the 100 highest groups.",
		prometheus.GaugeValue, "group",
		func(s Snapshot) map[string]float64 {
			return worstShares(s.Queues.Repeated, func(jobs int64) float64 { return float64(jobs) })
		},
	},
	{
		"chronos_share_delivered_records_total", "Deliveries of records to members of a share group.",
		prometheus.CounterValue, "group",
		eachShare(func(g *dispatch.GroupMetrics) int64 { return g.Delivered }),
	},
	{
		"chronos_share_redelivered_records_total", "Redeliveries of records to members of a share group.",
		prometheus.CounterValue, "group",
		eachShare(func(g *dispatch.GroupMetrics) int64 { return g.Redelivered }),
	},
	{
		"chronos_share_acknowledged_records_total", "Records acknowledged by share group members, by " +
			"type: accepted, released or rejected.", prometheus.CounterValue, "how,group",
		func(s Snapshot) map[string]float64 {
			out := map[string]float64{}
			visitShares(s.Shares.Groups, func(label string, g *dispatch.GroupMetrics) {
				out["accepted"+labelSeparator+label] += float64(g.Accepted)
				out["released"+labelSeparator+label] += float64(g.Released)
				out["rejected"+labelSeparator+label] += float64(g.Rejected)
			})
			return out
		},
	},
	{
		"chronos_share_expired_locks_total",
		"Share group record locks that expired without an acknowledgement.",
		prometheus.CounterValue, "group",
		eachShare(func(g *dispatch.GroupMetrics) int64 { return g.Expired }),
	},
	{
		"chronos_share_archived_records_total", "Share group records archived because they were " +
			"rejected, reached the delivery limit, or were deleted from the log.", prometheus.CounterValue,
		"group",
		eachShare(func(g *dispatch.GroupMetrics) int64 { return g.Archived }),
	},
	{
		"chronos_share_dead_letters_total", "Dead letters written for a share group.",
		prometheus.CounterValue,
		"group", eachShare(func(g *dispatch.GroupMetrics) int64 { return g.DeadLettered }),
	},
	{
		"chronos_share_dropped_records_total", "Share group records that were neither accepted nor " +
			"written as a dead letter, by reason.", prometheus.CounterValue, "reason,group",
		func(s Snapshot) map[string]float64 {
			out := samples{}
			visitShares(s.Shares.Groups, func(label string, g *dispatch.GroupMetrics) {
				for reason, count := range g.Dropped {
					out.add(float64(count), share.DropReason(reason).String(), label)
				}
			})
			return out
		},
	},
	{
		"chronos_share_late_accepts_total", "Records that a share group member accepted after losing " +
			"the lock. Their jobs may have run twice.", prometheus.CounterValue, "group",
		eachShare(func(g *dispatch.GroupMetrics) int64 { return g.Late }),
	},
	{
		"chronos_share_full_partitions", "Partitions in which a share group gets no new records " +
			"because it has reached a limit on unfinished records.", prometheus.GaugeValue, "group",
		eachShare(func(g *dispatch.GroupMetrics) int64 { return int64(g.Full) }),
	},
	{
		"chronos_share_unknown_lag_partitions", "Partitions that are missing from a share group's lag" +
			" because their leader has not responded.", prometheus.GaugeValue, "group",
		func(s Snapshot) map[string]float64 { return s.Offsets.unknownLags },
	},
	{
		"chronos_share_sessions",
		"Open share sessions, one for each member that fetches from this server.",
		prometheus.GaugeValue, "", scalar(func(s Snapshot) float64 { return float64(s.Shares.Sessions) }),
	},
	{
		"chronos_share_sessions_limit", "Maximum number of open share sessions.", prometheus.GaugeValue,
		"",
		scalar(func(s Snapshot) float64 { return float64(s.Shares.SessionsMax) }),
	},
}

// visitShares calls f for each share group. Several groups may have the same label.
func visitShares[G any](all map[string]G, f func(label string, g *G)) {
	left := seriesBudget(groupSeriesMax)
	for _, id := range slices.Sorted(maps.Keys(all)) {
		label, g := others, all[id]
		if id != "" && left.take(1) { // The key "" sums the groups not tracked individually.
			label = groupLabel(id)
		}
		f(label, &g)
	}
}

// worstShares gives the series to the groups with the highest values, so that an alert names its
// queue however many there are.
func worstShares[G any](all map[string]G, read func(G) float64) map[string]float64 {
	type ranked struct {
		id    string
		value float64
	}
	ranking, out := make([]ranked, 0, len(all)), map[string]float64{}
	for id, g := range all {
		ranking = append(ranking, ranked{id, read(g)})
	}
	slices.SortFunc(ranking,
		func(a, b ranked) int { return cmp.Or(cmp.Compare(b.value, a.value), cmp.Compare(a.id, b.id)) })
	for i, g := range ranking[:min(len(ranking), groupSeriesMax+1)] {
		label := others
		if g.id != "" && i < groupSeriesMax {
			label = groupLabel(g.id)
		}
		out[label] = max(out[label], g.value)
	}
	return out
}

// eachShare builds the read function of a per-group family from the partition leader's statistics.
func eachShare(read func(g *dispatch.GroupMetrics) int64) func(s Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 { return sumShares(s.Shares.Groups, read) }
}

// eachCoordinated builds the read function of a per-group family from the coordinator's statistics.
func eachCoordinated(read func(t *groups.ShareStats) int64) func(s Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 { return sumShares(s.ShareStats, read) }
}

func sumShares[G any](all map[string]G, read func(g *G) int64) map[string]float64 {
	out := map[string]float64{}
	visitShares(all, func(label string, g *G) { out[label] += float64(read(g)) })
	return out
}

// acknowledgementBuckets converts the acknowledgement latencies to cumulative counts.
func acknowledgementBuckets(m *dispatch.Metrics) buckets {
	b := buckets{sum: m.AckLatencySum.Seconds(), bounds: map[float64]uint64{}}
	for i, n := range m.AckLatency {
		b.count += uint64(n)
		if i < len(dispatch.AckLatencyBounds) {
			b.bounds[dispatch.AckLatencyBounds[i].Seconds()] = b.count
		}
	}
	return b
}
