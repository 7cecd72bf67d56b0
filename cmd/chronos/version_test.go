package main

import (
	"os"
	"runtime/debug"
	"strings"
	"testing"
)

func TestVersionNamesTheCommitWhereKnown(t *testing.T) {
	t.Parallel()
	const commit = ", commit 0123456789ab of 2026-12-24T18:00:00Z"
	clone := func(modified string) []debug.BuildSetting {
		return []debug.BuildSetting{
			{Key: "vcs.revision", Value: "0123456789abcdef0123456789abcdef01234567"},
			{Key: "vcs.time", Value: "2026-12-24T18:00:00Z"},
			{Key: "vcs.modified", Value: modified},
		}
	}
	for _, test := range []struct {
		name, module string
		settings     []debug.BuildSetting
		want         string
	}{
		{"source archive", "(devel)", nil, ""},
		{"clone", "v0.0.0-20261224180000-0123456789ab", clone("false"), commit},
		{"changed clone", "v0.4.0+dirty", clone("true"), commit + " with local changes"},
		{"installed tag", "v0.4.0", nil, ""},
		{"installed commit", "v0.0.0-20261224180000-0123456789ab", nil, commit},
		{"installed commit after a tag", "v0.3.1-0.20261224180000-0123456789ab", nil, commit},
	} {
		info := &debug.BuildInfo{Main: debug.Module{Version: test.module}, Settings: test.settings}
		if got := commitText(info); got != test.want {
			t.Errorf("%s: %q, want %q", test.name, got, test.want)
		}
	}
}

func TestPackagesHaveTheVersion(t *testing.T) {
	t.Parallel()
	for file, lines := range map[string][]string{
		"helm/chronosdb/Chart.yaml":     {"version: " + version, `appVersion: "` + version + `"`},
		"clients/python/pyproject.toml": {`version = "` + version + `"`},
		"clients/node/package.json":     {`  "version": "` + version + `",`},
	} {
		text, err := os.ReadFile("../../packaging/" + file)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range lines {
			if !strings.Contains(string(text), "\n"+line+"\n") {
				t.Errorf("packaging/%s needs the line %s", file, line)
			}
		}
	}
}
