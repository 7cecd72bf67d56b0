package command

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/progressbar"
	"github.com/chronosdb/chronosdb/cmd/chronos/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/stream"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const consumeHelp = `Read records of topics and print them, the oldest first.

It begins with --from and goes on with what comes, until --until, -n or Ctrl-C ends it. Both take
start, end, an offset, -N for the last N of each partition, or a time (RFC 3339 or Unix
milliseconds). What is there already comes in the order of its times, also from several partitions.
An offset or a time that is still to come is refused.

A format (-f) is as in kcat: ` + stream.FormatHelp + `

It asks through Kafka (--bootstrap), so it works with any Kafka broker.`

// consumeCommand is what the flags of consume say.
type consumeCommand struct {
	kafkaCommand
	format      string
	from, until string
	partitions  []int32
	most        int64
	committed   bool
}

// NewConsume builds the command that prints records.
func NewConsume(c clock.Clock) *cobra.Command {
	o := &consumeCommand{kafkaCommand: newKafkaCommand(c)}
	cmd := o.NewCommand(&cobra.Command{
		Use:   "consume TOPIC...",
		Short: "Read records and print them, from any offset or time on",
		Long:  consumeHelp,
		Example: "  chronos consume orders --until end\n" +
			"  chronos consume orders --from -10 -f '%T %k %s\\n'\n" +
			"  chronos consume orders --from 2026-01-01T00:00:00Z -o json | jq .value",
		Args: someTopics,
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.unreached(o.run(cmd.Context(), cmd, args))
		},
	})
	flags := cmd.Flags()
	flags.Var(flagvalue.Address(&o.bootstrap), "bootstrap", "the server's --kafka-addr")
	flags.StringVar(&o.from, "from", "start", "where to begin")
	flags.StringVar(&o.until, "until", "", "where to end (default: go on for ever)")
	flags.Int64VarP(&o.most, "number", "n", 0, "end after so many records (default: no limit)")
	flags.StringVarP(&o.format, "format", "f", `%s\n`, "how to print a record")
	flags.Int32SliceVarP(&o.partitions, "partition", "p", nil, "only these partitions (default: all)")
	flags.BoolVar(&o.committed, "committed", false,
		"leave out records of transactions that were aborted,"+
			" and wait for the end of those that are open")
	return cmd
}

func (o *consumeCommand) run(ctx context.Context, cmd *cobra.Command, topics []string) error {
	print, err := o.printing()
	if err != nil {
		return err
	}
	span, err := o.span(ctx, topics)
	if err != nil {
		return err
	}
	isolation := kgo.ReadUncommitted()
	if o.committed {
		isolation = kgo.ReadCommitted()
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(o.bootstrap), kgo.ClientID("chronos-consume"),
		kgo.ConsumePartitions(span.offsets()), kgo.FetchIsolationLevel(isolation),
		kgo.KeepControlRecords(), kgo.FetchMaxWait(fetchWaitMax),
		kgo.RequestRetries(remote.RequestRetries))
	if err != nil {
		return err
	}
	defer client.Close()
	out := bufio.NewWriterSize(cmd.OutOrStdout(), outputBytes)
	reader := recordReader{
		client: client, span: span, most: o.most, out: out, print: print, committed: o.committed,
	}
	if span.until == nil && len(o.partitions) == 0 {
		reader.growing = topics
	}
	if span.until != nil {
		reader.distance = stream.NewDistance(span.from, span.until, o.most)
		reader.bar = o.progress(cmd, progressbar.Meanwhile, progressbar.Options{
			What: "reading", Total: reader.distance.Left(),
		})
	}
	err = reader.run(ctx)
	reader.bar.Clear()
	if flushErr := out.Flush(); err == nil {
		err = flushErr
	}
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		return nil // Ctrl-C is how one ends it.
	}
	return err
}

// outputBytes is how much is printed at a time while more comes.
const outputBytes = 64 << 10

// chosen are partitions that are to be read; none: all.
type chosen []int32

func (c chosen) has(partition int32) bool { return len(c) == 0 || slices.Contains(c, partition) }

// printing returns what appends a record to the output.
func (o *consumeCommand) printing() (func(line []byte, r *kgo.Record) []byte, error) {
	if o.Output == "json" {
		return appendRecordJSON, nil
	}
	f, err := stream.ParseFormat(o.format)
	if err != nil {
		return nil, usage.Errorf("%s", err)
	}
	return f.Append, nil
}

// consumed is a record as JSON. What is no text stands in base64.
type consumed struct {
	Topic       string           `json:"topic"`
	Partition   int32            `json:"partition"`
	Offset      int64            `json:"offset"`
	TimestampMs int64            `json:"timestamp_ms"`
	Key         *string          `json:"key"`
	KeyBase64   *string          `json:"key_base64,omitempty"`
	Value       *string          `json:"value"`
	ValueBase64 *string          `json:"value_base64,omitempty"`
	Headers     []consumedHeader `json:"headers,omitempty"`
}

type consumedHeader struct {
	Name        string  `json:"name"`
	Value       *string `json:"value"`
	ValueBase64 *string `json:"value_base64,omitempty"`
}

// textOrBase64 returns the one or the other; neither for null.
func textOrBase64(p []byte) (text, coded *string) {
	if p == nil {
		return nil, nil
	}
	if utf8.Valid(p) {
		s := string(p)
		return &s, nil
	}
	s := base64.StdEncoding.EncodeToString(p)
	return nil, &s
}

func appendRecordJSON(line []byte, r *kgo.Record) []byte {
	c := consumed{
		Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, TimestampMs: r.Timestamp.UnixMilli(),
	}
	c.Key, c.KeyBase64 = textOrBase64(r.Key)
	c.Value, c.ValueBase64 = textOrBase64(r.Value)
	for _, h := range r.Headers {
		one := consumedHeader{Name: h.Key}
		one.Value, one.ValueBase64 = textOrBase64(h.Value)
		c.Headers = append(c.Headers, one)
	}
	text, err := json.Marshal(c)
	if err != nil {
		return fmt.Appendf(line, `{"error":%q}`+"\n", err) // It has only strings and numbers.
	}
	return append(append(line, text...), '\n')
}

// recordReader prints what a client reads.
type recordReader struct {
	client *kgo.Client
	span   *span
	most   int64 // 0: no limit
	// committed says that open transactions are waited for.
	committed bool
	out       *bufio.Writer
	print     func(line []byte, r *kgo.Record) []byte
	line      []byte
	done      int64

	growing []string  // topics whose new partitions are wanted
	looked  time.Time // for those, last

	bar      *progressbar.Bar // nil without an end or a terminal
	distance *stream.Distance // nil without an end
}

const (
	// quietMax is how long partitions may send nothing before the ends that they had. Then the server
	// is asked whether it is there, and whether a transaction is open that is waited for.
	quietMax = time.Second
	// emptyMax is how long after its answer the last offsets count as having no records, as after a
	// compaction. A client that had lost its server is back by then.
	emptyMax = 3 * time.Second
	// fetchWaitMax is how long the server keeps a request for which it has nothing: a partition that
	// goes on is asked for behind it.
	fetchWaitMax = 250 * time.Millisecond
)

func (c *recordReader) run(ctx context.Context) error {
	merge := stream.NewMerge(c.span.from, c.span.there)
	quiet, asked := clock.Real().Now(), time.Time{}
	for !c.span.isOver(merge) {
		wait, cancel := context.WithTimeout(ctx, quietMax/4)
		fetches := c.client.PollFetches(wait)
		cancel()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err := fetchError(fetches); err != nil {
			return err
		}
		now := clock.Real().Now()
		if !fetches.Empty() {
			quiet, asked = now, time.Time{}
		}
		fetches.EachRecord(merge.Add)
		switch waits := merge.Waits(); {
		case len(waits) == 0 || now.Sub(quiet) < quietMax:
		case asked.IsZero():
			complete, err := c.isComplete(ctx, waits)
			if err != nil {
				return err
			}
			if quiet = clock.Real().Now(); complete {
				asked, quiet = quiet, now
			}
		case now.Sub(asked) >= emptyMax:
			for _, place := range waits {
				merge.Reach(place)
			}
			quiet, asked = now, time.Time{} // Others may go on only now.
		}
		ended, err := c.pass(merge)
		if ended || err != nil {
			return err
		}
		c.hold(merge)
		if fetches.Empty() || c.client.BufferedFetchRecords() == 0 {
			if err := c.out.Flush(); err != nil {
				return fmt.Errorf("print records: %w", err)
			}
		}
		c.followGrowth(ctx, merge)
	}
	return nil
}

// isComplete says whether partitions show all that they had at the beginning: not while a
// transaction is open that is waited for. The error is that of a server that is gone.
func (c *recordReader) isComplete(ctx context.Context, places []stream.Place) (bool, error) {
	ask := kadm.NewClient(c.client).ListEndOffsets
	if c.committed {
		ask = kadm.NewClient(c.client).ListCommittedOffsets
	}
	topics := make([]string, 0, len(places))
	for _, place := range places {
		topics = append(topics, place.Topic)
	}
	slices.Sort(topics)
	ends, err := ask(ctx, slices.Compact(topics)...)
	if err = withoutLeaderless(err); err != nil {
		return false, fmt.Errorf("ask whether there is more: %w", err)
	}
	for _, place := range places {
		end, found := ends.Lookup(place.Topic, place.Partition)
		if !found {
			end.Err = kerr.LeaderNotAvailable
		}
		if end.Err != nil {
			return false, fmt.Errorf("read %s-%d: %w", place.Topic, place.Partition, end.Err)
		}
		if end.Offset < c.span.there[place] {
			return false, nil
		}
	}
	return true, nil
}

// fetchError returns what is wrong beyond that nothing has come.
func fetchError(fetches kgo.Fetches) error {
	for _, e := range fetches.Errors() {
		if !errors.Is(e.Err, context.DeadlineExceeded) {
			return fmt.Errorf("read %s-%d: %w", e.Topic, e.Partition, e.Err)
		}
	}
	return nil
}

// pass prints what comes next. ended says that enough was printed.
func (c *recordReader) pass(merge *stream.Merge) (ended bool, err error) {
	for r := merge.Next(); r != nil; r = merge.Next() {
		if !c.span.has(r) {
			continue
		}
		c.line = c.print(c.line[:0], r)
		if _, err := c.out.Write(c.line); err != nil {
			return true, fmt.Errorf("print records: %w", err)
		}
		if c.bar != nil {
			c.bar.Add(c.distance.Pass(r))
		}
		if c.done++; c.done == c.most {
			return true, nil
		}
	}
	return false, nil
}

// hold keeps the client from reading more of a partition than others can follow.
func (c *recordReader) hold(merge *stream.Merge) {
	full, ready := map[string][]int32{}, map[string][]int32{}
	for place := range c.span.from {
		if merge.Full(place) {
			full[place.Topic] = append(full[place.Topic], place.Partition)
		} else {
			ready[place.Topic] = append(ready[place.Topic], place.Partition)
		}
	}
	c.client.PauseFetchPartitions(full)
	c.client.ResumeFetchPartitions(ready)
}

// span is which offsets of which partitions are wanted.
type span struct {
	from  map[stream.Place]int64
	there map[stream.Place]int64 // where the partitions ended when it was asked
	until map[stream.Place]int64 // nil: no end
}

func (s *span) offsets() map[string]map[int32]kgo.Offset {
	all := map[string]map[int32]kgo.Offset{}
	for place, offset := range s.from {
		if all[place.Topic] == nil {
			all[place.Topic] = map[int32]kgo.Offset{}
		}
		all[place.Topic][place.Partition] = kgo.NewOffset().At(offset)
	}
	return all
}

func (s *span) has(r *kgo.Record) bool {
	return s.until == nil || r.Offset < s.until[stream.Place{Topic: r.Topic, Partition: r.Partition}]
}

// isOver says that nothing that is wanted is still to come.
func (s *span) isOver(merge *stream.Merge) bool { return s.until != nil && merge.IsDone() }

// span finds out where each partition is read from, and until where.
func (o *consumeCommand) span(ctx context.Context, topics []string) (*span, error) {
	ctx, cancel := context.WithTimeout(ctx, kafkaCommandMax)
	defer cancel()
	client, err := remote.NewKafkaClient(o.bootstrap, "chronos-consume")
	if err != nil {
		return nil, err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	found, err := admin.ListTopicsWithInternal(ctx, topics...)
	if err != nil {
		return nil, err
	}
	for _, one := range found.Sorted() {
		if one.Err != nil {
			return nil, topicRefusal(one.Topic, one.Err, "")
		}
		for _, p := range one.Partitions.Sorted() {
			if p.Err != nil && chosen(o.partitions).has(p.Partition) {
				return nil, fmt.Errorf("%s-%d: %w; -p reads the other partitions",
					one.Topic, p.Partition, p.Err)
			}
		}
	}
	bounds := &offsetBounds{admin: admin, topics: topics, partitions: o.partitions, now: o.clock.Now()}
	if err := bounds.ask(ctx); err != nil {
		return nil, err
	}
	s := &span{there: maps.Clone(bounds.ends)}
	if s.from, err = bounds.at(ctx, "--from", o.from); err != nil || o.until == "" {
		return s, err
	}
	if s.until, err = bounds.at(ctx, "--until", o.until); err != nil {
		return nil, err
	}
	s.there = s.until // Nothing behind is waited for.
	return s, nil
}

// offsetsMax is from where on a number is no offset but a time in Unix milliseconds, of 2001 or
// later: no partition has that many records.
const offsetsMax = 1_000_000_000_000

// offsetBounds are the first and last offsets of the partitions that are wanted.
type offsetBounds struct {
	admin        *kadm.Client
	topics       []string
	partitions   chosen
	now          time.Time
	starts, ends map[stream.Place]int64
}

// wanted returns the offsets of an answer that are of those partitions.
func (b *offsetBounds) wanted(
	listed kadm.ListedOffsets, err error,
) (map[stream.Place]int64, error) {
	err = withoutLeaderless(err)
	all := map[stream.Place]int64{}
	listed.Each(func(l kadm.ListedOffset) {
		if !b.partitions.has(l.Partition) {
			return
		}
		all[stream.Place{Topic: l.Topic, Partition: l.Partition}] = l.Offset
		if err == nil && l.Err != nil {
			err = fmt.Errorf("%s-%d: %w", l.Topic, l.Partition, l.Err)
		}
	})
	return all, err
}

func (b *offsetBounds) ask(ctx context.Context) (err error) {
	if b.starts, err = b.wanted(b.admin.ListStartOffsets(ctx, b.topics...)); err != nil {
		return err
	}
	if b.ends, err = b.wanted(b.admin.ListEndOffsets(ctx, b.topics...)); err != nil {
		return err
	}
	missing := slices.Clone(b.partitions)
	for place := range b.ends {
		missing = slices.DeleteFunc(missing, func(p int32) bool { return p == place.Partition })
	}
	if len(missing) > 0 || len(b.ends) == 0 {
		return foundErrorf("there is no partition %v; chronos topic describe shows those that are there",
			missing)
	}
	return nil
}

// secondsMin is from where on a number looks like Unix seconds, of 2001 or later.
const secondsMin = offsetsMax / 1000

// checkOffset refuses an offset that no partition has reached: it would be taken for the end.
func (b *offsetBounds) checkOffset(flag string, offset int64) error {
	last := slices.Max(slices.Collect(maps.Values(b.ends)))
	switch {
	case offset <= last:
		return nil
	case offset >= secondsMin:
		return foundErrorf("%s %d is beyond the end, offset %d; a time is in milliseconds: %[2]d000",
			flag, offset, last)
	default:
		return foundErrorf("%s %d is beyond the end, offset %d; write %[1]s end for that",
			flag, offset, last)
	}
}

// at turns what a flag says into an offset of each partition, between its first and its last one.
func (b *offsetBounds) at(
	ctx context.Context, flag, text string,
) (map[stream.Place]int64, error) {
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
		all := map[stream.Place]int64{}
		for place, end := range b.ends {
			offset := number
			if number < 0 {
				offset += end
			}
			all[place] = min(max(offset, b.starts[place]), end)
		}
		return all, nil
	}
	ms, err := httpapi.ParseMoment(text)
	if err != nil {
		return nil, usage.Errorf("%s wants start, end, an offset, -N or a time: %s",
			flag, usage.OneLine(err))
	}
	all, err := b.wanted(b.admin.ListOffsetsAfterMilli(ctx, int64(ms), b.topics...))
	if err != nil || !ms.Time().After(b.now) {
		return all, err
	}
	for place, offset := range all {
		if offset < b.ends[place] {
			return all, nil // Producers may stamp records with a time that is still to come.
		}
	}
	return nil, foundErrorf("%s %s is in the future, which is not waited for; write %[1]s end for now",
		flag, text)
}
