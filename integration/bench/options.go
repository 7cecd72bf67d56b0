package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
)

// options holds the command-line flags, which register describes.
type options struct {
	only                  []*regexp.Regexp
	with                  *regexp.Regexp
	bin, against          string
	withKafka             bool
	withRedis, withSynced bool
	withDBOS              bool
	withTemporal          bool
	withNoise             bool
	driverFlags           string
	runs                  int
	seconds               float64
	sustained             time.Duration   // the length of a sustained run
	given                 map[string]bool // the flags on the command line
	list, quick, markdown bool
	dir, tmpfs            string
	smallCache            bool
	plot, chart, profile  string
	backedUpMB            intList
	restoredMB            intList
	relayedMB             intList
	tieredMB              int
	ids                   idShape

	schedules struct {
		pending        intList
		length, spread time.Duration
		burst, batches int
	}
	reminders reminderOptions
	storage   storageOptions
	cluster   struct{ partitions, beside, idle, pending, missedMiB int }
	operate   struct{ movedMB, regrouped, drained int }
	workflows struct{ sleeping, calls int }
	console   struct {
		pending, partitions int
		keep                string
	}
}

func (o *options) register(f *flag.FlagSet) {
	f.Func("only", "run the rows whose names match this `regexp`; if repeated, all must match",
		func(text string) error {
			pattern, err := regexp.Compile("(?i)" + text)
			o.only = append(o.only, pattern)
			return err
		})
	f.BoolVar(&o.list, "list", false, "print the names of the selected rows and exit")
	f.StringVar(&o.bin, "bin", "", "the chronos binary to measure (default: build ./cmd/chronos)")
	f.StringVar(&o.against, "against", "",
		"compare with this chronos binary, and no other server but those of -redis")
	f.BoolVar(&o.withNoise, "noise", true,
		"with -against, run the other binary twice in each round; verdicts need that, but goals do not")
	f.BoolVar(&o.withKafka, "kafka", false, "include Apache Kafka; needs Java and Maven")
	f.BoolVar(&o.withSynced, "synced", false, "also run Kafka with a sync for each write")
	f.BoolVar(&o.withRedis, "redis", false, "include BullMQ and asynq; needs redis-server and npm")
	f.BoolVar(&o.withDBOS, "dbos", false, "include DBOS; needs PostgreSQL and npm")
	f.BoolVar(&o.withTemporal, "temporal", false, "include Temporal; needs temporal and npm")
	f.Func("with", "compare chronos only with the servers whose names match this `regexp`",
		func(text string) (err error) {
			o.with, err = regexp.Compile("(?i)" + text)
			return err
		})
	f.StringVar(&o.driverFlags, "redis-tuning", "",
		"flags that override the tuning of the job drivers, such as '--workers 4 --concurrency 64'")
	f.IntVar(&o.runs, "runs", 0, "runs per row and server (default 3, or 6 with -against and -noise)")
	f.Float64Var(&o.seconds, "seconds", 5,
		"length of one run in seconds, without the warm-up; unless given, a sustained run takes 90")
	f.BoolVar(&o.quick, "quick", false, "one run of at most 1 s at small sizes; results are rough")
	f.BoolVar(&o.markdown, "markdown", false, "print the tables as Markdown")
	f.StringVar(&o.dir, "dir", "", "a directory on the disk to measure (default: $TMPDIR)")
	f.StringVar(&o.tmpfs, "tmpfs", "/dev/shm", "a directory in memory, for the tmpfs rows")
	f.StringVar(&o.plot, "plot", "", "draw the comparison with Kafka into this SVG file")
	f.StringVar(&o.chart, "chart", "", "draw lateness against load into this SVG file")
	f.BoolVar(&o.smallCache, "small-cache", false,
		"limit the tail cache to 16 MiB, as the goals for the server's memory assume")
	f.StringVar(&o.profile, "profile", "",
		"profile one run of each row with perf, into this `file`, then file.2 and so on")

	f.IntVar(&o.ids.bytes, "id-bytes", load.IDBytes,
		"length of the schedule IDs in the rows that only accept records, such as bulk and pending")
	f.IntVar(&o.ids.prefix, "id-prefix", 0, "length of the prefix that those IDs share")
	o.registerSizes(f)
}

func (o *options) registerSizes(f *flag.FlagSet) {
	o.reminders.register(f)
	o.storage.register(f)
	s, c := &o.schedules, &o.cluster
	s.pending = intList{1_000_000, 10_000_000}
	f.Var(&s.pending, "pending", "comma-separated record counts of the node/pending rows")
	f.DurationVar(&s.length, "due-for", 3*time.Second, "length of a run of the lateness rows")
	f.IntVar(&s.burst, "burst", 1_000_000, "records due in one millisecond in the node/burst row")
	f.DurationVar(&s.spread, "spread", 6*time.Second, "range of due times in the spread rows")
	f.IntVar(&s.batches, "batches", 300, "batches of 1,000 records in the spread rows")
	f.IntVar(&c.partitions, "partitions", 1000, "partitions in the cluster's busy and failover rows")
	f.IntVar(&c.beside, "beside-partitions", 3000, "idle partitions beside the cluster's traffic")
	f.IntVar(&c.idle, "idle-partitions", 10_000, "partitions in the cluster/idle row")
	f.IntVar(&c.pending, "cluster-pending", 200_000, "records pending when a leader is killed")
	f.IntVar(&c.missedMiB, "missed-mib", 1024, "MiB that a follower has to catch up on")
	f.IntVar(&o.operate.movedMB, "moved-mb", 2000, "MB to move; other operate rows use a part of it")
	f.IntVar(&o.operate.regrouped, "regroup-partitions", 500, "partitions in the regroup row")
	f.IntVar(&o.operate.drained, "drain-partitions", 10_000, "partitions in the drain row")
	o.backedUpMB = intList{2000, 20_000}
	f.Var(&o.backedUpMB, "backup-mb", "comma-separated sizes in MB of the backup/copy rows")
	o.restoredMB = intList{1000, 10_000}
	f.Var(&o.restoredMB, "topic-mb", "comma-separated sizes in MB of the backup/topic rows")
	o.relayedMB = intList{1000, 10_000}
	f.Var(&o.relayedMB, "relay-mb", "comma-separated sizes in MB of the relay rows")
	f.IntVar(&o.tieredMB, "tier-mb", 2000, "MB in the tier rows; tier/memory grows to ten times that")
	f.IntVar(&o.workflows.sleeping, "sleeping-runs", 1_000_000, "sleeping runs in the workflow rows")
	f.IntVar(&o.workflows.calls, "run-calls", 500, "steps or children of the smaller growing run")
	f.IntVar(&o.console.pending, "console-pending", 10_000_000, "pending records in the console row")
	f.IntVar(&o.console.partitions, "console-partitions", 5000, "partitions in the console row")
	f.StringVar(&o.console.keep, "console-keep", "",
		"move the console row's data directory to this new `path` on the same disk")
}

// parse sets the options from command-line arguments and validates them.
func (o *options) parse(args []string) error {
	f := flag.NewFlagSet("bench", flag.ExitOnError)
	o.register(f)
	_ = f.Parse(args) // Parse exits on an error.
	o.given = map[string]bool{}
	f.Visit(func(given *flag.Flag) { o.given[given.Name] = true })
	if o.against != "" && o.withNoise {
		o.runs = cmp.Or(o.runs, 2*comparedRuns) // one full cycle of runOrder
	}
	o.runs = cmp.Or(o.runs, 3)
	if o.quick || o.profile != "" {
		o.runs = 1
	}
	s, c, op := &o.schedules, &o.cluster, &o.operate
	if o.quick {
		o.seconds = min(o.seconds, 1)
		o.reminders.shrink()
		o.storage.shrink()
		s.pending = intList{min(s.pending[0], 100_000)}
		s.burst, s.batches = min(s.burst, 100_000), min(s.batches, 50)
		s.length, s.spread = min(s.length, time.Second), min(s.spread, 2*time.Second)
		c.partitions, c.beside, c.idle = min(c.partitions, 60), min(c.beside, 100), min(c.idle, 100)
		c.pending, c.missedMiB = min(c.pending, 10_000), min(c.missedMiB, 16)
		op.movedMB, op.regrouped = min(op.movedMB, 64), min(op.regrouped, 50)
		op.drained, o.backedUpMB = min(op.drained, 100), intList{min(o.backedUpMB[0], 64)}
		o.restoredMB = intList{min(o.restoredMB[0], 64)}
		o.relayedMB = intList{min(o.relayedMB[0], 200)}
		o.tieredMB = min(o.tieredMB, tieredMBMin)
		o.workflows.sleeping = min(o.workflows.sleeping, 5000)
		o.workflows.calls = min(o.workflows.calls, 20)
		o.console.pending = min(o.console.pending, 100_000)
		o.console.partitions = min(o.console.partitions, 100)
	}
	o.sustained = sustainedLength
	if o.quick || o.given["seconds"] {
		o.sustained = time.Duration(o.seconds * float64(time.Second))
	}
	switch {
	case f.NArg() != 0:
		return fmt.Errorf("unexpected argument %q", f.Arg(0))
	case min(o.runs, s.burst, s.batches, c.beside, c.idle, c.pending, c.missedMiB) < 1,
		!o.reminders.isValid(), !o.storage.isValid(), min(o.workflows.sleeping, o.workflows.calls) < 1,
		min(op.movedMB, op.regrouped, op.drained) < 1, o.seconds <= 0, min(s.length, s.spread) <= 0:
		return errors.New("counts, sizes and durations must be greater than 0")
	case !o.ids.isValid():
		return fmt.Errorf("-id-bytes must be at most %d, and at least %d more than -id-prefix",
			idBytesMax, idDistinctBytes)
	case c.partitions < clusterPartitions:
		return fmt.Errorf("-partitions must be at least %d, so that every broker is a leader",
			clusterPartitions)
	case min(o.console.pending, o.console.partitions) < consoleTopics:
		return fmt.Errorf("-console-pending and -console-partitions must be at least %d", consoleTopics)
	case o.tieredMB < tieredMBMin:
		return fmt.Errorf("-tier-mb must be at least %d, so that most records are remote", tieredMBMin)
	case o.against != "" && (o.profile != "" || o.plot != ""):
		return errors.New("-against cannot be combined with -profile or -plot")
	}
	return nil
}

// intList is a flag.Value for comma-separated positive integers.
type intList []int

// String implements flag.Value.
func (l *intList) String() string {
	cells := make([]string, len(*l))
	for i, n := range *l {
		cells[i] = strconv.Itoa(n)
	}
	return strings.Join(cells, ",")
}

// Set implements flag.Value. It replaces the list.
func (l *intList) Set(text string) error {
	*l = nil
	for cell := range strings.SplitSeq(text, ",") {
		n, err := strconv.Atoi(cell)
		if err != nil || n < 1 {
			return fmt.Errorf("%q is not a positive integer", cell)
		}
		*l = append(*l, n)
	}
	return nil
}
