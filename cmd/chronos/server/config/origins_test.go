package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestDefaultVariablesYieldToEverySource(t *testing.T) {
	file := "--config=" + writeConfig(t, "http-addr: file:1\n")
	for _, test := range []struct{ args, environ, want string }{
		{"", "", "image:1"},
		{file, "", "file:1"},
		{"", "CHRONOS_HTTP_ADDR=variable:1", "variable:1"},
		{"--http-addr=flag:1", "", "flag:1"},
	} {
		c, err := resolve(test.args, test.environ, "CHRONOS_DEFAULT_HTTP_ADDR=image:1")
		if err != nil || c.HTTPAddr != test.want || len(c.Overrides()) > 0 {
			t.Errorf("%+v: got %q, %q, %v", test, c.HTTPAddr, c.Overrides(), err)
		}
	}
	for variable, want := range map[string]string{
		"CHRONOS_DEFAULT_TICK_MS=no": `CHRONOS_DEFAULT_TICK_MS="no"`,
		"CHRONOS_DEFAULT_TICKMS=1":   "did you mean CHRONOS_DEFAULT_TICK_MS?",
		"CHRONOS_URL=x":              "? The server takes every variable that begins with CHRONOS_",
	} {
		if _, err := resolve("--tick-ms=1", variable); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", variable, err)
		}
	}
}

func TestEveryOverriddenSettingIsNamed(t *testing.T) {
	for _, test := range []struct{ args, environ, file, want string }{
		{"--tick-ms=2", "CHRONOS_TICK_MS=3", "", "--tick-ms overrides CHRONOS_TICK_MS"},
		{"--tick-ms=2", "", "tick-ms: 4", `--tick-ms overrides the key "tick-ms" in FILE`},
		{"", "CHRONOS_TICK_MS=3", "tick-ms: 4", `CHRONOS_TICK_MS overrides the key "tick-ms" in FILE`},
		{"", "CHRONOS_CONFIG=other.yaml", "", "--config overrides CHRONOS_CONFIG"},
		{"--dev", "CHRONOS_DATA_DIR=data", "", "--dev overrides CHRONOS_DATA_DIR"},
		{"--dev", "", "data-dir: data", `--dev overrides the key "data-dir" in FILE`},
		{
			"--segment-size=1GiB", "CHRONOS_TOPIC_DEFAULTS=log.segment.bytes=2000000", "",
			"segment.bytes in CHRONOS_TOPIC_DEFAULTS overrides --segment-size",
		},
		{"--segment-size=1GiB", "CHRONOS_SEGMENT_SIZE=1024MiB", "tick-ms: 4", ""},
		{"--dev", "CHRONOS_DEFAULT_DATA_DIR=/data", "", ""},
	} {
		file := writeConfig(t, test.file)
		c, err := resolve(test.args+" --config="+file, test.environ)
		if got := strings.ReplaceAll(strings.Join(c.Overrides(), "; "), file, "FILE"); err != nil || got != test.want {
			t.Errorf("%+v: got %q, %v", test, got, err)
		}
	}
}

func TestTheImagesDataIsNotLeftBehind(t *testing.T) {
	for _, test := range []struct{ entries, key, args, environ, want string }{
		{entries: "image/lost+found", key: "file", want: "file"},
		{entries: "image/sub/FORMAT", key: "image/sub", want: "image/sub"},
		{entries: "image/broker/FORMAT", key: "image/broker", want: "image/broker"},
		{entries: "image/restore/1/FORMAT", key: "image/restore/1", want: "image/restore/1"},
		{entries: "image/FORMAT image/broker", key: "image/broker", want: "image"},
		{entries: "file/FORMAT", key: "file", want: "file"},
		{entries: "image/FORMAT", key: "file", want: "image"},
		{entries: "image/topics", key: "file", want: "image"},
		{entries: "image/restore", key: "file", want: "image"},
		{entries: "image/FORMAT file/FORMAT", key: "file", want: "image"},
		{entries: "image/FORMAT", key: "./image/", want: "./image/"},
		{entries: "image/FORMAT", key: "file", args: "--data-dir=flag", want: "flag"},
		{entries: "image/FORMAT", key: "file", environ: "CHRONOS_DATA_DIR=file", want: "file"},
	} {
		t.Chdir(t.TempDir())
		for entry := range strings.FieldsSeq(test.entries) {
			if err := os.MkdirAll(entry, 0o700); err != nil {
				t.Fatal(err)
			}
		}
		file := writeConfig(t, "data-dir: "+test.key)
		c, err := resolve(test.args+" --config="+file, test.environ, "CHRONOS_DEFAULT_DATA_DIR=image")
		if err != nil || filepath.Clean(c.DataDir) != filepath.Clean(test.want) {
			t.Errorf("%+v: got %s, %v", test, c.DataDir, err)
		}
		isLogged := slices.Contains(c.Overrides(), `CHRONOS_DEFAULT_DATA_DIR overrides the key "data-dir" in `+file)
		if want := test.want == "image"; isLogged != want || (c.DataDirConflict() != "") != want {
			t.Errorf("%+v: the log gets %q, and health %q", test, c.Overrides(), c.DataDirConflict())
		}
	}
}

func TestANewServerPrefersAVolume(t *testing.T) {
	volume := directory{isVolume: true}
	for _, test := range []struct {
		image, file directory
		imageWins   bool
	}{
		{volume, directory{}, true},
		{volume, volume, false},
		{volume, directory{hasData: true}, false},
		{directory{}, directory{}, false},
	} {
		if why := whyImageWins(test.image, test.file); (why != "") != test.imageWins {
			t.Errorf("%+v: got %q", test, why)
		}
	}
	if inspect("/missing/dir", "/data").isVolume || !inspect("/dev/missing/dir", "/data").isVolume {
		t.Error("a missing directory is not on the file system of its parent")
	}
}
