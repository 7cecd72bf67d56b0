package secure

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func kcatFile(l *login, moreSettings string) string {
	path := filepath.Join(l.TempDir(), "client.properties")
	must(l, os.WriteFile(path, []byte(l.settings("# librdkafka")+moreSettings), 0o600))
	return path
}

// kcatRoundTrip also covers the SCRAM nonce of librdkafka before 2.6.1, if it runs on Debian 12.
func kcatRoundTrip(l *login) []string {
	file := kcatFile(l, "")
	for p := range partitions {
		harness.Kcat(l, l.addr, fmt.Sprintln(p), "-F", file, "-P", "-t", l.topic, "-p", fmt.Sprint(p))
	}
	return strings.Fields(harness.Kcat(l, l.addr, "", "-F", file, "-X", "auto.offset.reset=earliest",
		"-c", fmt.Sprint(partitions), "-G", l.topic, l.topic).Stdout)
}

// kcatIsRefused checks that the server's explanation reaches the user.
func kcatIsRefused(l *login) {
	for want, settings := range map[string]string{
		"invalid user name or password": "sasl.password=wrong\n",
		"invalid token": "sasl.mechanism=OAUTHBEARER\nenable.sasl.oauthbearer.unsecure.jwt=true\n" +
			"sasl.oauthbearer.config=principal=billing\n",
	} {
		cmd := exec.CommandContext(l.ctx, "kcat", "-b", l.addr, "-F", kcatFile(l, settings), "-P", "-t", l.topic)
		cmd.Stdin = strings.NewReader("refused\n")
		out, err := cmd.CombinedOutput()
		if errors.Is(err, exec.ErrNotFound) {
			harness.Missing(l, "kcat is not installed (Debian: apt-get install kcat)")
		}
		if err == nil || !strings.Contains(string(out), want) {
			l.Errorf("kcat returned %v, want a failure with %q:\n%s", err, want, out)
		}
	}
}
