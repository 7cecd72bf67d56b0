package moves

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronosdb/chronosdb/cmd/chronos/archivetest"
)

// awaitErased waits until no data object in the store of startTiered has a value.
func (w *busyWorld) awaitErased(dir, value string) {
	w.Await(func() error {
		files, err := filepath.Glob(dir + "/store/*/*/0/*.data")
		for _, file := range files {
			if data, _ := os.ReadFile(file); bytes.Contains(data, []byte(value)) {
				return fmt.Errorf("%s still has %q", file, value)
			}
		}
		return err
	})
}

func TestSavingTheRecordsOfACorruptTieredPartition(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	w, s := startTiered(t, dir, "--remote-delete-delay", "1s")
	w.chronos(0, "topic create "+tieredTopic+" --partitions 1 --config remote.storage.enable=true --bootstrap "+s.Addr())
	cl := w.Client()
	for i := range 7 {
		if w.putTiered(cl, fmt.Sprint("record-", i)); i == 1 || i == 3 {
			w.offload(int64(i + 1))
		}
	}
	w.Await(func() error {
		if all, _ := filepath.Glob(dir + "/store/*/*/0/*.manifest"); len(all) != 1 {
			return fmt.Errorf("the collector has left %q", all)
		}
		return nil
	})
	s.Stop()
	local := filepath.Dir(w.files(s, "topics/*/remote")[0])
	segment := filepath.Join(local, fmt.Sprintf("%020d.log", 4))
	data, err := os.ReadFile(segment)
	w.Must(errors.Join(err, os.WriteFile(segment, bytes.Replace(data, []byte("record-5"), []byte("garbled!"), 1), 0o600)))

	const dump = "log dump --records --value-bytes 1000000000 "
	tail := w.chronos(1, dump+local)
	state := regexp.MustCompile(`area=(\S+).* manifest=(\S+)`).FindStringSubmatch(tail)
	folder := filepath.Join(dir, "store", state[1], "0")
	for _, path := range []string{filepath.Join(folder, state[2]), folder} {
		saved := strings.Join(regexp.MustCompile(`record-\d`).FindAllString(w.chronos(0, dump+path)+tail, -1), " ")
		if saved != "record-0 record-1 record-2 record-3 record-4 record-6" {
			t.Errorf("%s and the local log have %s", path, saved)
		}
	}
	objects, err := filepath.Glob(folder + "/*.data")
	w.Must(errors.Join(err, os.Truncate(objects[0], 100)))
	w.chronos(1, dump+filepath.Join(folder, state[2]), "footer", "record-0", "record-3")
	s.Up()
	w.chronos(0, "topic delete "+tieredTopic+" --yes --bootstrap "+s.Addr())
	w.awaitErased(dir, "record-")
}

// The earlier servers have deleted the first record, but not from their stores.
func TestDeletedRecordsLeaveOldTiers(t *testing.T) {
	t.Parallel()
	files, _ := filepath.Glob("testdata/tiers-*.tar.zst") // TestOldTiers requires some.
	for _, file := range files {
		dir := archivetest.Unpack(t, file)
		w, _ := startTiered(t, dir, "--remote-delete-delay", "1s")
		w.awaitErased(dir, "deleted")
		w.wantTiered("1:plain 4:committed 6:local")
		var start kadm.Offsets
		start.AddOffset(tieredTopic, 0, 6, -1)
		deleted, err := w.Admin.DeleteRecords(w.Ctx, start)
		w.Must(errors.Join(err, deleted.Error()))
		w.awaitErased(dir, "committed")
	}
}
