package integration

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestStartOnReadOnlyDisk checks that startup on a read-only disk fails with the path and the
// cause, and leaves the data intact.
func TestStartOnReadOnlyDisk(t *testing.T) {
	harness.Parallel(t)
	disk := harness.NewSmallDisk(t, smallDiskBytes)
	s := harness.Start(t, harness.Options{DataDir: filepath.Join(disk.Dir, "data")})
	f := &filler{t: t, conn: dial(t, s.Addr()), topic: createTopic(t, s.Addr(), 1)}
	f.resume()
	s.Stop()
	disk.ReadOnly(true)
	launch, _, err := harness.ServeLaunch(s.DataDir())
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(testContext(t), launch.Binary, launch.Args...)
	out, err := cmd.CombinedOutput()
	output := strings.TrimSpace(string(out))
	last := output[strings.LastIndexByte(output, '\n')+1:]
	if cmd.ProcessState.ExitCode() != 1 || !strings.Contains(last, "read-only file system") ||
		!strings.Contains(last, s.DataDir()) {
		t.Errorf("the start ends with %v and says:\n%s", err, output)
	}
	disk.ReadOnly(false)
	s.Up()
	f.readBack(s.Addr())
}
