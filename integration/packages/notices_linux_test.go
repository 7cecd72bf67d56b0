package packages

import (
	"bytes"
	"debug/buildinfo"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const noticesName = "THIRD_PARTY_NOTICES"

// legalFile matches the names of the files at the top of a module that must accompany its code.
var legalFile = regexp.MustCompile(`(?i)^(licen[cs]e|notice|copying)([-_.].*)?$`)

// checkNotices checks that every user can read a file, and that it has the whole license of Go, and the legal files of
// each module in a binary.
func checkNotices(t *testing.T, file, binary string) {
	t.Helper()
	notices := readFile(t, file)
	if mode := output(t, "stat", "-c", "%a", file); mode != "644" {
		t.Errorf("%s has mode %s, want 644", file, mode)
	}
	sources := sourcesOf(t, binary)
	sources["go"] = output(t, "go", "env", "GOROOT")
	for module, dir := range sources {
		entries, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			if legalFile.MatchString(e.Name()) && !bytes.Contains(notices, readFile(t, filepath.Join(dir, e.Name()))) {
				t.Errorf("%s lacks the text of %s/%s", file, module, e.Name())
			}
		}
		if !bytes.Contains(notices, []byte("\n==== "+module+"/")) {
			t.Errorf("%s does not name %s", file, module)
		}
	}
}

// sourcesOf returns the directory of each module that a binary says it contains.
func sourcesOf(t *testing.T, binary string) map[string]string {
	t.Helper()
	info, err := buildinfo.ReadFile(binary)
	if err != nil || len(info.Deps) == 0 {
		t.Fatalf("%s lists no dependencies: %v", binary, err)
	}
	args := []string{"list", "-m", "-f", "{{.Path}} {{.Dir}}"}
	for _, module := range info.Deps {
		args = append(args, module.Path)
	}
	dirs := map[string]string{}
	for line := range strings.SplitSeq(output(t, "go", args...), "\n") {
		module, dir, _ := strings.Cut(line, " ")
		dirs[module] = dir
	}
	return dirs
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func TestNoticesRefuseADependencyWithoutALicense(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{
		"go.mod":              "module server\nrequire example.com/bare v1.0.0\nreplace example.com/bare => ./bare",
		"cmd/chronos/main.go": "package main\nimport _ \"example.com/bare\"\nfunc main() {}",
		"bare/go.mod":         "module example.com/bare",
		"bare/bare.go":        "package bare",
		"packaging/notices":   string(readFile(t, "../../packaging/notices")),
	} {
		path := filepath.Join(dir, name)
		output(t, "mkdir", "-p", filepath.Dir(path))
		if err := os.WriteFile(path, []byte(content), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	err := run(exec.Command("bash", dir+"/packaging/notices", "linux", "amd64"), buildMax, nil)
	if err == nil || !regexp.MustCompile(`unknown license.*example.com/bare`).MatchString(err.Error()) {
		t.Errorf("got %v, want a refusal that names the dependency", err)
	}
}
