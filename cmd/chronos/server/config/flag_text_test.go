package config

import (
	"cmp"
	"encoding/binary"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

// TestValueSpellings checks that the white space and alternative spellings that shells, editors
// and other systems produce do not change the configuration.
func TestValueSpellings(t *testing.T) {
	want := Default()
	want.DataDir, want.KafkaAddr, want.AdvertisedAddr = "/srv/chronos data", "0.0.0.0:9093", "b1.test:9093"
	want.FsyncMode, want.TickMs, want.SegmentBytes, want.AutoCreateTopics = "every_event", 7, 64<<20, false
	want.FsyncInterval = 90 * time.Millisecond
	want.LogLevel, want.Consumer.Assignors = "warn", "range,uniform"
	clean := map[string]string{
		"data-dir": want.DataDir, "kafka-addr": want.KafkaAddr, "advertised-addr": want.AdvertisedAddr,
		"fsync-mode": want.FsyncMode, "tick-ms": "7", "fsync-interval": "90ms",
		"segment-size": "64MiB", "auto-create-topics": "false",
		"log-level": "warn", "group-consumer-assignors": "range,uniform",
	}
	for name, write := range map[string]func(flag, value string) string{
		"clean":              func(_, value string) string { return value },
		"carriage return":    func(_, value string) string { return value + "\r" },
		"spaces around":      func(_, value string) string { return "  " + value + "\t " },
		"hard spaces around": func(_, value string) string { return "\u00a0" + value + "\u00a0" },
		"byte order mark":    func(_, value string) string { return "\ufeff" + value },
		"capitals": func(flag, value string) string {
			if strings.HasPrefix(value, "/") || strings.Contains(flag, "addr") {
				return value // paths and addresses keep their case
			}
			return strings.ToUpper(value)
		},
		"other separators": func(flag, value string) string {
			return cmp.Or(map[string]string{
				"fsync-mode": "every-event", "group-consumer-assignors": "range, uniform", "segment-size": "64 MiB",
			}[flag], value)
		},
	} {
		t.Run(name, func(t *testing.T) {
			var args, environ []string
			for flag, value := range clean {
				args = append(args, "--"+flag+"="+write(flag, value))
				environ = append(environ, envName(flag)+"="+write(flag, value))
			}
			for source, sources := range map[string][2][]string{"command line": {args, nil}, "environment": {nil, environ}} {
				if got, err := configure(t, sources[0], sources[1]); err != nil || got != want {
					t.Errorf("%s: %v\ngot  %+v\nwant %+v", source, err, got, want)
				}
			}
		})
	}
}

// TestConfigFileFormats checks that different encodings and layouts of the file give the same
// configuration.
func TestConfigFileFormats(t *testing.T) {
	utf16File := func(order binary.AppendByteOrder) string {
		var out []byte
		for _, unit := range utf16.Encode([]rune("\ufeffnode-id: 4\r\ntick-ms: 4\r\n")) {
			out = order.AppendUint16(out, unit)
		}
		return string(out)
	}
	want := Default()
	want.NodeID, want.TickMs = 4, 4
	for name, text := range map[string]string{
		"clean":              "node-id: 4\ntick-ms: 4\n",
		"from Windows":       "\ufeffnode-id: 4\r\ntick-ms: 4\r\n",
		"UTF-16":             utf16File(binary.LittleEndian),
		"UTF-16, big-endian": utf16File(binary.BigEndian),
		"tab before a value": "node-id:\t4\ntick-ms: 4\t\n",
		"quotes":             "\"node-id\": '4'\ntick-ms: \"4\"\n",
		"two documents":      "node-id: 4\n---\ntick-ms: 4\n",
		"empty documents":    "---\n# nothing yet\n---\nnode-id: 4\ntick-ms: 4\n...\n---\n",
		"a list":             "node-id: 4\ntick-ms: 4\ngroup-consumer-assignors: [uniform, range]\n",
	} {
		want.ConfigFile = writeConfig(t, text)
		if got, err := configure(t, []string{"--config", want.ConfigFile}, nil); err != nil || got != want {
			t.Errorf("%s: %v\ngot  %+v\nwant %+v", name, err, got, want)
		}
	}
}

// TestMalformedInputErrors checks that the error for a malformed value or file names the cause.
func TestMalformedInputErrors(t *testing.T) {
	for value, want := range map[string]string{
		"--data-dir=\"/srv/data":            "quotes are not part of a value",
		"--data-dir=/srv/data'":             "quotes are not part of a value",
		"--data-dir=~/data":                 "write the path in full",
		"--data-dir=$HOME/data":             "write the path in full",
		"--data-dir=/srv/data # the volume": `"# the volume" would be part of the name`,
		"--data-dir=/srv\r/data":            `a character '\r' within it`,
		"--data-dir=":                       "want a directory, not an empty value",
		"--kafka-addr=http://[::1]:9092":    "want host:port",
		"--kafka-addr=b1.test, b2:9092":     "',' cannot be in the name of a host",
		"--advertised-addr=b1.test/x:9092":  "'/' cannot be in the name of a host",
	} {
		if _, err := configure(t, []string{value}, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q gives %v, want %s", value, err, want)
		}
	}
	for text, want := range map[string]string{
		"node-id: 4\n\ttick-ms: 4\n":          "c.yaml:2: this line is indented with a tab",
		"n\x00o\x00d\x00e\x00":                "save the file as UTF-8",
		"node-id: 4\n# gr\xfc\xdfe\n":         "c.yaml:2: a character is not in UTF-8",
		"```yaml\nnode-id: 4\n```\n":          "c.yaml:1: this line is a Markdown code fence",
		"node-id: 4\ntick-ms:\u00a04\n":       "c.yaml:2: this line has a no-break space",
		"node-id: 4\n---\nnode-id: 5\n":       "c.yaml:3: key \"node-id\" was already given on line 1",
		"node-id: 4\n---\n- tick-ms\n":        "want lines such as",
		"group-consumer-assignors: [[range]]": "needs a single value",
	} {
		_, err := configure(t, []string{"--config", writeConfig(t, text)}, nil)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the file %q gives %v, want %s", text, err, want)
		}
	}
}

// TestValuesInQuotesAreRefused covers docker --env-file, which keeps quotes, and word processors.
func TestValuesInQuotesAreRefused(t *testing.T) {
	for _, flag := range []string{"data-dir", "remote-storage", "audit-log", "tick-ms"} {
		for _, value := range []string{`"7"`, `'7'`, "`7`", "“7”", "„7“", "«7»", " \"7\"\r", `"7"/a`, `""`} {
			file := writeConfig(t, flag+": "+strconv.Quote(value))
			for source, given := range map[string][2][]string{
				"--" + flag:       {{"--" + flag + "=" + value}, nil},
				envName(flag):     {nil, {envName(flag) + "=" + value}},
				defaultName(flag): {nil, {defaultName(flag) + "=" + value}},
				"c.yaml:1":        {{"--config", file}, nil},
			} {
				_, err := configure(t, given[0], given[1])
				if err == nil || !strings.Contains(err.Error(), source) ||
					!strings.Contains(err.Error(), "quotes are not part of a value") {
					t.Errorf("%s with %q gives %v", source, value, err)
				}
			}
		}
	}
}

// TestADirectoryWithQuotesInItsName covers a data directory whose name includes quotes, which
// version 0.1.0 could create. The server must not ignore that data and start with an empty
// directory.
func TestADirectoryWithQuotesInItsName(t *testing.T) {
	t.Chdir(t.TempDir())
	quoted := `"data"`
	if err := os.Mkdir(quoted, 0o700); err != nil {
		t.Fatal(err)
	}
	_, err := configure(t, nil, []string{"CHRONOS_DATA_DIR=" + quoted})
	if err == nil || !strings.Contains(err.Error(), `name it as ./"data"/.`) {
		t.Fatalf("error %v", err)
	}
	c, err := configure(t, nil, []string{`CHRONOS_DATA_DIR=./"data"/.`})
	if err != nil || filepath.Clean(c.DataDir) != quoted {
		t.Errorf("%q, %v", c.DataDir, err)
	}
}
