package metrics

import (
	"github.com/chronosdb/chronosdb/kafkaproto"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/timer"
)

// histogram defines a histogram metric. read returns the buckets keyed by label value, or by "" if
// the metric has no label.
type histogram struct {
	name  string
	help  string
	label string
	read  func(s Snapshot) map[string]buckets
}

func (h histogram) labels() []string {
	if h.label == "" {
		return nil
	}
	return []string{h.label}
}

// buckets holds a histogram in Prometheus form, as cumulative counts by upper bound.
type buckets struct {
	count  uint64
	sum    float64
	bounds map[float64]uint64
}

// histograms lists all histogram metrics except those of the Go runtime.
var histograms = []histogram{
	{
		"chronos_lateness_seconds", "Time from a record's due time until consumers could read it.", "",
		func(s Snapshot) map[string]buckets {
			return map[string]buckets{"": latenessBuckets(s.Replicas.Schedules)}
		},
	},
	{
		"chronos_share_acknowledgement_seconds",
		"Time from a share group member's acquisition of a record to its acknowledgement.", "",
		func(s Snapshot) map[string]buckets {
			return map[string]buckets{"": acknowledgementBuckets(&s.Shares)}
		},
	},
	{
		"chronos_fsync_seconds", "Time that a commit or the flush of one log spent in fdatasync.", "",
		func(s Snapshot) map[string]buckets {
			return map[string]buckets{"": latencyBuckets(s.Replicas.Commits.FsyncLatency)}
		},
	},
	{
		"chronos_commit_bytes", "Bytes made durable per group commit.", "",
		func(s Snapshot) map[string]buckets {
			return map[string]buckets{"": sizeBuckets(s.Replicas.Commits.CommitBytes)}
		},
	},
	{
		"chronos_commit_logs", "Logs per group commit.", "",
		func(s Snapshot) map[string]buckets {
			return map[string]buckets{"": sizeBuckets(s.Replicas.Commits.CommitLogs)}
		},
	},
	{
		"chronos_request_seconds",
		"Time from the last byte of a Kafka request to the last byte of its response.",
		"api",
		func(s Snapshot) map[string]buckets {
			out := make(map[string]buckets, len(s.Kafka.RequestLatency))
			for api, l := range s.Kafka.RequestLatency {
				if l.Count > 0 { // omit APIs that no client has used
					out[api] = latencyBuckets(l)
				}
			}
			return out
		},
	},
	{
		"chronos_produce_seconds", "Time of a Produce request by stage: queue (waiting for earlier" +
			" requests), append, commit (waiting to be durable), send.", "stage",
		func(s Snapshot) map[string]buckets {
			out := map[string]buckets{}
			for i, l := range s.Kafka.ProduceLatency {
				out[kafkaproto.ProduceStage(i).String()] = latencyBuckets(l)
			}
			return out
		},
	},
	{
		"chronos_fetch_seconds", "Time of a Fetch request by stage: queue (waiting for earlier " +
			"responses), wait (waiting for data), read, send.", "stage",
		func(s Snapshot) map[string]buckets {
			out := map[string]buckets{}
			for i, l := range s.Kafka.FetchLatency {
				out[kafkaproto.FetchStage(i).String()] = latencyBuckets(l)
			}
			return out
		},
	},
}

// latenessBuckets converts per-bucket counts with bounds in milliseconds to cumulative counts with
// bounds in seconds.
func latenessBuckets(s timer.Stats) buckets {
	b := buckets{sum: s.LatenessSumMs / 1000, bounds: map[float64]uint64{}}
	for i, n := range s.LatenessCount {
		b.count += uint64(n)
		if i < len(timer.LatenessBucketsMs) {
			b.bounds[timer.LatenessBucketsMs[i]/1000] = b.count
		}
	}
	return b
}

// latencyBuckets converts a latency histogram to cumulative counts. The unbounded bucket
// contributes only to the total count.
func latencyBuckets(l log.LatencySnapshot) buckets {
	b := buckets{sum: l.Sum.Seconds(), bounds: map[float64]uint64{}}
	for _, one := range l.Buckets {
		b.count += uint64(one.Count)
		if one.Bound >= 0 {
			b.bounds[one.Bound.Seconds()] = b.count
		}
	}
	return b
}

// sizeBuckets converts a histogram of counts or sizes to cumulative counts.
func sizeBuckets(l log.SizesSnapshot) buckets {
	b := buckets{sum: float64(l.Sum), bounds: map[float64]uint64{}}
	for _, one := range l.Buckets {
		b.count += uint64(one.Count)
		if one.Bound >= 0 {
			b.bounds[float64(one.Bound)] = b.count
		}
	}
	return b
}
