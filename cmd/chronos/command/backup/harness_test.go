package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// execute runs a command line, and returns its exit code, its output and its error output.
func execute(ctx context.Context, onOutput func(), args ...string) (code int, stdout, stderr string) {
	root := &cobra.Command{Use: "chronos", SilenceUsage: true, SilenceErrors: true}
	root.SetFlagErrorFunc(usage.CommandFlagError)
	topic := &cobra.Command{Use: "topic"}
	topic.AddCommand(NewTopicRestore(clock.Real()))
	root.AddCommand(New(clock.Real()), NewRestore(clock.Real()), topic)
	out, errOut := &watchedBuffer{onWrite: onOutput}, new(bytes.Buffer)
	root.SetArgs(args)
	root.SetOut(out)
	root.SetErr(errOut)
	if err := root.ExecuteContext(ctx); err != nil {
		fmt.Fprintln(errOut, "chronos:", usage.OneLine(err))
		if code = 1; errors.As(err, new(*usage.Error)) {
			code = 2
		}
	}
	return code, out.text.String(), errOut.String()
}

type watchedBuffer struct {
	text    bytes.Buffer
	onWrite func() // may be nil
}

func (b *watchedBuffer) Write(p []byte) (int, error) {
	if b.onWrite != nil {
		defer b.onWrite()
	}
	return b.text.Write(p)
}

// expect runs the words of line, checks the exit code and the texts, and returns the standard output.
func expect(t *testing.T, line string, wantCode int, texts ...string) string {
	t.Helper()
	code, stdout, stderr := execute(t.Context(), nil, strings.Fields(line)...)
	if code != wantCode {
		t.Fatalf("chronos %s: exit code %d, want %d\n%s%s", line, code, wantCode, stdout, stderr)
	}
	for _, text := range texts {
		if !strings.Contains(stdout+stderr, text) {
			t.Errorf("chronos %s: no %q in\n%s%s", line, text, stdout, stderr)
		}
	}
	return stdout
}

func expectJSON[T any](t *testing.T, line string, wantCode int) (value T) {
	t.Helper()
	if err := json.Unmarshal([]byte(expect(t, line+" -o json", wantCode)), &value); err != nil {
		t.Fatalf("chronos %s: %v", line, err)
	}
	return value
}

// node is a server in this process.
type node struct {
	t       *testing.T
	dataDir string
	addr    string // of the HTTP API
	client  *kgo.Client
}

func startNode(t *testing.T, dataDir string, changes ...func(*config.Config)) *node {
	t.Helper()
	kafka, kafkaErr := net.Listen("tcp", "127.0.0.1:0")
	web, webErr := net.Listen("tcp", "127.0.0.1:0")
	check(t, errors.Join(kafkaErr, webErr))
	o := server.Options{Config: config.Default(), KafkaListener: kafka, HTTPListener: web}
	o.Config.DataDir, o.Config.JournalBytes = dataDir, 16<<20
	for _, change := range changes {
		change(&o.Config)
	}
	s, err := server.Start(t.Context(), o)
	check(t, err)
	t.Cleanup(func() { check(t, s.Close()) })
	client, err := kgo.NewClient(kgo.SeedBrokers(kafka.Addr().String()), kgo.AllowAutoTopicCreation())
	check(t, err)
	t.Cleanup(client.Close)
	return &node{t, dataDir, web.Addr().String(), client}
}

func (n *node) produce(topic, value string) {
	n.t.Helper()
	check(n.t, n.client.ProduceSync(n.t.Context(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
}

func (n *node) backUp(location string) created {
	n.t.Helper()
	return expectJSON[created](n.t, "backup create "+location+" --http "+n.addr, 0)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// filesIn returns the contents of the files below a directory, by path.
func filesIn(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	check(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		files[path] = string(data)
		return err
	}))
	return files
}

// fileWith returns the path and the contents of the file below dir that contains text.
func fileWith(t *testing.T, dir, text string) (path, contents string) {
	t.Helper()
	for path, contents := range filesIn(t, dir) {
		if strings.Contains(contents, text) {
			return path, contents
		}
	}
	t.Fatalf("no file in %s contains %q", dir, text)
	return "", ""
}

func write(t *testing.T, path, contents string) {
	t.Helper()
	check(t, os.WriteFile(path, []byte(contents), 0o600))
}
