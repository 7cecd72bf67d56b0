package topicrestore_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	backupcommand "github.com/chronosdb/chronosdb/cmd/chronos/command/backup"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/backup/topicrestore"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/queue"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/schedule"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// node is a server in this process. It implements topicrestore.API.
type node struct {
	*testing.T
	kafka, web string
	admin      *kadm.Client
	// intercept, if not nil, replaces each POST of a restore. It may call n.send.
	intercept func(path string, body, into any) error
}

func startNode(t *testing.T) *node {
	t.Helper()
	return startNodeIn(t, t.TempDir(), "")
}

func startNodeIn(t *testing.T, dataDir, remoteStorage string) *node {
	t.Helper()
	kafka, kafkaErr := net.Listen("tcp", "127.0.0.1:0")
	web, webErr := net.Listen("tcp", "127.0.0.1:0")
	n := &node{T: t}
	n.must(errors.Join(kafkaErr, webErr))
	o := server.Options{Config: config.Default(), KafkaListener: kafka, HTTPListener: web}
	o.Config.DataDir, o.Config.JournalBytes, o.Config.RetentionCheck = dataDir, 16<<20, 20*time.Millisecond
	o.Config.Remote.Location = remoteStorage
	s, err := server.Start(t.Context(), o)
	n.must(err)
	t.Cleanup(func() { n.must(s.Close()) })
	n.kafka, n.web = kafka.Addr().String(), web.Addr().String()
	n.admin = kadm.NewClient(n.client())
	return n
}

func (n *node) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

func (n *node) client(more ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(more, kgo.SeedBrokers(n.kafka), kgo.MetadataMinAge(10*time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	n.must(err)
	n.Cleanup(client.Close)
	return client
}

// produce writes one batch with one record to the topic orders.
func (n *node) produce(client *kgo.Client, partition int32, value string, headers ...string) {
	n.Helper()
	r := &kgo.Record{Topic: "orders", Partition: partition, Key: []byte(value), Value: []byte(value)}
	for pair := range slices.Chunk(headers, 2) {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: pair[0], Value: []byte(pair[1])})
	}
	n.must(client.ProduceSync(n.Context(), r).FirstErr())
}

// run runs a command that must succeed, and returns its output. It cannot run chronos share work, which starts
// the running program again.
func (n *node) run(line string) string {
	n.Helper()
	root, c, out := &cobra.Command{Use: "chronos", SilenceUsage: true}, clock.Real(), new(bytes.Buffer)
	root.AddCommand(backupcommand.New(c), backupcommand.NewRestore(c), commands.NewTopic(c), commands.NewConsume(c),
		queue.NewShare(c), schedule.New(c), queue.New(c))
	if !strings.Contains(line, "--data-dir") {
		line += " --bootstrap " + n.kafka
	}
	root.SetArgs(strings.Fields(line))
	root.SetOut(out)
	root.SetErr(out)
	ctx, cancel := context.WithTimeout(n.Context(), testenv.Patience) // An open transaction blocks a consumer.
	defer cancel()
	if err := errors.Join(root.ExecuteContext(ctx), ctx.Err()); err != nil {
		n.Fatalf("chronos %s: %v\n%s", line, err, out)
	}
	return out.String()
}

// await waits until the sorted words in the output of a command are as given.
func (n *node) await(line, want string) {
	n.Helper()
	n.eventually(func() error {
		if got := strings.Join(slices.Sorted(strings.FieldsSeq(n.run(line))), " "); got != want {
			return errors.New("chronos " + line + " prints [" + got + "], want [" + want + "]")
		}
		return nil
	})
}

func (n *node) eventually(try func() error) {
	n.Helper()
	poll, deadline := time.NewTicker(10*time.Millisecond), time.After(testenv.Patience)
	defer poll.Stop()
	for err := try(); err != nil; err = try() {
		select {
		case <-poll.C:
		case <-deadline:
			n.Fatal(err)
		}
	}
}

func (n *node) backUp() (*backup.Manifest, objectstore.Store) {
	n.Helper()
	dir := n.TempDir()
	n.run("backup create " + dir)
	s := objectstore.NewDir(vfs.OS(), dir)
	m, err := backup.Load(n.Context(), s, "")
	n.must(err)
	return m, s
}

// options restore the topic orders as copy.
func (n *node) options() topicrestore.Options {
	return topicrestore.Options{
		Server: &topicrestore.Server{API: n, Clock: clock.Real(), Timeout: testenv.Patience, OnWait: func(error) {}},
		Topic:  "orders", As: "copy", OnProgress: func(backup.Progress) {},
	}
}

func (n *node) restore(m *backup.Manifest, s objectstore.Store) *topicrestore.Result {
	n.Helper()
	r, err := topicrestore.Run(n.Context(), m, s, n.options())
	n.must(err)
	return r
}

func (*node) LearnBrokers(context.Context) {}
func (*node) LeaveBroker()                 {}

func (n *node) Call(_ context.Context, method, path string, body, into any) error {
	if method == http.MethodGet {
		response, err := http.Get("http://" + n.web + path)
		return decode(response, err, into)
	}
	if n.intercept != nil {
		return n.intercept(path, body, into)
	}
	return n.send(path, body, into)
}

func (n *node) send(path string, body, into any) error {
	data, isBatches := body.(remote.Batches)
	mediaType := httpapi.BatchesMediaType
	if !isBatches {
		data, _ = json.Marshal(body) // The server reports a missing body.
		mediaType = "application/json"
	}
	response, err := http.Post("http://"+n.web+path, mediaType, bytes.NewReader(data))
	return decode(response, err, into)
}

func decode(response *http.Response, err error, into any) error {
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusOK {
		return json.NewDecoder(response.Body).Decode(into)
	}
	problem := new(httpapi.Problem)
	return errors.Join(json.NewDecoder(response.Body).Decode(problem), problem)
}

// offsetOf returns the committed offset of the group billing in partition 0 of a topic, or 0.
func (n *node) offsetOf(topic string) int64 {
	offsets, err := n.admin.FetchOffsets(n.Context(), "billing")
	if err != nil {
		n.Error(err)
	}
	return offsets[topic][0].At
}

func (n *node) commit(topic string, offset int64) {
	offsets := kadm.Offsets{}
	offsets.AddOffset(topic, 0, offset, -1)
	n.must(n.admin.CommitAllOffsets(n.Context(), "billing", offsets))
}
