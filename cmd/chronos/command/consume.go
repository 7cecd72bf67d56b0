package command

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/progressbar"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/stream"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

const consumeHelp = `Read records from topics and print them, oldest first.

The command starts at --from and follows new records until --until, -n or Ctrl-C stops it. --from
and --until accept start, end, an offset, -N for the last N records of each partition, or a time
(RFC 3339 or Unix milliseconds). Existing records are merged across partitions by timestamp.
An offset beyond the end or a time in the future is rejected.

With -o json, each record is one line of JSON, which chronos produce --input json can read.
The format (-f) is as in kcat: ` + stream.FormatHelp + `

The command uses the Kafka protocol (--bootstrap), so it works with any Kafka broker.`

// consumeCommand holds the flags of chronos consume.
type consumeCommand struct {
	Kafka
	topics      []string
	format      string
	from, until string
	partitions  []int32
	limit       int64
	committed   bool
}

// NewConsume returns the chronos consume command.
func NewConsume(c clock.Clock) *cobra.Command {
	o := &consumeCommand{Kafka: NewKafka(c)}
	cmd := o.NewCommand(&cobra.Command{
		Use:   "consume TOPIC...",
		Short: "Read and print records, starting at any offset or time",
		Long:  consumeHelp,
		Example: "  chronos consume orders --until end\n" +
			"  chronos consume orders --from -10 -f '%T %k %s\\n'\n" +
			"  chronos consume orders --from 2026-01-01T00:00:00Z -o json | jq .value",
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("topic") && len(o.topics) == 0 || slices.Contains(o.topics, "") {
				return usage.Errorf("--topic is empty; give the name of a topic")
			}
			if len(args)+len(o.topics) == 0 {
				return usage.Errorf("%s requires at least one TOPIC", cmd.CommandPath())
			}
			if cmd.Flags().Changed("format") && o.Output == "json" {
				return usage.Errorf("--format would have no effect with -o json; leave one of them out")
			}
			if cmd.Flags().Changed("until") && o.until == "" {
				return usage.Errorf("--until is empty; say where to stop, such as end, or leave it out")
			}
			return checkRecordCount(o.limit)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			topics := slices.Compact(slices.Sorted(slices.Values(slices.Concat(o.topics, args))))
			return o.WithConnectHint(o.run(cmd.Context(), cmd, topics))
		},
	})
	flags := cmd.Flags()
	o.AddBootstrapFlags(cmd, &o.Bootstrap)
	flags.StringVar(&o.from, "from", "start", "where to start: start, end, an offset, -N or a time")
	flags.StringVar(&o.until, "until", "",
		"where to stop, in the same forms as --from (default: never stop)")
	flags.StringSliceVarP(&o.topics, "topic", "t", nil,
		"a topic, as an alternative to the argument; may be repeated")
	addRecordCount(flags, &o.limit)
	flags.StringVarP(&o.format, "format", "f", `%s\n`, "format string for each record")
	flags.Int32SliceVarP(&o.partitions, "partition", "p", nil,
		"read only these partitions; an empty list means all (default [])")
	flags.BoolVar(&o.committed, "committed", true,
		"skip aborted records and stop before open transactions; --committed=false prints both")
	return cmd
}

// addRecordCount adds -n and --count.
func addRecordCount(flags *pflag.FlagSet, limit *int64) {
	flags.Int64VarP(limit, "count", "n", 0, "stop after this many records (default: no limit)")
}

func checkRecordCount(limit int64) error {
	if limit < 0 {
		return usage.Errorf("--count is %d; give a positive number, or leave it out for no limit", limit)
	}
	return nil
}

func (o *consumeCommand) run(ctx context.Context, cmd *cobra.Command, topics []string) error {
	print, err := o.formatter()
	if err != nil {
		return err
	}
	span, err := o.span(ctx, topics)
	if err != nil {
		return err
	}
	client, err := o.Bootstrap.NewStreamClient("chronos-consume",
		kgo.ConsumePartitions(span.offsets()), kgo.FetchIsolationLevel(isolationOf(o.committed)),
		kgo.KeepControlRecords(), kgo.FetchMaxWait(fetchWaitMax),
		kgo.RequestRetries(remote.RequestRetries))
	if err != nil {
		return err
	}
	defer client.Close()
	out := bufio.NewWriterSize(cmd.OutOrStdout(), outputBytes)
	reader := recordReader{
		client: client, span: span, limit: o.limit, out: out, print: print, committed: o.committed,
		clock: o.Clock,
	}
	if span.until == nil && len(o.partitions) == 0 {
		reader.growing = topics
	}
	if span.until != nil {
		reader.distance = stream.NewDistance(span.from, span.until, o.limit)
		reader.bar = o.Progress(cmd, progressbar.Meanwhile, progressbar.Options{
			Label: "reading", Total: reader.distance.Left(),
		})
	}
	err = reader.run(ctx)
	reader.bar.Clear()
	err = cmp.Or(err, out.Flush())
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		return nil // Ctrl-C is the normal way to stop consuming.
	}
	return err
}

// outputBytes is the size of the output buffer.
const outputBytes = 64 << 10

// partitionFilter lists the partitions to read. An empty filter selects all partitions.
type partitionFilter []int32

func (c partitionFilter) has(partition int32) bool {
	return len(c) == 0 || slices.Contains(c, partition)
}

// formatter returns the function that appends a record to a line in the requested format.
func (o *consumeCommand) formatter() (func(line []byte, r *kgo.Record) []byte, error) {
	if o.Output == "json" {
		return stream.AppendJSON, nil
	}
	f, err := stream.ParseFormat(o.format)
	if err != nil {
		return nil, usage.Errorf("%s", err)
	}
	return f.Append, nil
}

// recordReader fetches the records of a span and prints them.
type recordReader struct {
	client *kgo.Client
	clock  clock.Clock
	span   *span
	limit  int64 // maximum number of records to print, or 0 for no limit
	// committed selects read_committed isolation, which waits for open transactions.
	committed bool
	out       *bufio.Writer
	print     func(line []byte, r *kgo.Record) []byte
	line      []byte
	done      int64

	growing         []string  // topics whose new partitions are also read
	lastGrowthCheck time.Time // time of the last check for new partitions

	bar      *progressbar.Bar // nil without --until or without a terminal
	distance *stream.Distance // nil without --until
}

// fetchWaitMax is how long the server may hold a fetch that has no data. It is short because a
// resumed partition is not fetched until the current fetch returns.
const fetchWaitMax = 250 * time.Millisecond

func (c *recordReader) run(ctx context.Context) error {
	merge := stream.NewMerge(c.span.from, c.span.initialEnds)
	probes := prober{
		client: c.client, span: c.span, merge: merge, committed: c.committed, clock: c.clock,
		quiet: quietBackoff.Min, heardAt: c.clock.Now(),
	}
	for !c.span.isOver(merge) {
		wait, cancel := context.WithTimeout(ctx, quietBackoff.Min/4)
		fetches := c.client.PollFetches(wait)
		cancel()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err := fetchError(fetches); err != nil {
			return err
		}
		fetches.EachRecord(merge.Add)
		if err := probes.afterPoll(ctx); err != nil {
			return err
		}
		ended, err := c.printReady(merge)
		if ended || err != nil {
			return err
		}
		c.applyBackpressure(merge)
		if fetches.Empty() || c.client.BufferedFetchRecords() == 0 {
			if err := c.out.Flush(); err != nil {
				return fmt.Errorf("print records: %w", err)
			}
		}
		c.addNewPartitions(ctx, merge)
	}
	return nil
}

// fetchError returns the first error in fetches other than a poll timeout.
func fetchError(fetches kgo.Fetches) error {
	for _, e := range fetches.Errors() {
		if !errors.Is(e.Err, context.DeadlineExceeded) {
			return fmt.Errorf("read %s-%d: %w", e.Topic, e.Partition, e.Err)
		}
	}
	return nil
}

// printReady prints the records that merge can release. The result ended is true if the record
// limit was reached or printing failed.
func (c *recordReader) printReady(merge *stream.Merge) (ended bool, err error) {
	for r := merge.Next(); r != nil; r = merge.Next() {
		if !c.span.has(r) {
			continue
		}
		c.line = c.print(c.line[:0], r)
		if _, err := c.out.Write(c.line); err != nil {
			return true, fmt.Errorf("print records: %w", err)
		}
		if c.bar != nil {
			c.bar.Add(c.distance.Advance(r))
		}
		c.done++
		if c.done == c.limit {
			return true, nil
		}
	}
	return false, nil
}

// applyBackpressure pauses fetching for the partitions whose merge queue is full, and resumes it
// for the others.
func (c *recordReader) applyBackpressure(merge *stream.Merge) {
	full, ready := map[string][]int32{}, map[string][]int32{}
	for tp := range c.span.from {
		if merge.Full(tp) {
			full[tp.Topic] = append(full[tp.Topic], tp.Partition)
		} else {
			ready[tp.Topic] = append(ready[tp.Topic], tp.Partition)
		}
	}
	c.client.PauseFetchPartitions(full)
	c.client.ResumeFetchPartitions(ready)
}

// span is the range of offsets to read in each partition.
type span struct {
	topicIDs map[string][16]byte
	from     map[stream.TopicPartition]int64
	// End offsets when the command started, or until if that is set.
	initialEnds map[stream.TopicPartition]int64
	until       map[stream.TopicPartition]int64 // nil without --until
}

func (s *span) offsets() map[string]map[int32]kgo.Offset {
	all := map[string]map[int32]kgo.Offset{}
	for tp, offset := range s.from {
		if all[tp.Topic] == nil {
			all[tp.Topic] = map[int32]kgo.Offset{}
		}
		all[tp.Topic][tp.Partition] = kgo.NewOffset().At(offset)
	}
	return all
}

func (s *span) has(r *kgo.Record) bool {
	return s.until == nil ||
		r.Offset < s.until[stream.TopicPartition{Topic: r.Topic, Partition: r.Partition}]
}

// isOver reports whether the span has an end and all records up to that end were read.
func (s *span) isOver(merge *stream.Merge) bool { return s.until != nil && merge.IsDone() }

// A partition without a leader is looked up electionTries times, electionPause apart. That outlasts
// an election, and still reports an offline partition soon.
const electionTries, electionPause = 20, 200 * time.Millisecond

// span resolves --from and --until to offsets for each selected partition.
func (o *consumeCommand) span(ctx context.Context, topics []string) (*span, error) {
	for try := 1; ; try++ {
		s, err := o.trySpan(ctx, topics)
		isElection := errors.Is(err, kerr.LeaderNotAvailable) ||
			errors.Is(err, kerr.NotLeaderForPartition)
		if !isElection || try == electionTries {
			return s, err
		}
		if !task.Sleep(clock.Real(), electionPause, ctx.Done()) {
			return nil, err
		}
	}
}

func (o *consumeCommand) trySpan(ctx context.Context, topics []string) (*span, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	client, err := o.Bootstrap.NewClient("chronos-consume")
	if err != nil {
		return nil, err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	found, err := admin.ListTopicsWithInternal(ctx, topics...)
	if err != nil {
		return nil, err
	}
	s := &span{topicIDs: map[string][16]byte{}}
	for _, one := range found.Sorted() {
		s.topicIDs[one.Topic] = one.ID
		if one.Err != nil {
			return nil, TopicError(one.Topic, one.Err, "")
		}
		for _, p := range one.Partitions.Sorted() {
			if p.Err != nil && partitionFilter(o.partitions).has(p.Partition) {
				return nil, fmt.Errorf("%s-%d: %w; use -p to read the other partitions",
					one.Topic, p.Partition, p.Err)
			}
		}
	}
	bounds := &offsetBounds{admin: admin, topics: found, partitions: o.partitions, now: o.Clock.Now()}
	if err := bounds.load(ctx); err != nil {
		return nil, err
	}
	s.initialEnds = maps.Clone(bounds.ends)
	s.from, err = bounds.resolve(ctx, "--from", o.from)
	if err != nil || o.until == "" {
		return s, err
	}
	s.until, err = bounds.resolve(ctx, "--until", o.until)
	if err != nil {
		return nil, err
	}
	s.initialEnds = s.until // The merge must not wait for records beyond --until.
	return s, nil
}

// offsetsMax is the smallest number that is treated as a time in Unix milliseconds (2001 or later)
// instead of an offset. No partition has that many records.
const offsetsMax = 1_000_000_000_000

// offsetBounds holds the start and end offsets of the selected partitions.
type offsetBounds struct {
	admin        *kadm.Client
	topics       kadm.TopicDetails
	partitions   partitionFilter
	now          time.Time
	starts, ends map[stream.TopicPartition]int64
}

// selected extracts the offsets of the selected partitions from a ListOffsets response.
func (b *offsetBounds) selected(
	listed kadm.ListedOffsets, err error,
) (map[stream.TopicPartition]int64, error) {
	err = ignoreLeaderless(err)
	all := map[stream.TopicPartition]int64{}
	b.topics.EachPartition(func(p kadm.PartitionDetail) {
		if !b.partitions.has(p.Partition) {
			return
		}
		l, isListed := listed.Lookup(p.Topic, p.Partition)
		if !isListed { // It has just lost its leader, and must not pass for empty.
			l = kadm.ListedOffset{Topic: p.Topic, Partition: p.Partition, Err: kerr.LeaderNotAvailable}
		}
		all[stream.TopicPartition{Topic: l.Topic, Partition: l.Partition}] = l.Offset
		if err == nil && l.Err != nil {
			err = fmt.Errorf("%s-%d: %w", l.Topic, l.Partition, l.Err)
		}
	})
	return all, err
}

func (b *offsetBounds) load(ctx context.Context) (err error) {
	b.starts, err = b.selected(b.admin.ListStartOffsets(ctx, b.topics.Names()...))
	if err != nil {
		return err
	}
	b.ends, err = b.selected(b.admin.ListEndOffsets(ctx, b.topics.Names()...))
	if err != nil {
		return err
	}
	missing := slices.Clone(b.partitions)
	for tp := range b.ends {
		missing = slices.DeleteFunc(missing, func(p int32) bool { return p == tp.Partition })
	}
	if len(missing) > 0 || len(b.ends) == 0 {
		return service.Errorf(
			"there is no partition %v; run chronos topic describe to list the partitions",
			missing)
	}
	return nil
}

// secondsMin is the smallest number that looks like a time in Unix seconds (2001 or later).
const secondsMin = offsetsMax / 1000

// checkOffset rejects an offset that no partition has reached. Such an offset would otherwise be
// silently clamped to the end.
func (b *offsetBounds) checkOffset(flag string, offset int64) error {
	last := slices.Max(slices.Collect(maps.Values(b.ends)))
	switch {
	case offset <= last:
		return nil
	case offset >= secondsMin:
		return service.Errorf("%s %d is beyond the end, offset %d; a time is in milliseconds: %[2]d000",
			flag, offset, last)
	default:
		return service.Errorf("%s %d is beyond the end, offset %d; use %[1]s end for the end offset",
			flag, offset, last)
	}
}

// resolve converts the value of --from or --until to an offset in each partition, clamped to the
// partition's start and end offsets.
func (b *offsetBounds) resolve(
	ctx context.Context, flag, text string,
) (map[stream.TopicPartition]int64, error) {
	number, notNumber := strconv.ParseInt(text, 10, 64)
	switch {
	case text == "start":
		return maps.Clone(b.starts), nil
	case text == "end":
		return maps.Clone(b.ends), nil
	case notNumber == nil && number < offsetsMax:
		if err := b.checkOffset(flag, number); err != nil {
			return nil, err
		}
		all := map[stream.TopicPartition]int64{}
		for tp, end := range b.ends {
			offset := number
			if number < 0 {
				offset += end
			}
			all[tp] = min(max(offset, b.starts[tp]), end)
		}
		return all, nil
	}
	ms, err := httpapi.ParseTimestamp(text)
	if err != nil {
		return nil, usage.Errorf("%s must be start, end, an offset, -N or a time: %s",
			flag, usage.OneLine(err))
	}
	all, err := b.selected(b.admin.ListOffsetsAfterMilli(ctx, int64(ms), b.topics.Names()...))
	if err != nil || !ms.Time().After(b.now) {
		return all, err
	}
	for tp, offset := range all {
		if offset < b.ends[tp] {
			return all, nil // Producers may set record timestamps in the future.
		}
	}
	return nil, service.Errorf(
		"%s %s is in the future, which is not supported; use %[1]s end for the current time",
		flag, text)
}
