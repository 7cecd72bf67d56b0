package api

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/timer/index"
)

// TestEveryErrorHasACode parses the lower layers and checks that mappings has each exported
// sentinel, so that a new error cannot accidentally reach clients as UNKNOWN_SERVER_ERROR.
func TestEveryErrorHasACode(t *testing.T) {
	mapped := mappedNames(t)
	for _, pkg := range []string{
		"log/batch", "log/compression", "log/journal", "log", "groups", "groups/txn",
		"replication", "replication/datadir", "replication/metadata", "replication/partition",
		"replication/producers", "replication/validator", "replication/cluster", "replication/reassign",
		"replication/cluster/topology",
	} {
		names := sentinels(t, filepath.Join("..", "..", pkg))
		if len(names) == 0 {
			t.Errorf("%s: found no sentinel; the search is broken", pkg)
		}
		for _, name := range names {
			if key := filepath.Base(pkg) + "." + name; !mapped[key] {
				t.Errorf("errors.go has no Kafka code for %s", key)
			}
		}
	}
}

// TestEveryErrorHasOneCode checks that no sentinel is mapped twice, since only one entry would be
// used.
func TestEveryErrorHasOneCode(t *testing.T) {
	seen := map[error]bool{}
	for _, m := range mappings {
		if seen[m.err] {
			t.Errorf("%v appears twice in the table", m.err)
		}
		seen[m.err] = true
	}
}

// sentinels lists the exported Err variables of a package.
func sentinels(t *testing.T, dir string) (names []string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			spec, ok := n.(*ast.ValueSpec)
			if !ok {
				_, isFunc := n.(*ast.FuncDecl)
				return !isFunc
			}
			for _, name := range spec.Names {
				if strings.HasPrefix(name.Name, "Err") {
					names = append(names, name.Name)
				}
			}
			return true
		})
	}
	return names
}

// mappedNames returns the qualified identifiers (package.Name) in errors.go.
func mappedNames(t *testing.T) map[string]bool { return namesIn(t, "errors.go") }

// namesIn returns the qualified identifiers (package.Name) in a file, except those of kerr.
func namesIn(t *testing.T, name string) map[string]bool {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	ast.Inspect(file, func(n ast.Node) bool {
		if s, ok := n.(*ast.SelectorExpr); ok {
			if pkg, ok := s.X.(*ast.Ident); ok && pkg.Name != "kerr" {
				names[pkg.Name+"."+s.Sel.Name] = true
			}
		}
		return true
	})
	return names
}

func TestCodes(t *testing.T) {
	record := &batch.RecordError{Index: 3, Err: &batch.ControlError{Header: "h", Reason: "r"}}
	for _, c := range []struct {
		err  error
		want *kerr.Error
	}{
		{fmt.Errorf("p: %w", record), kerr.InvalidRecord},
		{fmt.Errorf("p: %w", batch.ErrTooLarge), kerr.MessageTooLarge},
		{&partition.OfflineError{Partition: "t-0", Err: log.ErrCorrupt}, kerr.KafkaStorageError},
		{errors.Join(log.ErrOffsetOutOfRange, errors.New("x")), kerr.OffsetOutOfRange},
		{groups.ErrRebalanceInProgress, kerr.RebalanceInProgress},
		{fmt.Errorf("%w: x", errUnknownTopicID), kerr.UnknownTopicID},
		{
			errors.Join(groups.ErrCoordinatorNotAvailable, &partition.OfflineError{Err: log.ErrCorrupt}),
			kerr.CoordinatorNotAvailable,
		},
		{errors.Join(groups.ErrCoordinatorNotAvailable, partition.ErrStorage), kerr.CoordinatorNotAvailable},
		{errors.Join(groups.ErrCoordinatorNotAvailable, producers.ErrInvalidTxnState), kerr.InvalidTxnState},
		{fmt.Errorf("schedule of partition 5: %w", index.ErrFailed), kerr.KafkaStorageError},
		{errors.New("something internal"), kerr.UnknownServerError},
	} {
		if got := codeOf(c.err); got != c.want.Code {
			t.Errorf("%v: code %d, want %v", c.err, got, c.want)
		}
	}
	if codeOf(nil) != 0 || textOf(nil) != nil {
		t.Error("a nil error has a code or a message")
	}
	if text := *textOf(errors.New("open /secret/path")); strings.Contains(text, "secret") {
		t.Errorf("an internal failure is disclosed to clients: %s", text)
	}
	if text := *textOf(fmt.Errorf("p: %w", record)); !strings.Contains(text, "record 3") {
		t.Errorf("the text does not name the record: %s", text)
	}
}

// TestMessagesHideFilePaths wraps each file error as the storage layers do, and checks that the
// client's message contains no path, regardless of the error code.
func TestMessagesHideFilePaths(t *testing.T) {
	const path = "/var/lib/secret/topics/0-0/00000000000000000000.log"
	all := []error{syscall.ENOSPC, syscall.EMFILE, syscall.EIO, fs.ErrNotExist}
	all = append(all, fileErrors...)
	for _, cause := range all {
		withPath := fmt.Errorf("append to segment %s: %w", path, &fs.PathError{Op: "write", Path: path, Err: cause})
		for _, err := range []error{
			withPath, fmt.Errorf("log %s: %w", path, cause), &partition.OfflineError{Partition: "t-0", Err: withPath},
			fmt.Errorf("%w: %w", partition.ErrStorage, withPath), errors.Join(groups.ErrCoordinatorNotAvailable, withPath),
		} {
			if text := *textOf(err); strings.Contains(text, "secret") || !strings.Contains(text, " ") {
				t.Errorf("%v is reported as %q", err, text)
			}
		}
	}
	for _, pkg := range []string{"log", "log/journal"} {
		for _, name := range sentinels(t, filepath.Join("..", "..", pkg)) {
			if !namesIn(t, "refusal.go")[filepath.Base(pkg)+"."+name] {
				t.Errorf("%s.%s may contain a path, but is missing from fileErrors", pkg, name)
			}
		}
	}
	for cause, want := range map[error]string{
		syscall.ENOSPC: "disk of the server is full", syscall.EMFILE: "out of file descriptors",
	} {
		if text := *textOf(fmt.Errorf("%w: %w", partition.ErrStorage, cause)); !strings.Contains(text, want) {
			t.Errorf("%v is reported as %q, want it to contain %q", cause, text, want)
		}
	}
}

// TestEveryCodeHasALogLevel parses this package and checks that codeLevels lists exactly the Kafka
// errors that the package uses.
func TestEveryCodeHasALogLevel(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	inTable, used := kafkaErrors(t, "refusal.go"), map[string]bool{}
	for _, file := range files {
		if file == "refusal.go" || strings.HasSuffix(file, "_test.go") {
			continue
		}
		for name := range kafkaErrors(t, file) {
			used[name] = true
			if !inTable[name] {
				t.Errorf("%s uses kerr.%s: add it to codeLevels in refusal.go", file, name)
			}
		}
	}
	for name := range inTable {
		if !used[name] {
			t.Errorf("refusal.go lists kerr.%s, which is never returned", name)
		}
	}
	seen := map[int16]bool{}
	for _, l := range codeLevels {
		if seen[l.kafka.Code] {
			t.Errorf("%v appears twice in the table", l.kafka)
		}
		seen[l.kafka.Code] = true
	}
	if len(seen) != len(inTable) {
		t.Errorf("the table has %d codes, the search found %d", len(seen), len(inTable))
	}
}

// kafkaErrors lists the errors of package kerr that a file names.
func kafkaErrors(t *testing.T, file string) map[string]bool {
	t.Helper()
	parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	ast.Inspect(parsed, func(n ast.Node) bool {
		if s, ok := n.(*ast.SelectorExpr); ok {
			pkg, ok := s.X.(*ast.Ident)
			if ok && pkg.Name == "kerr" && s.Sel.Name != "Error" && s.Sel.Name != "TypedErrorForCode" {
				names[s.Sel.Name] = true
			}
		}
		return true
	})
	return names
}

// TestMessagesAreTruncated checks that an error message does not echo unbounded client input.
func TestMessagesAreTruncated(t *testing.T) {
	text := *textOf(fmt.Errorf("%w: topic %s", errUnknownTopic, strings.Repeat("ä", 500_000)))
	if len(text) > textBytesMax+len("…") || !utf8.ValidString(text) || !strings.HasPrefix(text, "there is no such topic") {
		t.Errorf("message of %d bytes begins with %.80q", len(text), text)
	}
}

// TestDecompressionLimitIsMessageTooLarge checks for the only code that makes the Java producer
// split a batch. On any other non-retriable code it drops the records.
func TestDecompressionLimitIsMessageTooLarge(t *testing.T) {
	if code := codeOf(fmt.Errorf("batch: %w", compression.ErrBomb)); code != kerr.MessageTooLarge.Code {
		t.Errorf("%v", kerr.ErrorForCode(code))
	}
}

func TestAResponseThatCannotBeEncodedIsAnError(t *testing.T) {
	r := &kmsg.ListGroupsResponse{Version: 4, Groups: []kmsg.ListGroupsResponseGroup{{}}}
	for n, want := range map[int]error{stringBytesMax: nil, stringBytesMax + 1: ErrRefused} {
		r.Groups[0].Group = strings.Repeat("g", n)
		out, err := appendResponse([]byte("earlier"), r)
		if !errors.Is(err, want) || !strings.HasPrefix(string(out), "earlier") || (len(out) > n) != (want == nil) {
			t.Errorf("a name of %d bytes gives %d bytes: %v", n, len(out), err)
		}
	}
}

func TestALongRemoteStateFitsIntoAResponse(t *testing.T) {
	value, got := strings.Repeat("0123456789", 10_000), ""
	r := &kmsg.DescribeConfigsResponse{Resources: make([]kmsg.DescribeConfigsResponseResource, 1)}
	for _, e := range remoteEntries([]byte(value)) {
		c := e.encode(&kmsg.DescribeConfigsRequest{})
		r.Resources[0].Configs, got = append(r.Resources[0].Configs, c), got+*c.Value
	}
	if _, err := appendResponse(nil, r); err != nil || got != value {
		t.Errorf("%d of %d bytes: %v", len(got), len(value), err)
	}
}
