package main

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// The names of the metrics that goals refer to.
const (
	metricRate         = "rate"
	metricCPU          = "server CPU"
	metricP50          = "p50"
	metricP99          = "p99"
	metricMax          = "max"
	metricResident     = "resident memory"
	metricDisk         = "disk usage"
	metricPeak         = "peak memory"
	metricTime         = "time"
	metricRecovery     = "serving after SIGKILL"
	metricIndexEntry   = "index size per entry"
	metricAckP99       = "traffic acknowledged, p99"
	metricReceiveP99   = "traffic consumed, p99"
	metricHeartbeatCPU = "heartbeat CPU"
	metricBatchCPU     = "CPU per batch"
	metricAcked        = "until all acknowledge"
	metricDelivered    = "until all deliver"
	metricLost         = "lost"
	metricDuplicated   = "duplicated"
	metricEarly        = "early"
	metricFailed       = "failed records"
	metricPause        = "longest pause"
	metricP99Ratio     = "p99 relative to baseline"
	metricGrowth       = "memory growth"
)

// unit determines how a value is printed and compared. Times are stored in seconds, and sizes in
// bytes.
type unit int

const (
	unitCount unit = iota
	unitRate
	unitByteRate
	unitKept // the fraction of a rate that remains
	unitTime
	unitMicros
	unitBytes
	unitMegabytes
	unitPercent
	unitRatio
	unitGauge // a gauge is printed only in the table of bottlenecks
)

func (u unit) isHigherBetter() bool { return u == unitRate || u == unitByteRate || u == unitKept }

func (u unit) format(v float64) string {
	switch u {
	case unitRate:
		return formatCount(v) + "/s"
	case unitByteRate:
		return fmt.Sprintf("%.0f MB/s", v/1e6)
	case unitTime:
		return fmt.Sprintf("%.2f ms", v*1e3)
	case unitMicros:
		return fmt.Sprintf("%.2f us", v*1e6)
	case unitBytes:
		return fmt.Sprintf("%.1f B", v)
	case unitMegabytes:
		return fmt.Sprintf("%.0f MB", v/1e6)
	case unitPercent, unitKept:
		return fmt.Sprintf("%.1f %%", 100*v)
	case unitRatio:
		return fmt.Sprintf("%.2f", v)
	default:
		return formatCount(v)
	}
}

// metric is one number that a run measured.
type metric struct {
	name  string
	value float64
	unit  unit
}

// checkMetrics rejects a run that divided by zero, typically because it completed no record.
func checkMetrics(metrics []metric) error {
	for _, m := range metrics {
		if math.IsNaN(m.value) || math.IsInf(m.value, 0) {
			return fmt.Errorf("the run was too short to measure %q: raise -seconds", m.name)
		}
	}
	return nil
}

// record adds a metric to the current run. The driver discards the metrics of a run that fails, so
// a workload may record before it checks for errors.
func (b *bench) record(name string, value float64, u unit) {
	b.metrics = append(b.metrics, metric{name, value, u})
}

func (b *bench) recordTime(name string, d time.Duration) { b.record(name, d.Seconds(), unitTime) }

func (b *bench) recordSize(name string, n int64) { b.record(name, float64(n), unitMegabytes) }

func (b *bench) recordCount(name string, n int) { b.record(name, float64(n), unitCount) }

// recordCPU records the server's CPU time per record or other operation.
func (b *bench) recordCPU(u usage, operations float64) {
	b.record(metricCPU, u.cpu.Seconds()/operations, unitMicros)
}

func (b *bench) recordLatency(l latencyStats) {
	b.recordTime(metricP50, l.p50)
	b.recordTime(metricP99, l.p99)
}

func (b *bench) recordThroughput(s sample) {
	b.record(metricRate, s.rate(), unitRate)
	b.recordCPU(s.used, s.records)
	b.recordUsage(s.used)
}

// recordUsage records the gauges of a run.
func (b *bench) recordUsage(u usage) {
	seconds := u.wall.Seconds()
	if seconds == 0 { // The run has failed before it was timed.
		return
	}
	b.record(gaugeServer, u.cpu.Seconds()/seconds, unitGauge)
	b.record(gaugeClient, u.client.Seconds()/seconds, unitGauge)
	b.record(gaugeIdle, u.idle.Seconds()/seconds, unitGauge)
	b.record(gaugeWritten, float64(u.written)/1e6/seconds, unitGauge)
	if u.fsyncs > 0 {
		b.record(gaugeSyncs, u.fsyncs/seconds, unitGauge)
	}
}

// recordPeak records the peak resident memory of a server. The suffix extends the metric's name.
func (b *bench) recordPeak(t *target, suffix string) error {
	peak, err := harness.Peak(t.Pid())
	b.recordSize(metricPeak+suffix, peak)
	return err
}

// recordMemory records both the current and the peak resident memory of a server.
func (b *bench) recordMemory(t *target, suffix string) error {
	resident, err := harness.Resident(t.Pid())
	b.recordSize(metricResident+suffix, resident)
	return errors.Join(err, b.recordPeak(t, suffix))
}
