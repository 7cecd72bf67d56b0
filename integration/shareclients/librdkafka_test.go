package shareclients

import (
	"os"
	"os/exec"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// These are the versions of librdkafka and of the Python package that bundles it.
const librdkafka, confluentKafka = "2.16.0", "2.16.2"

// TestLibrdkafka has the members of sharer.py work on a queue.
func TestLibrdkafka(t *testing.T) {
	harness.Parallel(t)
	if err := command(t, "python3", "-c", "import pip").Run(); err != nil {
		harness.Missing(t, "python3 with pip is not installed (Debian: apt-get install python3-pip): %v", err)
	}
	dir := t.TempDir()
	run(t, "python3", "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile", "--no-deps",
		"--only-binary=:all:", "--target", dir, "confluent-kafka=="+confluentKafka)
	members := func(t *testing.T, addrs string) *exec.Cmd {
		cmd := command(t, "python3", "sharer.py", addrs, queueName, librdkafka)
		cmd.Env = append(os.Environ(), "PYTHONPATH="+dir)
		return cmd
	}
	t.Run("one broker", func(t *testing.T) { workOnOne(t, members) })
	t.Run("three brokers", func(t *testing.T) { workUnderKills(t, members) })
}
