package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/progressbar"
	"github.com/chronosdb/chronosdb/cmd/chronos/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/stream"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
)

const produceHelp = `Send records to a topic: each line of standard input, or each FILE, is the
value of one.

With --in or --at they are delivered later, by a ChronosDB; chronos schedule put can do more. All
that was sent is durable when the command ends with 0.

It asks through Kafka (--bootstrap), so it works with any Kafka broker.`

// produceCommand is what the flags of produce say.
type produceCommand struct {
	kafkaCommand
	key, delimiter, in, at, codec string
	headers                       []string
	partition                     int32
	retries                       uint16
	lines, null                   bool
	flags                         *pflag.FlagSet
}

// NewProduce builds the command that sends records.
func NewProduce(c clock.Clock) *cobra.Command {
	o := &produceCommand{kafkaCommand: newKafkaCommand(c)}
	cmd := o.NewCommand(&cobra.Command{
		Use:   "produce TOPIC [FILE...]",
		Short: "Send lines or files as records, now or for later",
		Long:  produceHelp,
		Example: "  echo hello | chronos produce orders -k customer-7\n" +
			"  echo 'customer-7:remember the milk' | chronos produce reminders -K : --in 10m\n" +
			"  chronos produce letters --at 2030-12-24T18:00:00+01:00 letter.json",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return nil
			}
			return usage.Errorf("%s wants a TOPIC", cmd.CommandPath())
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			err := o.run(cmd.Context(), cmd, args[0], args[1:])
			if err != nil && cmd.Context().Err() != nil {
				return foundErrorf("interrupted; the last records may not be stored")
			}
			return o.unreached(err)
		},
	})
	o.flags = cmd.Flags()
	o.flags.Var(flagvalue.Address(&o.bootstrap), "bootstrap", "the server's --kafka-addr")
	o.flags.StringVarP(&o.key, "key", "k", "", "the key of all records (default: none)")
	o.flags.StringVarP(&o.delimiter, "key-delimiter", "K", "",
		"what stands between key and value in a line")
	o.flags.StringArrayVarP(&o.headers, "header", "H", nil, "a header name=value; may be repeated")
	o.flags.StringVar(&o.in, "in", "",
		"deliver them so long from now: 90s, 1h30m, PT15M or milliseconds")
	o.flags.StringVar(&o.at, "at", "",
		"deliver them at that time: RFC 3339 with a zone or Unix milliseconds")
	o.flags.Int32VarP(&o.partition, "partition", "p", remote.PartitionAny,
		"the partition (default: follows from the key, as in any Kafka client)")
	o.flags.Lookup("partition").DefValue = "0" // which --help takes for none
	o.flags.StringVarP(&o.codec, "compression", "z", "none", "none, gzip, snappy, lz4 or zstd")
	o.flags.BoolVarP(&o.lines, "lines", "l", false, "each line of a FILE is a record")
	o.flags.BoolVarP(&o.null, "null", "Z", false,
		"an empty value is null: a tombstone in a compacted topic")
	o.flags.Uint16Var(&o.retries, "retries", retriesDefault,
		"how often to try again, a second apart, while the server refuses for now")
	return cmd
}

const (
	// retriesDefault outlasts a restart. Only when it gives up does the client tell why it tried.
	retriesDefault = 30
	// retryPause is the time between two tries, before each of which the client wants new metadata.
	retryPause = time.Second
)

// codecs are the values of --compression.
var codecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
	"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

// options judges the flags.
func (o *produceCommand) options(files []string) ([]kgo.Opt, error) {
	codec, ok := codecs[strings.ToLower(o.codec)]
	switch {
	case !ok:
		return nil, usage.Errorf("--compression %s: want none, gzip, snappy, lz4 or zstd", o.codec)
	case o.flags.Changed("key") && o.delimiter != "":
		return nil, usage.Errorf("--key is that of all records, --key-delimiter finds one in each;" +
			" give one of them")
	case o.delimiter != "" && len(files) > 0 && !o.lines:
		return nil, usage.Errorf("--key-delimiter cuts lines, and a FILE is one record;" +
			" add --lines, or give --key")
	case o.in != "" && o.at != "":
		return nil, usage.Errorf("--in and --at are both given; want one of them")
	case o.flags.Changed("partition") && o.partition < 0:
		return nil, usage.Errorf("--partition is %d; partitions count from 0", o.partition)
	}
	opts := []kgo.Opt{
		kgo.SeedBrokers(o.bootstrap), kgo.ClientID("chronos-produce"), kgo.AllowAutoTopicCreation(),
		kgo.ProducerBatchCompression(codec), kgo.UnknownTopicRetries(remote.RequestRetries),
		kgo.RecordRetries(int(o.retries)), kgo.MetadataMinAge(retryPause),
	}
	if o.partition != remote.PartitionAny {
		opts = append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	return opts, nil
}

// recordHeaders returns those of all records.
func (o *produceCommand) recordHeaders() (all []kgo.RecordHeader, err error) {
	for _, h := range o.headers {
		name, value, ok := strings.Cut(h, "=")
		if !ok || name == "" {
			return nil, usage.Errorf("--header %q: want name=value", h)
		}
		all = append(all, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	if o.in != "" {
		all = append(all, kgo.RecordHeader{Key: batch.HeaderScheduleDelay, Value: []byte(o.in)})
	}
	if o.at != "" {
		all = append(all, kgo.RecordHeader{Key: batch.HeaderScheduleTs, Value: []byte(o.at)})
	}
	return all, nil
}

// producedRecords is how the command answers.
type producedRecords struct {
	Topic   string `json:"topic"`
	Records int64  `json:"records"`
}

func (o *produceCommand) run(
	ctx context.Context, cmd *cobra.Command, topic string, files []string,
) error {
	opts, err := o.options(files)
	if err != nil {
		return err
	}
	headers, err := o.recordHeaders()
	if err != nil {
		return err
	}
	alone, err := kgo.NewClient(append(opts, kgo.ProducerBatchMaxBytes(defaults.RequestBytesMax))...)
	if err != nil {
		return err
	}
	defer alone.Close()
	if err := alone.Ping(ctx); err != nil {
		return err // Records would wait for a server for long.
	}
	if err := o.checkPartition(ctx, alone, topic); err != nil {
		return err
	}
	most := batchBytesOf(ctx, kadm.NewClient(alone), topic)
	client, err := kgo.NewClient(append(opts, kgo.ProducerBatchMaxBytes(max(most, batchBytesMin)))...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s := &sender{
		command: o, client: client, alone: alone, batchBytes: most,
		topic: topic, headers: headers, cancel: cancel,
	}
	s.bar = o.progress(cmd, progressbar.AtEnd, progressbar.Options{
		What: "sending", Total: bytesOf(cmd.InOrStdin(), files), Bytes: true,
	})
	defer s.bar.Clear()
	if len(files) == 0 {
		err = s.sendLines(ctx, cmd.InOrStdin())
	}
	for _, name := range files {
		if err = s.sendFile(ctx, name); err != nil {
			break
		}
	}
	err = errors.Join(err, client.Flush(ctx))
	s.bar.Clear()
	if failed := s.failure(); failed != nil {
		err = s.explain(context.WithoutCancel(ctx), failed)
	}
	if err != nil {
		return err
	}
	return o.Printer(cmd).Sentence(producedRecords{topic, s.sent}, "sent: %s",
		countOf(s.sent, "record"))
}

// checkPartition says which partitions there are, if the one that is named is not.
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
		return foundErrorf("there is no partition %d of %s; it has %d, which count from 0",
			o.partition, output.Visible(&topic, nil), len(one.Partitions))
	}
	return nil
}

// sender sends what is read.
type sender struct {
	command *produceCommand
	client  *kgo.Client
	topic   string
	headers []kgo.RecordHeader
	cancel  context.CancelCauseFunc
	bar     *progressbar.Bar // of the bytes that are durable
	sent    int64

	batchBytes int32       // bounds the batches of client
	alone      *kgo.Client // for records beyond that, one at a time

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		failed *sendError // the first
	}
}

// sendError is what has become of a record.
type sendError struct {
	where  place
	record *kgo.Record
	err    error
}

// place is where a record comes from: a line, or a whole file.
type place struct {
	file string
	line int
}

// String names it.
func (p place) String() string {
	if p.line > 0 {
		return fmt.Sprintf("line %d", p.line)
	}
	return p.file
}

func (s *sender) failure() *sendError {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.failed
}

// explain returns the error of a record. The client does not pass on the sentence with which a
// server refuses one, so the record is sent again alone, to be refused again.
func (s *sender) explain(ctx context.Context, failed *sendError) error {
	err := failed.err
	if kerr.IsRetriable(err) {
		return fmt.Errorf("%s: the server keeps refusing it: %w", failed.where, err)
	}
	if errors.Is(err, kerr.MessageTooLarge) {
		return fmt.Errorf("%s: %w; see the topic's max.message.bytes", failed.where, err)
	}
	if errors.Is(err, kerr.InvalidRecord) {
		if !strings.EqualFold(s.command.codec, "none") {
			// It would go uncompressed, and be stored in spite of max.decompressed.message.bytes.
			return fmt.Errorf("%s, or one in its batch: %w (the server's log says why)", failed.where, err)
		}
		ctx, cancel := context.WithTimeout(ctx, remote.PutMax)
		defer cancel()
		r := failed.record
		m := remote.Message{Topic: r.Topic, Partition: r.Partition, Created: clock.ToMs(r.Timestamp)}
		m.Record = batch.RecordFields{Key: r.Key, Value: r.Value}
		for _, h := range r.Headers {
			m.Record.Headers = append(m.Record.Headers, batch.Header{Key: h.Key, Value: h.Value})
		}
		var refused *remote.RefusedError
		if _, again := remote.Produce(ctx, s.command.bootstrap, m); errors.As(again, &refused) {
			return foundErrorf("%s: %s", failed.where, refused)
		}
	}
	return fmt.Errorf("%s: %w", failed.where, err)
}

// send hands one record to the client, which waits while much is on its way. It was read from so
// many bytes.
func (s *sender) send(ctx context.Context, r *kgo.Record, where place, read int) error {
	if s.command.null && len(r.Value) == 0 {
		r.Value = nil
	}
	r.Topic, r.Headers = s.topic, s.headers
	if s.command.partition != remote.PartitionAny {
		r.Partition = s.command.partition
	}
	s.sent++
	s.produce(ctx, r, func(r *kgo.Record, err error) {
		if err == nil {
			s.bar.Add(int64(read))
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.mu.failed == nil {
			s.mu.failed = &sendError{where, r, err}
			s.cancel(err)
		}
	})
	return context.Cause(ctx)
}

// interruptible is an input that ends with a context, also while nobody types anything.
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
	// What is still being read when the context ends goes with the process.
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

// isRegular says that reading never waits for anybody.
func isRegular(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular()
}

// sendLines sends each line as a record.
func (s *sender) sendLines(ctx context.Context, in io.Reader) error {
	if f, ok := in.(*os.File); !ok || !isRegular(f) {
		in = &interruptible{ctx, in}
	}
	lines := stream.NewLines(in)
	for number := 1; ; number++ {
		line, err := lines.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read line %d: %w", number, err)
		}
		read := len(line)
		line = bytes.TrimSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r"))
		r := &kgo.Record{Value: line}
		if s.command.flags.Changed("key") {
			r.Key = []byte(s.command.key)
		}
		if d := s.command.delimiter; d != "" {
			key, value, ok := bytes.Cut(line, []byte(d))
			if !ok {
				return foundErrorf("line %d has no %q between key and value", number, d)
			}
			r.Key, r.Value = key, value
		}
		if err := s.send(ctx, r, place{line: number}, read); err != nil {
			return err
		}
	}
}

// sendFile sends a file as one record, or its lines.
func (s *sender) sendFile(ctx context.Context, name string) error {
	f, err := os.Open(name)
	if err != nil {
		return foundErrorf("%s", err)
	}
	defer f.Close()
	if s.command.lines {
		return s.sendLines(ctx, f)
	}
	value, err := remote.ReadValue(f, io.Discard)
	if err != nil {
		return foundErrorf("%s: %s", name, err)
	}
	r := &kgo.Record{Value: value}
	if s.command.flags.Changed("key") {
		r.Key = []byte(s.command.key)
	}
	return s.send(ctx, r, place{file: name}, len(value))
}
