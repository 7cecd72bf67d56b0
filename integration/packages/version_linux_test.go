package packages

import (
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func sourceVersion(t *testing.T) string {
	t.Helper()
	return inFile(t, "cmd/chronos/version.go", `const version = "(.*)"`)
}

// checkVersion checks that the program in the directory bin prints the source's version.
func checkVersion(t *testing.T, bin string) {
	t.Helper()
	want := "chronos " + sourceVersion(t) + ", "
	out, err := exec.CommandContext(t.Context(), filepath.Join(bin, "chronos"), "version").CombinedOutput()
	if err != nil || !strings.HasPrefix(string(out), want) {
		t.Errorf("chronos version: %q, %v; want the prefix %q", out, err, want)
	}
}

// TestReleaseFilesHaveTheVersion also checks that the packages are an upgrade from those before
// 0.4.0, which have Go's pseudo-versions.
func TestReleaseFilesHaveTheVersion(t *testing.T) {
	for _, program := range []string{"dpkg", "rpm"} {
		if _, err := exec.LookPath(program); err != nil {
			harness.Missing(t, "%s is not installed", program)
		}
	}
	if err := build(); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	cmd := exec.Command("sh", "-exc", `
		tar -C "$3" -xf "chronosdb_$1_linux_$2.tar.gz" --strip-components 1
		[ "$(dpkg-deb --field *.deb Version)" = "$1" ]
		[ "$(rpm --dbpath "$3/rpm" -qp --queryformat '%{VERSION}' *.rpm)" = "$1" ]
		dpkg --compare-versions "$1" gt 0.0.0~20261224180000-0123456789ab
		[ "$(rpm --eval "%{lua:print(rpm.vercmp('$1', '0.0.0~20261224180000_0123456789ab'))}")" = 1 ]`,
		"sh", sourceVersion(t), runtime.GOARCH, dir)
	cmd.Dir = dist
	if err := run(cmd, commandMax, nil); err != nil {
		t.Fatal(err)
	}
	checkVersion(t, dir)
}
