package bench

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
)

// report is the result of a run, and its JSON output. A workload sets only what it measures.
type report struct {
	Benchmark        string       `json:"benchmark"`
	Topic            string       `json:"topic"`
	Partitions       int          `json:"partitions"`
	ValueBytes       int64        `json:"value_bytes"` // the mean, for existing records
	TargetRate       int64        `json:"target_rate,omitempty"`
	Produced         *throughput  `json:"produced,omitempty"`
	Consumed         *throughput  `json:"consumed,omitempty"`
	Accepted         *throughput  `json:"accepted,omitempty"`
	Delivered        *throughput  `json:"delivered,omitempty"`
	Latency          *percentiles `json:"latency_ms,omitempty"`
	Poll             *percentiles `json:"poll_ms,omitempty"`
	Lateness         *percentiles `json:"lateness_ms,omitempty"`
	AcceptedAfterDue *int64       `json:"accepted_after_due,omitempty"`
	Faults           *faults      `json:"faults,omitempty"`
}

func (r *run) newReport(partitions offsets) *report {
	return &report{Topic: r.topic, Partitions: len(partitions), ValueBytes: r.size, TargetRate: r.rate}
}

// throughput is an amount of records over time. The bytes are those of the values.
type throughput struct {
	Records          int64   `json:"records"`
	Seconds          float64 `json:"seconds"`
	RecordsPerSecond int64   `json:"records_per_second"`
	BytesPerSecond   int64   `json:"bytes_per_second"`
}

func newThroughput(records, bytes int64, took time.Duration) *throughput {
	if took <= 0 {
		return &throughput{Records: records}
	}
	return &throughput{
		Records: records, Seconds: float64(took.Microseconds()) / 1e6,
		RecordsPerSecond: int64(float64(records) / took.Seconds()),
		BytesPerSecond:   int64(float64(bytes) / took.Seconds()),
	}
}

// String formats the throughput for the text output.
func (t *throughput) String() string {
	return fmt.Sprintf("%d records in %.2fs: %d records/s, %.1f MB/s",
		t.Records, t.Seconds, t.RecordsPerSecond, float64(t.BytesPerSecond)/1e6)
}

// percentiles summarizes durations in milliseconds.
type percentiles struct {
	P50  float64 `json:"p50"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p99_9"`
	Max  float64 `json:"max"`
}

func newPercentiles(h *load.Histogram) *percentiles {
	ms := func(q float64) float64 { return float64(h.Quantile(q).Microseconds()) / 1000 }
	return &percentiles{P50: ms(0.5), P99: ms(0.99), P999: ms(0.999), Max: ms(1)}
}

// String formats the percentiles for the text output.
func (p *percentiles) String() string {
	return fmt.Sprintf("p50 %.2fms, p99 %.2fms, p99.9 %.2fms, max %.2fms", p.P50, p.P99, p.P999, p.Max)
}

// faults counts the records that did not arrive exactly once and on time.
type faults struct {
	Lost       int64 `json:"lost"`
	Duplicated int64 `json:"duplicated"`
	Early      int64 `json:"early"`
}

// print writes the measurements to p, and the advice on reading them to notices.
func (r *report) print(p *output.Printer, notices io.Writer) error {
	var err error
	if p.JSON {
		err = p.Object(r)
	} else {
		err = p.Table(r.rows())
	}
	if r.Latency != nil && r.TargetRate == 0 && !p.JSON {
		fmt.Fprintln(notices, "At full speed, latency is mostly time in the client's buffer. "+
			"Use --rate to measure the server's latency.")
	}
	if r.Lateness != nil {
		fmt.Fprintln(notices, "Lateness compares this machine's clock with the server's, "+
			"so it includes any difference between them.")
	}
	if r.AcceptedAfterDue != nil && *r.AcceptedAfterDue > 0 {
		fmt.Fprintf(notices, "%d records were accepted after their due time, which adds to their "+
			"lateness. Raise --in or lower --rate.\n", *r.AcceptedAfterDue)
	}
	return err
}

func (r *report) rows() [][]string {
	rows := [][]string{
		{"topic", output.NameCell(r.Topic)},
		{"partitions", strconv.Itoa(r.Partitions)},
		{"value size", flagvalue.FormatSize(r.ValueBytes)},
	}
	for _, row := range []struct {
		name     string
		measured bool
		value    fmt.Stringer
	}{
		{"produced", r.Produced != nil, r.Produced},
		{"consumed", r.Consumed != nil, r.Consumed},
		{"accepted", r.Accepted != nil, r.Accepted},
		{"delivered", r.Delivered != nil, r.Delivered},
		{"latency", r.Latency != nil, r.Latency},
		{"poll time", r.Poll != nil, r.Poll},
		{"lateness", r.Lateness != nil, r.Lateness},
	} {
		if row.measured {
			rows = append(rows, []string{row.name, row.value.String()})
		}
	}
	if f := r.Faults; f != nil {
		text := fmt.Sprintf("%d lost, %d duplicated", f.Lost, f.Duplicated)
		if r.Lateness != nil {
			text += fmt.Sprintf(", %d early", f.Early)
		}
		rows = append(rows, []string{"checked", text})
	}
	return rows
}

// verdict returns an error if a record was lost, duplicated or early.
func (r *report) verdict(timeout time.Duration) error {
	if r.Faults == nil || *r.Faults == (faults{}) {
		return nil
	}
	var found []string
	if n := r.Faults.Lost; n > 0 {
		found = append(found, fmt.Sprintf("%d acknowledged records did not arrive within --timeout %s "+
			"(check the topic's retention, and that the topic is not paused)",
			n, flagvalue.ShortDuration(timeout)))
	}
	if n := r.Faults.Duplicated; n > 0 {
		found = append(found, fmt.Sprintf("%d records were duplicates", n))
	}
	if n := r.Faults.Early; n > 0 {
		found = append(found, fmt.Sprintf("%d records arrived early (check that the server's clock is "+
			"not ahead of this machine's, and that chronos.schedule.enable is true)", n))
	}
	return errors.New(strings.Join(found, "; "))
}
