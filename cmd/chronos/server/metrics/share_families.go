package metrics

import (
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
)

// shareFamilies are about share groups, in the partitions that are led here. What waits or is dead
// is counted by the coordinator, which knows it without members too.
var shareFamilies = []family{
	{
		"chronos_share_in_flight_records", "Records that members of a share group hold. The first 100" +
			" groups by name have a series of their own, the rest is (other). Of more than 100, those" +
			" without members for 10 minutes are forgotten.", prometheus.GaugeValue,
		"group", eachShare(func(g *dispatch.GroupMetrics) int64 { return int64(g.Held) }),
	},
	{
		"chronos_share_waiting_records", "Records that have failed and come again, now or after their" +
			" backoff.", prometheus.GaugeValue, "group",
		eachTally(func(t *groups.ShareTally) int64 { return t.Waiting }),
	},
	{
		"chronos_share_dead_records", "Records that were given up, and whose dead letter is not written" +
			" yet.", prometheus.GaugeValue, "group",
		eachTally(func(t *groups.ShareTally) int64 { return t.Dead }),
	},
	{
		"chronos_share_oldest_unacknowledged_seconds", "Time since this leader first handed out the" +
			" oldest record that is not done; 0 if there is none, or no member.",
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
		"chronos_share_delivered_records_total", "Deliveries of records to members of a share group.",
		prometheus.CounterValue, "group",
		eachShare(func(g *dispatch.GroupMetrics) int64 { return g.Delivered }),
	},
	{
		"chronos_share_redelivered_records_total", "Deliveries that were not a record's first.",
		prometheus.CounterValue, "group",
		eachShare(func(g *dispatch.GroupMetrics) int64 { return g.Redelivered }),
	},
	{
		"chronos_share_acknowledged_records_total", "Records that members have acknowledged, by how:" +
			" accepted, released or rejected.", prometheus.CounterValue, "how,group",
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
		"chronos_share_expired_locks_total", "Locks of records that ran out without an acknowledgement.",
		prometheus.CounterValue, "group",
		eachShare(func(g *dispatch.GroupMetrics) int64 { return g.Expired }),
	},
	{
		"chronos_share_archived_records_total", "Records that were given up: rejected, at their" +
			" delivery limit, or gone from the log.", prometheus.CounterValue, "group",
		eachShare(func(g *dispatch.GroupMetrics) int64 { return g.Archived }),
	},
	{
		"chronos_share_dead_letters_total", "Dead letters that were written.", prometheus.CounterValue,
		"group", eachShare(func(g *dispatch.GroupMetrics) int64 { return g.Buried }),
	},
	{
		"chronos_share_dropped_records_total", "Records that were neither accepted nor written as a" +
			" dead letter, by reason.", prometheus.CounterValue, "reason,group",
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
		"chronos_share_late_accepts_total", "Records that a member accepted after its lock had ended." +
			" Their jobs may have run twice.", prometheus.CounterValue, "group",
		eachShare(func(g *dispatch.GroupMetrics) int64 { return g.Late }),
	},
	{
		"chronos_share_full_partitions", "Partitions in which a limit of unfinished records holds new" +
			" records back.", prometheus.GaugeValue, "group",
		eachShare(func(g *dispatch.GroupMetrics) int64 { return int64(g.Full) }),
	},
	{
		"chronos_share_unknown_lag_partitions", "Partitions that are missing from a share group's lag" +
			" because their leader has not responded.", prometheus.GaugeValue, "group",
		func(s Snapshot) map[string]float64 { return s.Offsets.unknownLags },
	},
	{
		"chronos_share_sessions", "Open share sessions: one for each member that fetches here.",
		prometheus.GaugeValue, "", one(func(s Snapshot) float64 { return float64(s.Shares.Sessions) }),
	},
	{
		"chronos_share_sessions_limit", "How many of them may be open.", prometheus.GaugeValue, "",
		one(func(s Snapshot) float64 { return float64(s.Shares.SessionsMax) }),
	},
}

// visitShares calls f for each share group. Several may have the same label.
func visitShares[G any](all map[string]G, f func(label string, g *G)) {
	left := seriesLeft(groupSeriesMax)
	for _, id := range slices.Sorted(maps.Keys(all)) {
		label, g := others, all[id]
		if id != "" && left.take(1) { // Under "" are those that were not counted by name.
			label = groupLabel(id)
		}
		f(label, &g)
	}
}

// eachShare is the read function of a family that has a sum for each share group.
func eachShare(read func(g *dispatch.GroupMetrics) int64) func(s Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 { return sumShares(s.Shares.Groups, read) }
}

// eachTally is the same for what the coordinator counts.
func eachTally(read func(t *groups.ShareTally) int64) func(s Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 { return sumShares(s.ShareTallies, read) }
}

func sumShares[G any](all map[string]G, read func(g *G) int64) map[string]float64 {
	out := map[string]float64{}
	visitShares(all, func(label string, g *G) { out[label] += float64(read(g)) })
	return out
}

// acknowledgementBuckets turns counts per bucket into running sums.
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
