package drivers

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// Librdkafka is the name of that library.
const Librdkafka = "librdkafka"

// javaLingerMs is the Java client's default. Its delivery timeout must cover that and one request.
const javaLingerMs = 5

// StartLibrdkafka installs librdkafka with pip, and runs its driver until the test ends.
func StartLibrdkafka(t *testing.T) Library {
	t.Helper()
	if err := exec.Command("python3", "-c", "import pip").Run(); err != nil {
		harness.Missing(t, "python3 with pip (Debian: apt-get install python3-pip): %v", err)
	}
	source, dir := sourceOf(t, "support/workload/drivers"), t.TempDir()
	build(t, "python3", "-m", "pip", "install", "--quiet", "--disable-pip-version-check",
		"--no-compile", "--no-deps", "--only-binary=:all:", "--target", dir,
		"--requirement", filepath.Join(source, "requirements.txt"))
	cmd := exec.Command("python3", filepath.Join(source, "driver.py"))
	cmd.Env = append(os.Environ(), "PYTHONPATH="+dir)
	p := &process{name: Librdkafka, trust: func(caFile string) []string {
		return []string{"ssl.ca.location=" + caFile}
	}, giveUp: func(afterMs int64) []string {
		return []string{fmt.Sprint("delivery.timeout.ms=", afterMs)}
	}}
	p.start(t, cmd)
	return p
}

// StartJava builds the Java client's driver with Maven, and runs it until the test ends.
func StartJava(t *testing.T) Library {
	t.Helper()
	for _, tool := range []string{"java", "javac", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			harness.Missing(t, "%v (Debian: apt-get install default-jdk-headless maven)", err)
		}
	}
	dir := t.TempDir()
	build(t, "mvn", "-q", "-B", "-f", sourceOf(t, "java"), "-Doutput="+dir, "process-classes")
	p := &process{name: "java", isIdempotent: true, trust: func(caFile string) []string {
		return []string{"ssl.truststore.type=PEM", "ssl.truststore.location=" + caFile}
	}, giveUp: func(afterMs int64) []string {
		return []string{
			fmt.Sprint("delivery.timeout.ms=", afterMs),
			fmt.Sprint("request.timeout.ms=", afterMs-javaLingerMs),
		}
	}}
	p.start(t, exec.Command("java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.showDateTime=true",
		"-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
		"-cp", dir+"/classes:"+dir+"/lib/*", "com.chronosdb.clients.Driver"))
	return p
}

func sourceOf(t *testing.T, dir string) string {
	t.Helper()
	root, err := harness.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(root, "integration", dir)
}

func build(t *testing.T, program string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}
