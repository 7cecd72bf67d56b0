package backup

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

const damageRemedy = "; run chronos backup verify --all, then restore an intact backup with --backup"

func TestCreatePrunes(t *testing.T) {
	n, dir := startNode(t, t.TempDir()), t.TempDir()
	n.produce("orders", "first")
	first := n.backUp(dir).ID
	expect(t, "backup create "+dir+" --keep 1 --http "+n.addr, 0, "created backup", "deleted backup "+first)

	second := n.backUp(dir).ID
	before := filesIn(t, dir)
	expect(t, "backup create "+dir+" --keep 1 --http "+startNode(t, t.TempDir()).addr, 1, "another cluster")
	if !maps.Equal(filesIn(t, dir), before) {
		t.Error("the backups of another cluster were pruned")
	}

	s, cmd, c := objectstore.NewDir(vfs.OS(), dir), new(cobra.Command), &command{Command: remote.New(clock.Real())}
	cmd.SetContext(t.Context())
	cmd.SetOut(io.Discard)
	full := objectstore.ErrFull
	if err := c.pruneAfter(cmd, s, backup.PruneOptions{Keep: 1}, full); !errors.Is(err, full) {
		t.Errorf("a backup that did not fit has the error %v", err)
	}
	if list := expect(t, "backup list -o json "+dir, 0, second); strings.Count(list, "\n") != 1 {
		t.Errorf("a full location was not pruned:\n%s", list)
	}
}

func TestMissingChunksStayApart(t *testing.T) {
	n, dir := startNode(t, t.TempDir()), t.TempDir()
	n.produce("orders", "first")
	n.produce("parcels", "second")
	n.backUp(dir)
	check(t, os.RemoveAll(filepath.Join(dir, "chunks")))
	expect(t, "restore "+dir+" --data-dir "+t.TempDir(), 1, "orders-0): missing; chunks/", damageRemedy)
}

func TestS3Refusals(t *testing.T) {
	n, target := startNode(t, t.TempDir()), filepath.Join(t.TempDir(), "data")
	for name, value := range map[string]string{
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "hunter2",
		"AWS_PROFILE": "", "AWS_CONFIG_FILE": target, "AWS_SHARED_CREDENTIALS_FILE": target,
	} {
		t.Setenv(name, value)
	}
	// The bucket "wrong" refuses the credentials, and the bucket "full" is empty but accepts no object.
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, code := http.StatusNotFound, "NoSuchKey"
		switch {
		case strings.HasPrefix(r.URL.Path, "/wrong"):
			status, code = http.StatusForbidden, "SignatureDoesNotMatch"
		case r.Method == http.MethodPut:
			status, code = http.StatusForbidden, "QuotaExceeded"
		case r.URL.Query().Has("list-type"):
			fmt.Fprint(w, "<ListBucketResult></ListBucketResult>")
			return
		}
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
	}))
	defer mock.Close()
	for _, line := range []string{
		"backup create --http " + n.addr, "backup list", "backup verify", "backup prune --keep 1",
		"restore --data-dir " + target,
	} {
		code, _, stderr := execute(t.Context(), nil, strings.Fields(line+" s3://wrong/a --s3-endpoint "+mock.URL)...)
		if code != 1 || !strings.Contains(stderr, "the secret key does not match") || strings.Contains(stderr, "hunter2") {
			t.Errorf("chronos %s: exit code %d: %s", line, code, stderr)
		}
	}
	if _, err := os.Stat(target); err == nil {
		t.Error("the restore has created its directory")
	}
	expect(t, "backup create s3://full/a --keep 1 --s3-endpoint "+mock.URL+" --http "+n.addr, 1,
		"no space left", "run chronos backup prune", "earlier backups are unchanged\n")
}

func TestManifestCannotLeaveTheDirectory(t *testing.T) {
	n, dir := startNode(t, t.TempDir()), t.TempDir()
	n.produce("orders", "precious")
	path := filepath.Join(dir, "backups", n.backUp(dir).ID+".json.gz")
	chunk, _ := fileWith(t, filepath.Join(dir, "chunks"), "precious")
	r, err := gzip.NewReader(strings.NewReader(filesIn(t, dir)[path]))
	check(t, err)
	text, err := io.ReadAll(r)
	check(t, err)
	rewrite := func(old, replacement string) {
		var data bytes.Buffer
		w := gzip.NewWriter(&data)
		_, err := io.WriteString(w, strings.ReplaceAll(string(text), old, replacement))
		check(t, errors.Join(err, w.Close()))
		write(t, path, data.String())
	}
	rewrite("", "")
	expect(t, "backup verify "+dir, 0)
	for _, name := range []string{"orders", filepath.Base(chunk)} {
		rewrite(`"`+name+`"`, `"../../escaped"`)
		outer := t.TempDir()
		expect(t, "restore "+dir+" --data-dir "+outer+"/a/b/data", 1, "damaged", damageRemedy)
		expect(t, "backup verify "+dir, 1, "damaged")
		if entries, err := os.ReadDir(outer); err != nil || len(entries) > 0 {
			t.Error("the restore has written files:", entries, err)
		}
	}
}
