package logtool

import (
	"encoding/base64"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestDumpHidesCredentialsUnderAnyPath(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "metadata")
	store, err := metadata.OpenStore(metadata.StoreOptions{
		FS: vfs.OS(), Dir: dir, Clock: clock.Real(), Logger: zap.NewNop(),
	})
	if err != nil {
		t.Fatal(err)
	}
	c := metadata.NewCredential(metadata.SCRAMSHA256, metadata.IterationsMin, []byte("some salt"), []byte("password"))
	for _, name := range []string{"in-snapshot", "in-log"} { // The first user causes a snapshot.
		set := &metadata.SetCredentials{Name: name, Set: []metadata.Credential{c}}
		_, failed := store.Propose(metadata.Command{SetCredentials: set})
		err = errors.Join(err, failed)
	}
	if err := errors.Join(err, store.Close()); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	for _, path := range []string{dir, metadata.LogName} {
		var out strings.Builder
		d := &dumper{
			o: dumpOptions{records: true, valueBytes: 4096}, fs: vfs.OS(), out: &dumpWriter{out: &out}, notes: &out,
			shown: map[string]bool{},
		}
		if err := d.dump(path); err != nil || !strings.Contains(out.String(), "in-log") {
			t.Fatalf("the dump of %s lacks a user: %v\n%s", path, err, &out)
		}
		for _, secret := range [][]byte{c.Salt, c.StoredKey, c.ServerKey} {
			if strings.Contains(out.String(), base64.StdEncoding.EncodeToString(secret)) {
				t.Fatalf("the dump of %s shows a secret:\n%s", path, &out)
			}
		}
	}
}
