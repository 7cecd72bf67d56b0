package backup

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestRestoreAndFinish(t *testing.T) {
	n, dir, target := startNode(t, t.TempDir()), t.TempDir(), filepath.Join(t.TempDir(), "data")
	n.produce("orders", "first")
	n.produce("parcels", "other")
	first := n.backUp(dir).ID
	n.produce("orders", "second")
	second := n.backUp(dir).ID
	restore := "restore " + dir + " --data-dir " + target
	expect(t, restore+" --backup "+first+" -t orders,parcels", 0, "restored backup "+first, "2 topics",
		"chronos serve --data-dir "+target+"\n", "chronos restore finish\n")
	if r := expectJSON[restored](t, restore+" --topic orders", 0); r.Backup.ID != second || r.Topics != 1 {
		t.Errorf("%+v", r)
	}

	copied := startNode(t, target)
	copied.client.AddConsumePartitions(map[string]map[int32]kgo.Offset{"orders": {0: kgo.NewOffset().At(1)}})
	if records := copied.client.PollRecords(t.Context(), 1).Records(); string(records[0].Value) != "second" {
		t.Errorf("the restored server has %q", records[0].Value)
	}
	expect(t, "restore finish --overdue deliver --http "+copied.addr, 0)
	expect(t, restore, 1, "a server has started")
	expect(t, restore+" --follow", 1, "a server has started")
	expect(t, "restore s3://gone --s3-endpoint :: --skip-if-started --data-dir "+target, 0, "left as it is")

	expect(t, "restore "+dir+" --node-id 0 --peers 1=b:9093;0@[::1]:9093 --data-dir "+t.TempDir()+"/it's", 0,
		"with --backup "+second, `it'\''s' --node-id 0 --peer-addr '[::1]:9093' --peers '0@[::1]:9093,1@b:9093'`)
}

func TestRestoreRefusesBadInput(t *testing.T) {
	n, dir, target := startNode(t, t.TempDir()), t.TempDir(), t.TempDir()
	n.produce("orders", "precious")
	id := n.backUp(dir).ID
	refused := func(flags string, texts ...string) {
		t.Helper()
		before := filesIn(t, target)
		expect(t, "restore "+dir+" --data-dir "+target+flags, 1, texts...)
		if !maps.Equal(filesIn(t, target), before) {
			t.Errorf("the target has changed after the error with %q", texts)
		}
	}
	refused(" --backup 1", "the newest is "+id)
	refused(" --topic Orders", "Orders")
	write(t, filepath.Join(target, "notes.txt"), "mine")
	refused("", "not empty", "notes.txt")
	refused(" --skip-if-started", "not empty")
	check(t, os.Remove(filepath.Join(target, "notes.txt")))
	state := filepath.Join(target, "restore")
	for _, contents := range []string{"mine", "{}"} {
		write(t, state, contents)
		refused("", "not empty", `"restore"`)
	}
	check(t, os.Remove(state))
	check(t, os.Mkdir(state, 0o700))
	refused("", "not empty", `"restore"`)
	check(t, os.Remove(state))

	chunk, contents := fileWith(t, dir, "precious")
	write(t, chunk, contents[1:])
	refused("", filepath.Base(chunk), "orders-0")
	check(t, os.Remove(chunk))
	refused("", filepath.Base(chunk), "orders-0", "missing", damageRemedy)
	write(t, chunk, strings.Replace(contents, "precious", "Precious", 1))
	expect(t, "restore "+dir+" --data-dir "+t.TempDir(), 1, filepath.Base(chunk), "orders-0", damageRemedy)
	write(t, filepath.Join(dir, "chronos-backup.json"), `{"format":99}`)
	refused("", "use a newer release")
}

func TestFollowPrintsEachUpdate(t *testing.T) {
	n, dir := startNode(t, t.TempDir()), t.TempDir()
	n.produce("orders", "first")
	ids := []string{n.backUp(dir).ID}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	code, stdout, stderr := execute(ctx, func() {
		if len(ids) == 2 {
			interrupt()
			return
		}
		n.produce("orders", "second")
		ids = append(ids, n.backUp(dir).ID)
	}, "restore", dir, "--data-dir", t.TempDir(), "--follow", "--interval", "100ms")
	lines := strings.Split(strings.TrimSpace(stdout), "\n")
	if code != 0 || len(lines) != 2 || !strings.Contains(lines[0], ids[0]) || !strings.Contains(lines[1], ids[1]) {
		t.Errorf("exit code %d for the backups %v:\n%s%s", code, ids, stdout, stderr)
	}
	if !strings.HasSuffix(stderr, " is at backup "+ids[1]+"\n") {
		t.Errorf("the last line does not name backup %s:\n%s", ids[1], stderr)
	}
}

func TestRestoreMistakes(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv(locationEnv, "b") // A restore must name its source.
	for line, want := range map[string]string{
		"--data-dir d":                       "requires a LOCATION",
		"b":                                  "--data-dir is required",
		"b d":                                "name the target with --data-dir",
		"b --datadir d":                      "did you mean --data-dir",
		"finish --data-dir d":                "write ./finish",
		"finsh":                              `did you mean "finish"`,
		"finsh --overdue skip":               `did you mean "finish"`,
		"b finish":                           "takes no LOCATION",
		"d/b --data-dir d":                   "LOCATION is in --data-dir",
		"b --data-dir b/d":                   "is in LOCATION",
		"b --data-dir d --topic=":            "--topic is empty",
		"b --data-dir d --follow --backup 1": "leave out --backup",
		"b --data-dir d --interval 1m":       "only to --follow",
		"b --data-dir d --http-addr :8080":   "only to --follow",
		"b --data-dir d --name x":            "only to a cluster",
		"b --data-dir d --peers a:1":         "id@host:port",
		"b --data-dir d --peers 1@a:1":       "requires --node-id",
		"b --data-dir d --peers 1@a:1 --node-id 2": "does not list --node-id 2",
	} {
		expect(t, "restore "+line, 2, want)
	}
	expect(t, "restore ./finish --data-dir d", 1, "no complete backup")
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		t.Error("a mistake has left files:", entries, err)
	}
}

func TestRestoreChecksTheRemoteStorage(t *testing.T) {
	dir := t.TempDir()
	line := "restore " + dir + "/backups --data-dir " + dir + "/data --remote-storage "
	expect(t, line+dir+"/data/remote", 2, "--remote-storage is in --data-dir")
	expect(t, line+dir+"/backups", 2, "--remote-storage is in LOCATION")
	expect(t, line+"s3://", 2, "--remote-storage: ")
}
