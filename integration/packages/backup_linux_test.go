package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const backupsDir = "/var/lib/chronosdb-backups"

// backUp enables the timer, and runs its service with the packaged settings and the server's address.
func (s *system) backUp() {
	s.t.Helper()
	s.shell("echo CHRONOS_BOOTSTRAP=" + s.addr + " >>" + backupFile)
	s.command("systemctl", "enable", "chronosdb-backup.timer")
	s.command("systemctl", "start", "chronosdb-backup")
	s.command("chronos", "backup", "verify", backupsDir)
}

// checkStandby starts the standby's unit on a second data directory, and leaves it running.
func (s *system) checkStandby() {
	s.t.Helper()
	const dir = "/var/lib/standby"
	s.shell("install -d -o chronosdb " + dir)
	s.shell("printf '%s\\n' STANDBY_LOCATION=" + backupsDir + " STANDBY_DATA_DIR=" + dir + " >>" + backupFile)
	s.command("systemctl", "enable", "--now", "chronosdb-standby")
	s.shell("until [ -d " + dir + "/topics ]; do systemctl is-active chronosdb-standby || { cat /run/log; exit 1; }; " +
		"sleep 0.1; done")
}

// TestUnits checks that all services have the server's sandbox, and that systemd accepts all units.
func TestUnits(t *testing.T) {
	t.Parallel()
	sandbox := inFile(t, "packaging/chronosdb.service", `(ProtectSystem=(?:.+\n)+)`)
	units, err := filepath.Glob("../../packaging/chronosdb*.[st][ei]*")
	if err != nil || len(units) != 5 {
		t.Fatalf("the units are %v: %v", units, err)
	}
	dir, args := t.TempDir(), []string{"verify", "--man=no"}
	for _, unit := range units {
		text, err := os.ReadFile(unit)
		if err != nil {
			t.Fatal(err)
		}
		if filepath.Ext(unit) == ".service" && !strings.Contains(string(text), sandbox) {
			t.Errorf("%s lacks the sandbox of the server", unit)
		}
		// systemd-analyze requires the program to exist.
		path := filepath.Join(dir, filepath.Base(unit))
		runnable := strings.ReplaceAll(string(text), "/bin/chronos", "/bin/env")
		if err := os.WriteFile(path, []byte(runnable), 0o644); err != nil {
			t.Fatal(err)
		}
		args = append(args, path)
	}
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		harness.Skip(t, "systemd-analyze is not installed")
	}
	// A misspelled key is only a warning.
	out, err := exec.CommandContext(t.Context(), "systemd-analyze", args...).CombinedOutput()
	if err != nil || strings.Contains(string(out), "chronosdb") {
		t.Errorf("systemd-analyze verify: %v\n%s", err, out)
	}
}

// The default location of the release keeps working, so the unit only warns of it.
func TestTheBackupUnitWarnsOfTheDataDisk(t *testing.T) {
	t.Parallel()
	line := inFile(t, "packaging/chronosdb-backup.service", `ExecStartPre=-/bin/sh -c '(.+)'`)
	script, data := strings.NewReplacer("$$", "$", "%%", "%").Replace(line), t.TempDir()
	for location, warns := range map[string]bool{t.TempDir(): true, "/proc": false, "s3://bucket/prefix": false} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", script)
		cmd.Env = append(os.Environ(), "BACKUP_LOCATION="+location, "STANDBY_DATA_DIR="+data)
		if out, err := cmd.CombinedOutput(); err != nil || strings.Contains(string(out), "<4>warning: ") != warns {
			t.Errorf("for %s, a warning is expected: %v; got %q, %v", location, warns, out, err)
		}
	}
}

func TestTheServerIsRestartedWithoutALimit(t *testing.T) {
	t.Parallel()
	const unit = "packaging/chronosdb.service"
	inFile(t, unit, `(?s)\[Unit\].*\n(StartLimitIntervalSec=0)\n.*\[Service\]`) // Only this section has the key.
	for _, setting := range []string{"Restart=on-failure", "RestartPreventExitStatus=2", "TimeoutStartSec=infinity"} {
		inFile(t, unit, `(`+setting+`)$`)
	}
	inFile(t, unit, `(Type=notify)$`)
}
