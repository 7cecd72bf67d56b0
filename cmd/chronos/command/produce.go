package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/progressbar"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/stream"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

const produceHelp = `Send records to a topic. Each line of standard input, or each FILE, becomes the
value of one record.

With --in, --at or --jitter, a ChronosDB server delivers the records later; chronos schedule put has
more scheduling options. If the command exits with code 0, all records are durable. Otherwise its
error lists the lines that are stored, and those whose outcome is unknown.

A FILE without --lines is sent byte for byte. Lines are read as --input says:
  text  A byte order mark at the start is removed, and UTF-16 text that has one is converted to
        UTF-8, with U+FFFD for an invalid character. A line ends with LF or CRLF. Empty lines
        after the last text are skipped, except with --null or if a pipe stays open after them.
        All other bytes are unchanged.
  raw   A line ends with LF, and nothing is removed or converted. Use it for binary data.
  json  Each line is a record as chronos consume -o json prints it. The key, the value and all
        headers are kept, including the headers that a server added. The topic, partition and
        offset are ignored, and so is the timestamp unless --keep-timestamp is given.
With --key-delimiter or --input json, blank lines are skipped.

The command uses the Kafka protocol (--bootstrap), so it works with any Kafka broker.`

// produceCommand holds the flags of chronos produce.
type produceCommand struct {
	Kafka
	topic, input, jitter          string
	limit                         int64
	keepTimestamp                 bool
	key, delimiter, in, at, codec string
	headers                       []string
	partition                     int32
	retries                       uint16
	lines, null                   bool
	flags                         *pflag.FlagSet
}

// NewProduce returns the chronos produce command.
func NewProduce(c clock.Clock) *cobra.Command {
	o := &produceCommand{Kafka: NewKafka(c), input: stream.InputText}
	cmd := o.NewCommand(&cobra.Command{
		Use:   "produce TOPIC [FILE...]",
		Short: "Send lines or files as records, for immediate or scheduled delivery",
		Long:  produceHelp,
		Example: "  echo hello | chronos produce orders -k customer-7\n" +
			"  echo 'customer-7:remember the milk' | chronos produce reminders -K : --in 10m\n" +
			"  chronos produce letters --at 2030-12-24T18:00:00+01:00 letter.json\n" +
			"  chronos consume orders --until end -o json | chronos produce copy --input json",
		Args: func(cmd *cobra.Command, args []string) error {
			if o.flags.Changed("topic") && o.topic == "" {
				return usage.Errorf("--topic is empty; give the name of a topic")
			}
			if len(args) > 0 || o.topic != "" {
				return checkRecordCount(o.limit)
			}
			return usage.Errorf("%s requires a TOPIC", cmd.CommandPath())
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.topic == "" {
				o.topic, args = args[0], args[1:]
			}
			ctx, giveUp := context.WithCancelCause(cmd.Context())
			defer giveUp(nil)
			sent := &outcomes{giveUp: giveUp}
			err := o.run(ctx, cmd, o.topic, args, sent)
			if cause := context.Cause(ctx); err != nil && errors.Is(cause, service.ErrMisadvertised) {
				return fmt.Errorf("%w; sent in total: %s", cause, sent.summary())
			}
			if err != nil && cmd.Context().Err() != nil {
				return service.Errorf("interrupted; sent in total: %s", sent.summary())
			}
			return o.WithConnectHint(err)
		},
	})
	o.flags = cmd.Flags()
	o.AddBootstrapFlags(cmd, &o.Bootstrap)
	o.flags.StringVarP(&o.key, "key", "k", "", "the key of all records (default: none)")
	o.flags.StringVarP(&o.delimiter, "key-delimiter", "K", "",
		`the separator between key and value in each line; \t is a tab, \xNN any byte`)
	o.flags.StringArrayVarP(&o.headers, "header", "H", nil, "a header name=value; may be repeated")
	o.flags.StringVar(&o.in, "in", "",
		"deliver the records after this delay: 90s, 1h30m or PT15M")
	o.flags.StringVar(&o.at, "at", "",
		"deliver the records at this time: RFC 3339 with a zone or Unix milliseconds")
	commonflag.DueAsAt(o.flags)
	o.flags.StringVar(&o.jitter, "jitter", "",
		"spread the records over this duration, which starts at --in, at --at or now")
	o.flags.Int32VarP(&o.partition, "partition", "p", remote.PartitionAny,
		"the partition (default: chosen by the key, or else by the schedule ID)")
	o.flags.Lookup("partition").DefValue = "0" // --help omits a zero default.
	o.flags.StringVarP(&o.codec, "compression", "z", "none", "none, gzip, snappy, lz4 or zstd")
	o.flags.StringVarP(&o.topic, "topic", "t", "", "the topic; with it, every argument is a FILE")
	addRecordCount(o.flags, &o.limit)
	o.flags.Var(flagvalue.OneOf(&o.input, stream.InputText, stream.InputRaw, stream.InputJSON),
		"input", "format of the input lines; json implies --lines")
	o.flags.BoolVar(&o.keepTimestamp, "keep-timestamp", false,
		"with --input json, use each record's timestamp_ms instead of the current time")
	o.flags.BoolVarP(&o.lines, "lines", "l", false, "send each line of a FILE as a record")
	o.flags.BoolVarP(&o.null, "null", "Z", false,
		"send empty values as null, which is a tombstone in a compacted topic")
	o.flags.Uint16Var(&o.retries, "retries", retriesDefault,
		"number of retries, one second apart, after a retriable error")
	return cmd
}

const (
	// retriesDefault is enough to survive a server restart. Retries are limited because the client
	// reports the error only when it gives up.
	retriesDefault = 30
	// retryPause is the time between retries. It is set as the minimum metadata age, because the
	// client refreshes its metadata before each retry.
	retryPause = time.Second
	// unknownTopicRetries lasts some seconds. Kafka reports a topic as unknown while it creates it.
	unknownTopicRetries = 12
)

// codecs are the values of --compression.
var codecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
	"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

// options validates the flags and returns the client options.
func (o *produceCommand) options(files []string) ([]kgo.Opt, error) {
	codec, ok := codecs[strings.ToLower(o.codec)]
	switch {
	case !ok:
		return nil, usage.Errorf("--compression %s: want none, gzip, snappy, lz4 or zstd", o.codec)
	case o.flags.Changed("key") && o.delimiter != "":
		return nil, usage.Errorf("--key and --key-delimiter cannot be used together")
	case o.delimiter != "" && o.input == stream.InputJSON:
		return nil, usage.Errorf("--key-delimiter and --input json cannot be used together")
	case o.keepTimestamp && o.input != stream.InputJSON:
		return nil, usage.Errorf("--keep-timestamp requires --input json")
	case o.delimiter != "" && len(files) > 0 && !o.lines:
		return nil, usage.Errorf(
			"--key-delimiter splits lines, but a FILE is sent as one record; add --lines, or use --key")
	case o.flags.Changed("key-delimiter") && o.delimiter == "":
		return nil, usage.Errorf("--key-delimiter is empty; give a separator, or leave the flag out")
	case o.in != "" && o.at != "":
		return nil, usage.Errorf("--in and --at cannot be used together")
	case o.flags.Changed("partition") && o.partition < 0:
		return nil, usage.Errorf("--partition is %d; partitions are numbered from 0", o.partition)
	}
	return []kgo.Opt{
		kgo.AllowAutoTopicCreation(), kgo.RecordPartitioner(remote.Partitioner{}),
		kgo.ProducerBatchCompression(codec), kgo.UnknownTopicRetries(unknownTopicRetries),
		kgo.RecordRetries(int(o.retries)), kgo.MetadataMinAge(retryPause),
	}, nil
}

// recordHeaders returns the headers that are added to every record, and those of them that stand
// for a scheduling flag.
func (o *produceCommand) recordHeaders() (all, options []batch.Header, err error) {
	if options, err = record.FlagHeaders(o.flags, "in", "at", "jitter"); err != nil {
		return nil, nil, err
	}
	all, err = record.ParseHeaders(o.headers)
	return append(all, options...), options, err
}

// checkTopic refuses the flags that the topic would not obey.
func (o *produceCommand) checkTopic(
	ctx context.Context, client *kgo.Client, topic string, options []batch.Header,
) error {
	if err := o.checkPartition(ctx, client, topic); err != nil || len(options) == 0 {
		return err
	}
	// A new topic gets the server's defaults, which may turn scheduling off.
	create := kmsg.MetadataRequest{
		AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}},
	}
	if _, err := create.RequestWith(ctx, client); err != nil {
		return err
	}
	rules := remote.DescribeScheduling(ctx, client, topic, 0).Rules
	return rules.CheckFlags(options)
}

// producedRecords is the JSON output of chronos produce.
type producedRecords struct {
	Topic   string `json:"topic"`
	Records int64  `json:"records"`
}

func (o *produceCommand) run(
	ctx context.Context, cmd *cobra.Command, topic string, files []string, sent *outcomes,
) error {
	opts, err := o.options(files)
	if err != nil {
		return err
	}
	headers, options, err := o.recordHeaders()
	if err != nil {
		return err
	}
	opts = append(opts, kgo.WithHooks(sent), kgo.WithLogger(sent))
	largeClient, err := o.Bootstrap.NewStreamClient("chronos-produce",
		append(opts, kgo.ProducerBatchMaxBytes(defaults.RequestBytesMax))...)
	if err != nil {
		return err
	}
	defer largeClient.Close()
	if err := remote.Ping(ctx, largeClient); err != nil {
		return err // Fail early, because the producer would wait a long time for an unreachable server.
	}
	if warning := remote.MisspelledQueue(ctx, largeClient, topic); warning != "" {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", warning)
	}
	if err := o.checkTopic(ctx, largeClient, topic, options); err != nil {
		return err
	}
	limit := batchBytesOf(ctx, largeClient, topic)
	client, err := o.Bootstrap.NewStreamClient("chronos-produce",
		append(opts, kgo.ProducerBatchMaxBytes(max(limit, batchBytesMin)))...)
	if err != nil {
		return err
	}
	defer client.Close()
	sending, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s := &sender{
		command: o, client: client, largeClient: largeClient, batchBytes: limit,
		topic: topic, running: ctx, cancel: cancel, notices: cmd.ErrOrStderr(), outcomes: sent,
	}
	for _, h := range headers {
		s.headers = append(s.headers, kgo.RecordHeader(h))
	}
	s.bar = o.Progress(cmd, progressbar.AtEnd, progressbar.Options{
		Label: "sending", Total: bytesOf(cmd.InOrStdin(), files), Bytes: true,
	})
	defer s.bar.Clear()
	if err := s.finish(ctx, s.sendAll(sending, cmd.InOrStdin(), files)); err != nil {
		return err
	}
	err = o.Printer(cmd).Result(producedRecords{topic, s.sent}, "sent: %s",
		output.CountOf(s.sent, "record"))
	if s.sent > 0 && len(headers) > 0 {
		s.printReceipt(ctx, headers)
	}
	return err
}

// checkPartition returns an error with the topic's partition count if --partition is out of range.
func (o *produceCommand) checkPartition(
	ctx context.Context, client *kgo.Client, topic string,
) error {
	if o.partition == remote.PartitionAny {
		return nil
	}
	found, err := kadm.NewClient(client).ListTopicsWithInternal(ctx, topic)
	if err != nil {
		return err
	}
	if one := found[topic]; one.Err == nil && int(o.partition) >= len(one.Partitions) {
		return service.Errorf("there is no partition %d of %s; the topic has %d, numbered from 0",
			o.partition, output.Visible(&topic, nil), len(one.Partitions))
	}
	return nil
}

// sender turns the input into records and produces them.
type sender struct {
	command *produceCommand
	client  *kgo.Client
	topic   string
	headers []kgo.RecordHeader
	running context.Context         // ends when the command is interrupted
	cancel  context.CancelCauseFunc // stops the input
	bar     *progressbar.Bar        // counts the input bytes of acknowledged records
	notices io.Writer
	sent    int64 // records passed to a client

	batchBytes  int32       // the batch size limit of client
	largeClient *kgo.Client // sends records larger than batchBytes, one at a time

	outcomes *outcomes
}

// origin identifies the input of a record: a line or a whole file.
type origin struct {
	file string
	line int
}

// String returns the file name, the line number or both.
func (p origin) String() string {
	switch {
	case p.line == 0:
		return p.file
	case p.file == "":
		return fmt.Sprintf("line %d", p.line)
	default:
		return fmt.Sprintf("%s, line %d", p.file, p.line)
	}
}

// sendAll sends the files, or stdin if there are none.
func (s *sender) sendAll(ctx context.Context, stdin io.Reader, files []string) error {
	if len(files) == 0 {
		return s.sendLines(ctx, stdin, "")
	}
	for _, name := range files {
		if err := s.sendFile(ctx, name); err != nil || s.isDone() {
			return err
		}
	}
	return nil
}

// isDone reports whether --count records were sent.
func (s *sender) isDone() bool { return s.command.limit > 0 && s.sent >= s.command.limit }

// finish waits for the outstanding records, and returns the command's error, given the error of
// sendAll. The error says which records are stored, because a second run would duplicate them.
func (s *sender) finish(ctx context.Context, inputErr error) error {
	err := s.client.Flush(ctx)
	s.bar.Clear()
	if err != nil {
		return err
	}
	if failed := s.outcomes.failures(); len(failed) > 0 {
		return fmt.Errorf("%w; sent in total: %s", s.explain(ctx, failed), s.outcomes.summary())
	}
	if inputErr != nil {
		return service.Errorf("%s; sent before it: %s", inputErr, s.outcomes.summary())
	}
	return nil
}

// explain returns the error to report for the failed records.
func (s *sender) explain(ctx context.Context, failed []*attempt) error {
	where, err := failed[0].where, failed[0].err
	switch {
	case kerr.IsRetriable(err):
		return fmt.Errorf("%s: retries exhausted: %w", where, err)
	case errors.Is(err, kerr.MessageTooLarge):
		return fmt.Errorf("%s: %w; see the topic's max.message.bytes", where, err)
	case errors.Is(err, kerr.InvalidRecord):
		if invalid := s.findInvalid(ctx, failed); invalid != nil {
			return invalid
		}
	case !errors.Is(err, kerr.InvalidTimestamp):
		return fmt.Errorf("%s: %w", where, err)
	}
	return fmt.Errorf("%s, or another record in its batch: %w (see the server's log for the reason)",
		where, err)
}

// findInvalid repeats the server's checks, because one invalid record fails its whole batch, and
// kgo drops the server's message. To send a record again instead might store it.
func (s *sender) findInvalid(ctx context.Context, failed []*attempt) error {
	topic := remote.DescribeScheduling(ctx, s.client, s.topic, clock.ToMs(s.command.Clock.Now()))
	for _, a := range failed {
		r := record.Record{Key: a.record.Key}
		for _, h := range a.record.Headers {
			r.Headers = append(r.Headers, batch.Header(h))
		}
		_, err := record.Check(r, topic.Rules, topic.ServerTime)
		if refusal, ok := errors.AsType[*batch.ControlError](err); ok {
			err = refusal
		}
		if err != nil {
			return service.Errorf("%s: %s (%s)", a.where, err, kerr.InvalidRecord.Message)
		}
	}
	return nil
}

// send passes one record to the client, and blocks while the client's buffer is full. The parameter
// read is the record's size in the input, for the progress bar.
func (s *sender) send(ctx context.Context, r *kgo.Record, where origin, read int) error {
	if s.command.null && len(r.Value) == 0 {
		r.Value = nil
	}
	if s.command.flags.Changed("key") {
		r.Key = []byte(s.command.key)
	}
	r.Topic = s.topic
	if len(r.Headers) == 0 {
		r.Headers = s.headers
	} else {
		r.Headers = slices.Concat(r.Headers, s.headers)
	}
	r.Partition = s.command.partition
	client := s.clientFor(r)
	if client == s.largeClient { // To keep the order, flush each client before using the other.
		_ = s.client.Flush(ctx) // Flush fails only if ctx has ended.
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	s.sent++
	a := s.outcomes.add(r, where)
	client.Produce(s.running, r, func(_ *kgo.Record, err error) {
		s.outcomes.settle(a, err, clock.ToMs(s.command.Clock.Now()))
		if err == nil {
			s.bar.Add(int64(read))
		} else {
			s.cancel(err)
		}
	})
	if client == s.largeClient {
		_ = client.Flush(ctx)
	}
	return context.Cause(ctx)
}

// interruptible is a reader that returns when its context ends, even if the underlying read is
// blocked.
type interruptible struct {
	ctx context.Context
	in  io.Reader
}

// Read implements io.Reader.
func (i *interruptible) Read(p []byte) (int, error) {
	type reading struct {
		n   int
		err error
	}
	own, got := make([]byte, len(p)), make(chan reading, 1)
	// If the context ends first, the goroutine may stay blocked until the process exits.
	go func() {
		n, err := i.in.Read(own)
		got <- reading{n, err}
	}()
	select {
	case r := <-got:
		return copy(p, own[:r.n]), r.err
	case <-i.ctx.Done():
		return 0, context.Cause(i.ctx)
	}
}

// isRegular reports whether f is a regular file, whose reads never wait for input.
func isRegular(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular()
}

// sendLines sends each line as a record. The parameter file is empty for standard input.
func (s *sender) sendLines(ctx context.Context, in io.Reader, file string) error {
	var live clock.Clock
	if f, ok := in.(*os.File); !ok || !isRegular(f) {
		in, live = &interruptible{ctx, in}, s.command.Clock
	}
	records := stream.NewRecords(in, stream.Input{
		Format: s.command.input, Delimiter: stream.ParseDelimiter(s.command.delimiter),
		KeepEmpty: s.command.null, KeepTimestamp: s.command.keepTimestamp, Clock: live,
		Notify: func(remark string) {
			if s.sent > 0 { // The bar is not drawn before the first record.
				s.bar.Clear()
			}
			fmt.Fprintf(s.notices, "note: %s: %s\n", cmp.Or(file, "standard input"), remark)
		},
	})
	for !s.isDone() {
		line, err := records.Next()
		where := origin{file, line.Number}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("%s: %w", where, err)
		}
		if err := s.send(ctx, line.Record, where, line.Bytes); err != nil {
			return err
		}
	}
	return nil
}

// sendFile sends a file as one record or, with --lines, as one record per line.
func (s *sender) sendFile(ctx context.Context, name string) error {
	f, err := os.Open(name)
	if err != nil {
		return service.Errorf("%s", err)
	}
	defer f.Close()
	if s.command.lines || s.command.input == stream.InputJSON {
		return s.sendLines(ctx, f, name)
	}
	value, err := remote.ReadValue(f, io.Discard)
	if err != nil {
		return service.Errorf("%s: %s", name, err)
	}
	return s.send(ctx, &kgo.Record{Value: value}, origin{file: name}, len(value))
}
