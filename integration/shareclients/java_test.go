package shareclients

import (
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// newestJava is the client that ../java/pom.xml builds with; its profile "older" has the others.
const newestJava = "4.4.0"

// javaArguments returns the arguments of java that run a class with a version of the client.
type javaArguments func(version, class string, args ...string) []string

// maven keeps two builds from downloading into the same repository at once.
var maven sync.Mutex

func buildJava(t *testing.T) javaArguments {
	maven.Lock()
	defer maven.Unlock()
	for _, tool := range []string{"java", "javac", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			harness.Missing(t, "%v (Debian: apt-get install default-jdk-headless maven)", err)
		}
	}
	dir := t.TempDir()
	run(t, "mvn", "-q", "-B", "-f", "../java", "-Polder", "-Doutput="+dir, "process-classes")
	return func(version, class string, args ...string) []string {
		path := dir + "/classes:" + dir + "/lib/*"
		if version != newestJava {
			path = dir + "/older/kafka-clients-" + version + ".jar:" + path
		}
		return append([]string{
			"-XX:TieredStopAtLevel=1", "-Djava.io.tmpdir=" + dir, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
			"-cp", path, "com.chronosdb.clients." + class,
		}, args...)
	}
}

// TestJava runs the cases of Shares.java, and has the members of Sharer.java work on a queue.
func TestJava(t *testing.T) {
	needAll(t)
	harness.Parallel(t)
	java := buildJava(t)
	members := func(version string) program {
		return func(t *testing.T, addrs string) *exec.Cmd {
			return command(t, "java", java(version, "Sharer", addrs, queueName)...)
		}
	}
	for _, version := range []string{"4.2.2", "4.3.2"} {
		t.Run(version+" cases", func(t *testing.T) { run(t, "java", java(version, "Shares", startOne(t)[0], version)...) })
		t.Run(version+" one broker", func(t *testing.T) { workOnOne(t, members(version)) })
		t.Run(version+" three brokers", func(t *testing.T) { workUnderKills(t, members(version)) })
	}
	t.Run("cases on three brokers", func(t *testing.T) {
		run(t, "java", java(newestJava, "Shares", strings.Join(startThree(t).Addrs(), ","), newestJava)...)
	})
	t.Run("one broker", func(t *testing.T) { workOnOne(t, members(newestJava)) })
	t.Run("three brokers", func(t *testing.T) { workUnderKills(t, members(newestJava)) })
}
