package simulation

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// dstDay is a local date with a daylight saving change, and the cron deliveries expected on it.
type dstDay struct {
	zone, date    string
	before, after string // offsets from UTC before the change and after it
	crons         []dstCron
}

// dstCron lists the local times at which a cron fires, before and after the change.
type dstCron struct{ cron, before, after string }

var dstDays = []dstDay{
	{"Europe/Berlin", "2026-10-25", "+02:00", "+01:00", []dstCron{ // 03:00 becomes 02:00
		{"30 2 * * *", "02:30", ""},
		{"*/30 1-3 * * *", "01:00 01:30 02:00 02:30", "03:00 03:30"},
		{"0 0,12 * * *", "00:00", "12:00"},
		{"15 * * * *", "00:15 01:15 02:15", "02:15 03:15 " + fromFour},
		{"0 */2 * * *", "00:00 02:00", "02:00 " + evenFromFour},
		{"45 23 * * SUN", "", "23:45"},
		{"0 9 * * MON-FRI", "", ""},
	}},
	{"Europe/Berlin", "2027-03-28", "+01:00", "+02:00", []dstCron{ // 02:00 becomes 03:00
		{"30 2 * * *", "", "03:00"},
		{"*/30 1-3 * * *", "01:00 01:30", "03:00 03:30"},
		{"0 0,12 * * *", "00:00", "12:00"},
		{"15 * * * *", "00:15 01:15", "03:15 " + fromFour},
		{"0 */2 * * *", "00:00", evenFromFour},
		{"45 23 * * SUN", "", "23:45"},
	}},
	{"America/New_York", "2026-11-01", "-04:00", "-05:00", []dstCron{ // 02:00 becomes 01:00
		{"30 1 * * *", "01:30", ""},
		{"0 1,2 * * *", "01:00", "02:00"},
		{"15 * * * *", "00:15 01:15", "01:15 02:15 03:15 " + fromFour},
		{"0 6 1 * *", "", "06:00"},
	}},
	{"Australia/Lord_Howe", "2026-10-04", "+10:30", "+11:00", []dstCron{ // 02:00 becomes 02:30
		{"15 2 * * *", "", "02:30"},
		{"45 1,2 * * *", "01:45", "02:45"},
		{"45 * * * *", "00:45 01:45", "02:45 03:45 04:45 05:45 06:45 07:45 08:45 09:45 10:45 11:45 " +
			"12:45 13:45 14:45 15:45 16:45 17:45 18:45 19:45 20:45 21:45 22:45 23:45"},
		{"15 * * * *", "00:15 01:15", "03:15 " + fromFour},
	}},
	{"Australia/Lord_Howe", "2026-04-05", "+11:00", "+10:30", []dstCron{ // 02:00 becomes 01:30
		{"45 1 * * *", "01:45", ""},
		{"15 1,2 * * *", "01:15", "02:15"},
		{"15 * * * *", "00:15 01:15", "02:15 03:15 " + fromFour},
		{"*/15 1 * * *", "01:00 01:15 01:30 01:45", ""},
	}},
}

// Firing times for the remainder of a day, after the change.
const (
	fromFour = "04:15 05:15 06:15 07:15 08:15 09:15 10:15 11:15 12:15 13:15 14:15 15:15 16:15 17:15 " +
		"18:15 19:15 20:15 21:15 22:15 23:15"
	evenFromFour = "04:00 06:00 08:00 10:00 12:00 14:00 16:00 18:00 20:00 22:00"
)

// TestDaysWithAClockChange runs crons minute by minute through days with a daylight saving change,
// with a power cut and a restart near the change. The deliveries must match the tables, and be
// neither early nor a minute late.
func TestDaysWithAClockChange(t *testing.T) {
	t.Parallel()
	for _, day := range dstDays {
		t.Run(strings.ReplaceAll(day.zone, "/", "-")+" "+day.date, func(t *testing.T) {
			t.Parallel()
			day.run(t)
		})
	}
}

func (d *dstDay) run(t *testing.T) {
	first := d.at(t, "00:00", d.before)
	n := &dstNode{newDirected(t, first.Add(-time.Minute), 1)}
	for _, c := range d.crons {
		n.put(c.cron, d.zone)
	}
	// Every change is between 01:30 and 03:00 of the clock before it.
	cut, restart := d.at(t, "01:50", d.before), d.at(t, "02:20", d.before)
	for last := d.at(t, "23:59", d.after); n.clock.Now().Before(last); {
		n.clock.Advance(time.Minute)
		n.must(n.m.RunUntilIdle())
		switch now := n.clock.Now(); {
		case now.Equal(cut):
			n.crash(0)
			n.start()
		case now.Equal(restart):
			n.stop()
			n.start()
		}
	}
	got := n.delivered()
	for _, c := range d.crons {
		var want []time.Time
		for local := range strings.FieldsSeq(c.before) {
			want = append(want, d.at(t, local, d.before))
		}
		for local := range strings.FieldsSeq(c.after) {
			want = append(want, d.at(t, local, d.after))
		}
		if !slices.EqualFunc(got[c.cron], want, time.Time.Equal) {
			t.Errorf("%q was delivered for\n%v, want\n%v", c.cron, got[c.cron], want)
		}
	}
}

// at returns an instant of the day. The offset comes from the table, not from the zone's rules.
func (d *dstDay) at(t *testing.T, local, offset string) time.Time {
	t.Helper()
	at, err := time.Parse(time.RFC3339, fmt.Sprintf("%sT%s:00%s", d.date, local, offset))
	if err != nil {
		t.Fatal(err)
	}
	return at.UTC()
}

// dstNode is a node that delivers crons.
type dstNode struct{ *directed }

// put schedules a record whose value is its cron.
func (n *dstNode) put(cron, zone string) {
	n.t.Helper()
	now := clock.ToMs(n.clock.Now())
	n.append(0, batch.RecordFields{TimestampMs: now, Value: []byte(cron), Headers: []batch.Header{
		{Key: batch.HeaderScheduleCron, Value: []byte(cron)},
		{Key: batch.HeaderScheduleTz, Value: []byte(zone)},
	}})
	n.must(n.m.CommitOnce())
}

// delivered returns the scheduled times of each cron's deliveries, in log order.
func (n *dstNode) delivered() map[string][]time.Time {
	n.t.Helper()
	p, err := n.m.Partition(n.topic, 0)
	n.must(err)
	all := map[string][]time.Time{}
	for next := p.LogStart(); next < p.HighWatermark(); {
		raw, _, err := p.Read(nil, partition.FetchRead{
			From: next, MaxBytes: 1 << 20, MinOne: true, CurrentEpoch: p.LeaderEpoch(), LastFetchedEpoch: -1,
		})
		n.must(err)
		next, err = eachRecord(raw, func(b *kmsg.RecordBatch, r *kmsg.Record) {
			for _, h := range r.Headers {
				if h.Key != batch.HeaderScheduledFor {
					continue
				}
				ms, err := strconv.ParseInt(string(h.Value), 10, 64)
				n.must(err)
				if late := b.FirstTimestamp + r.TimestampDelta64 - ms; late < 0 || late >= time.Minute.Milliseconds() {
					n.t.Errorf("%q for %d was delivered %d ms after that", r.Value, ms, late)
				}
				all[string(r.Value)] = append(all[string(r.Value)], time.UnixMilli(ms).UTC())
			}
		})
		n.must(err)
	}
	return all
}
