package schedule

import (
	"strconv"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

// printCounts prints the number of pending records in each partition, and the total.
func printCounts(p *output.Printer, c httpapi.Counts) error {
	if p.JSON {
		return p.Object(c)
	}
	rows := [][]string{{"TOPIC", "PARTITION", "PENDING", "NEXT DUE", "IN", "DELIVERIES"}}
	for _, one := range c.Partitions {
		row := []string{
			one.Topic, strconv.Itoa(int(one.Partition)), strconv.FormatInt(one.Pending, 10), "", "", "",
		}
		if one.NextDueMs != 0 {
			row[3], row[4] = output.Timestamp(one.NextDueMs), p.TimeUntil(one.NextDueMs)
		}
		if one.Paused {
			row[5] = "paused"
		}
		rows = append(rows, row)
	}
	if c.More {
		rows = append(rows, []string{"…"})
	}
	return p.Table(append(rows, []string{"all", "", strconv.FormatInt(c.Pending, 10)}))
}

// printHistogram prints the number of pending records by the time until they are due.
func printHistogram(p *output.Printer, h httpapi.Histogram) error {
	if p.JSON {
		return p.Object(h)
	}
	rows := [][]string{{"DUE WITHIN", "PENDING"}}
	if h.Estimated > 0 {
		rows[0] = append(rows[0], "ESTIMATED")
	}
	row := func(name string, pending, estimated int64) {
		cells := []string{name, strconv.FormatInt(pending, 10)}
		if h.Estimated > 0 {
			cells = append(cells, strconv.FormatInt(estimated, 10))
		}
		rows = append(rows, cells)
	}
	for _, b := range h.Buckets {
		within := "later"
		switch {
		case b.WithinMs == nil:
		case *b.WithinMs == 0:
			within = output.Overdue
		default:
			within = flagvalue.SpanText(time.Duration(*b.WithinMs) * time.Millisecond)
		}
		row(within, b.Pending, b.Estimated)
	}
	row("all", h.Pending, h.Estimated)
	return p.Table(rows)
}
