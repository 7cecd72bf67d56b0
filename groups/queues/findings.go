package queues

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	// examplesMax limits the number of examples in a finding, and exampleRunesMax the length of each.
	examplesMax     = 3
	exampleRunesMax = 600
	// dropsReportedFor is how long a dropped job is reported.
	dropsReportedFor = time.Hour
)

// finding counts the cases of one health condition, and describes the first few.
type finding struct {
	Count    uint32   `json:"Count"`
	Examples []string `json:"Examples"`
}

func (f *finding) add(example string) { f.merge(finding{1, []string{example}}) }

// merge adds other to f. It truncates and sanitizes the examples, because they may come from
// another broker.
func (f *finding) merge(other finding) {
	f.Count += other.Count
	for _, text := range other.Examples[:min(len(other.Examples), examplesMax-len(f.Examples))] {
		f.Examples = append(f.Examples, strings.Map(func(r rune) rune {
			if !unicode.IsPrint(r) {
				return ' '
			}
			return r
		}, fmt.Sprintf("%.*s", exampleRunesMax, text)))
	}
}

func (f *finding) text() string {
	text := strings.Join(f.Examples, ", and ")
	if more := int64(f.Count) - int64(len(f.Examples)); more > 0 {
		text += fmt.Sprintf(", and %d more", more)
	}
	return text
}

// groupText quotes and truncates a group ID, which may be long and contain any bytes.
func groupText(id string) string { return fmt.Sprintf("group %.100q", id) }

// drop is a partition in which a group has dropped a job.
type drop struct {
	group string
	*Partition
}

func recentDrops(group string, partitions []measurement, now clock.UnixMs) (drops []drop) {
	for i := range partitions {
		p := &partitions[i].Partition
		if p.Totals.Dropped > 0 && int64(now-p.Totals.LastDrop.At) < dropsReportedFor.Milliseconds() {
			drops = append(drops, drop{group, p})
		}
	}
	return drops
}

// dropFinding returns a finding with the most recent drops as examples.
func dropFinding(drops []drop) (f finding) {
	slices.SortStableFunc(drops,
		func(a, b drop) int { return cmp.Compare(b.Totals.LastDrop.At, a.Totals.LastDrop.At) })
	for _, d := range drops {
		last := d.Totals.LastDrop
		f.add(fmt.Sprintf("%s dropped offset %d of %s-%d (reason: %s; at %s; %d so far in the partition)",
			groupText(d.group), last.Offset, d.Topic, d.Index, last.Reason,
			time.UnixMilli(int64(last.At)).UTC().Format(time.RFC3339), d.Totals.Dropped))
	}
	return f
}

func (n *Node) stuckDeadLettersText(image *metadata.Image, group string, count int64) string {
	name, _ := image.DeadLetterTopic(group, n.o.Limits.DeadLetterPrefix)
	text := fmt.Sprintf("%s has %d waiting for topic %q", groupText(group), count, name)
	if image.Topic(name) == nil {
		text += ", which does not exist"
	}
	return text
}

func limitFinding(led map[string]dispatch.GroupMetrics) (f finding) {
	for _, id := range slices.Sorted(maps.Keys(led)) {
		if full := led[id].Full; full > 0 {
			f.add(fmt.Sprintf("%s gets no new jobs from %d of its partitions", groupText(id), full))
		}
	}
	return f
}
