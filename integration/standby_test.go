package integration

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// standbyProcess is a running chronos restore --follow.
type standbyProcess struct {
	*harness.Process
	t    *testing.T
	addr string
}

func startStandby(t *testing.T, location, dir string) standbyProcess {
	t.Helper()
	binary, err := harness.Binary()
	noError(t, err)
	addr, err := harness.FreeAddr()
	noError(t, err)
	p, err := harness.Launch{Binary: binary, Args: []string{
		"restore", location, "--data-dir", dir, "--follow", "--interval", "100ms", "--http-addr", addr,
	}}.Spawn()
	noError(t, err)
	t.Cleanup(p.Kill)
	return standbyProcess{p, t, addr}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// awaitHealth waits for a status code and a text, and returns the metrics.
func (s standbyProcess) awaitHealth(code int, text string) harness.Metrics {
	s.t.Helper()
	noError(s.t, harness.Eventually(testenv.Patience, func() error {
		request, _ := http.NewRequestWithContext(s.t.Context(), http.MethodGet, "http://"+s.addr+"/health", nil)
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer func() { _ = response.Body.Close() }()
		if body, _ := io.ReadAll(response.Body); response.StatusCode != code || !strings.Contains(string(body), text) {
			return fmt.Errorf("the standby's health is %s: %s", response.Status, body)
		}
		return nil
	}))
	metrics, err := harness.Scrape(s.addr)
	noError(s.t, err)
	return metrics
}

func (s standbyProcess) wantLastLine(suffix string) {
	s.t.Helper()
	noError(s.t, s.Stop())
	if !strings.HasSuffix(s.Logs(), suffix+"\n") {
		s.t.Errorf("the last line does not end with %q:\n%s", suffix, s.Logs())
	}
}

// backUpTo takes a backup, and returns its ID.
func backUpTo(t *testing.T, s *harness.Server, location string) string {
	t.Helper()
	out := inspectFiles(t, true, "backup", "create", location, "--bootstrap", s.Addr())
	return regexp.MustCompile(`\d{8}-\d{6}`).FindString(out)
}

func TestAStandbyCanBeMonitored(t *testing.T) {
	harness.Parallel(t)
	primary, base := harness.Start(t, harness.Options{}), t.TempDir()
	location, dir := filepath.Join(base, "backups"), filepath.Join(base, "standby")
	id := backUpTo(t, primary, location)

	s := startStandby(t, location+"-typo", dir)
	m := s.awaitHealth(http.StatusServiceUnavailable, "backups-typo has no complete backup")
	if m["chronos_standby_has_backup"] != 0 || m["chronos_standby_update_failing"] != 1 {
		t.Errorf("with a misspelled location, the metrics are %v", m)
	}
	if out := inspectFiles(t, false, "doctor", "--http", s.addr); !strings.Contains(out, "failing: standby_empty") {
		t.Errorf("doctor says: %s", out)
	}
	s.wantLastLine("has no complete backup, so no server can take over from it")

	s = startStandby(t, location, dir)
	s.awaitHealth(http.StatusOK, "OK")
	inspectFiles(t, true, "doctor", "--http", s.addr)
	s.wantLastLine(dir + " is at backup " + id)

	// A standby that restarts without the storage still knows its backup.
	noError(t, os.RemoveAll(location))
	s = startStandby(t, location, dir)
	m = s.awaitHealth(http.StatusOK, "standby_update")
	if lag := m["chronos_standby_lag_seconds"]; lag <= 0 || lag > 600 || m["chronos_standby_has_backup"] != 1 {
		t.Errorf("without the storage, the metrics are %v", m)
	}
	s.wantLastLine(dir + " is at backup " + id)
}
