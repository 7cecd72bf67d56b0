package backup

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/replication/backup"
)

func TestCreateListVerifyPrune(t *testing.T) {
	n, dir := startNode(t, t.TempDir()), filepath.Join(t.TempDir(), "backups")
	expect(t, "backup list "+dir, 0, "there are no backups in "+dir)
	expect(t, "backup verify "+dir, 1, "no complete backup")
	n.produce("orders", "first")
	first := n.backUp(dir)
	if again := n.backUp(dir); first.ReadBytes == 0 || again.ReadBytes != 0 || again.Bytes != first.Bytes {
		t.Errorf("the first backup is %+v, and one without new records is %+v", first, again)
	}
	n.produce("parcels", "second")
	t.Setenv(locationEnv, dir)
	expect(t, "backup create --rate unlimited --http "+n.addr, 0, "created backup", "2 topics, 2 partitions")
	if list := expect(t, "backup list -o json", 0, first.ID); strings.Count(list, "\n") != 3 {
		t.Errorf("want three backups:\n%s", list)
	}
	expect(t, "backup verify --all", 0, "backup "+first.ID+" is intact", "checked 2 chunks")
	expect(t, "backup verify --backup 7", 1, `no backup "7"`)

	before := filesIn(t, dir)
	expect(t, "backup prune --keep 1 --dry-run", 0, "would delete backup "+first.ID, "nothing was changed")
	expect(t, "backup prune --keep 1 --keep-for 2w", 0, "kept 3 backups")
	if !maps.Equal(filesIn(t, dir), before) {
		t.Error("the store has changed")
	}
	expect(t, "backup prune --keep 1", 0, "deleted backup "+first.ID, "kept 1 backup,")
	expect(t, "backup verify --backup latest", 0, "is intact")
}

func TestBadStores(t *testing.T) {
	n, dir := startNode(t, t.TempDir()), t.TempDir()
	n.produce("orders", "precious")
	n.produce("parcels", "other")
	id := n.backUp(dir).ID
	chunk, contents := fileWith(t, dir, "precious")
	for _, damage := range []func(){
		func() { write(t, chunk, contents[:len(contents)-1]) },
		func() { write(t, chunk, strings.Replace(contents, "precious", "Precious", 1)) },
		func() { check(t, os.Remove(chunk)) },
	} {
		damage()
		expect(t, "backup verify "+dir, 1, filepath.Base(chunk), "orders-0", "backup "+id+" is damaged", "take a new backup")
		v := expectJSON[verified](t, "backup verify "+dir, 1)
		if v.IsIntact || len(v.BadChunks) != 1 || strings.Join(v.BadChunks[0].Partitions, ",") != "orders-0" {
			t.Errorf("%+v", v)
		}
	}
	expect(t, "backup create "+dir+" --full --http "+n.addr, 0)
	expect(t, "backup verify "+dir, 0)

	write(t, filepath.Join(dir, "backups", id+".json.gz"), "\x1b[31m")
	expect(t, "backup list "+dir, 1, "damaged", "backup "+id+" cannot be restored")

	write(t, filepath.Join(dir, "chronos-backup.json"), `{"format":99}`)
	before := filesIn(t, dir)
	for _, line := range []string{"create --http " + n.addr, "list", "verify", "prune --keep 1"} {
		expect(t, "backup "+line+" "+dir, 1, "use a newer release")
	}
	if !maps.Equal(filesIn(t, dir), before) {
		t.Error("a store of a newer format has changed")
	}

	other := t.TempDir()
	write(t, filepath.Join(other, "notes.txt"), "mine")
	expect(t, "backup create "+other+" --http "+n.addr, 1, "notes.txt")
	link := filepath.Join(other, "link")
	check(t, os.Symlink(n.dataDir, link))
	for _, inside := range []string{n.dataDir, n.dataDir + "/a/b", link + "/backups"} {
		expect(t, "backup create "+inside+" --http "+n.addr, 2, "is in the data directory")
	}
}

func TestBackupMistakes(t *testing.T) {
	t.Chdir(t.TempDir())
	for line, want := range map[string]string{
		"backup craete b":                     `did you mean "create"`,
		"backup /mnt/b":                       "chronos backup create LOCATION",
		"backup restore b --data-dir d":       "the command is chronos restore",
		"backup list":                         locationEnv,
		"backup list a b":                     "takes one LOCATION",
		"backup verify a 20260101-000000":     "use --backup ID",
		"backup verify a --backup=":           "leave the flag out",
		"backup verify a --backup 1 --all":    "give only one",
		"backup list s3:/bucket":              "s3://BUCKET/PREFIX",
		"backup unpin a":                      "--backup is required",
		"backup keygen":                       "takes one FILE",
		"backup create a --exclude-topic *":   "every topic",
		"backup create a --exclude-topic 'a'": "without quotes",
		"backup create a --exclude-topic a|b": "the only wildcard",
		"backup create a --compression gzip":  "auto, zstd, none",
		"backup list a --s3-sse kms2":         "aws:kms",
		"backup list a --key-file age1abc":    "save the public key",
		"backup prune a":                      "--keep 7 or --keep-for 30d",
		"backup prune a --keep 0":             "at least 1",
		"backup prune a --keep 30d":           "use --keep-for",
		"backup prune a --keep-for 30":        "such as 12h, 30d or 2w",
		"backup prune a --keep-for 6M":        "months and years as days",
		"backup prune a --keep 1 --keep-fro":  "did you mean --keep-for",
	} {
		expect(t, line, 2, want)
	}
	t.Setenv(locationEnv, "s3://key:secret@bucket")
	code, _, stderr := execute(t.Context(), nil, "backup", "list")
	if code != 2 || !strings.Contains(stderr, locationEnv) || strings.Contains(stderr, "secret@") {
		t.Error(code, stderr)
	}
	t.Setenv(locationEnv, "a")
	if code, _, stderr := execute(t.Context(), nil, "backup", "prune", "", "--keep=1"); code != 2 {
		t.Error("an empty argument has selected the variable:", code, stderr)
	}
}

func TestValuesAsPeopleTypeThem(t *testing.T) {
	for text, want := range map[string]int64{
		"50MB": 50e6, "50MiB/s": 50 << 20, "1.5 gb/sec": 1.5e9, "50M": 50e6, "0": 0, "0MB/s": 0, "Unlimited": 0,
		"50": -1, "0.5": -1, "50Mbps": -1, "1Gbit": -1, "-1": -1, "": -1, "fast": -1, `"50M"`: -1,
	} {
		got := int64(-1)
		if err := flagvalue.RateLimit(&got).Set(text); got != want || (err != nil) != (want < 0) {
			t.Errorf("the rate %q gives %d and %v, want %d", text, got, err, want)
		}
	}
	for text, days := range map[string]time.Duration{"30d": 30, "2w": 14, "7D": 7, "90 days": 90, "3650d": 3650} {
		var got time.Duration
		if err := keepTime(&got).Set(text); got != days*24*time.Hour {
			t.Errorf("the period %q gives %v and %v", text, got, err)
		}
	}
}

func TestOnlyEndedProcessesOfThisHostAreDead(t *testing.T) {
	ended := exec.CommandContext(t.Context(), "true")
	check(t, ended.Run())
	o := thisProcess()
	if o.IsDead(o.Owner) || o.IsDead(backup.Owner{Host: "other", PID: ended.Process.Pid}) ||
		!o.IsDead(backup.Owner{Host: o.Owner.Host, PID: ended.Process.Pid}) {
		t.Error("wrong verdict")
	}
}
