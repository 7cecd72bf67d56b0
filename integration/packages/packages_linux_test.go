package packages

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// Timeouts. Builds are slow, because they compile the server with other settings than the tests do.
const (
	buildMax   = 8 * time.Minute
	commandMax = time.Minute
	dueIn      = "8s" // longer than an upgrade takes
)

const (
	dataDir    = "/var/lib/chronosdb"
	configFile = "/etc/chronosdb/chronosdb.yaml"
	backupFile = "/etc/chronosdb/backup.env"
	manualDir  = "/usr/share/doc/chronosdb"
	newer      = "99.0.0"
)

// buildFlags matches .ci/goenv, so that these builds share its build cache.
const buildFlags = "-trimpath -gcflags=all=-dwarf=false -ldflags=-w"

var debian = flag.String("packages.system", "/", "root directory of the Debian system to install in")

// built is the output directory. It is unique to the process, because test runs may overlap. dist
// has the packages of the current version, and distNewer has those of a newer version.
var (
	built     = filepath.Join(os.TempDir(), fmt.Sprintf("chronos-dist-%d", os.Getpid()))
	dist      = filepath.Join(built, "dist")
	distNewer = filepath.Join(built, "newer")
)

// build runs packaging/build once, for this machine's architecture.
var build = sync.OnceValue(func() error {
	root, err := harness.ModuleRoot()
	if err != nil {
		return err
	}
	cmd := exec.Command(filepath.Join(root, "packaging", "build"), "linux/"+runtime.GOARCH)
	cmd.Env = append(os.Environ(), "DIST="+dist)
	return run(cmd, buildMax, nil)
})

// packNewer packs the same server as a newer version, once.
var packNewer = sync.OnceValue(func() error {
	if err := build(); err != nil {
		return err
	}
	cmd := exec.Command("sh", "-ec", `mkdir "$2"
		tar -C "$2" -xf "$1"/*.tar.gz --strip-components 1 --wildcards '*/chronos' '*/THIRD_PARTY_NOTICES'
		../../packaging/pack "$3" "$4" "$2/chronos" "$2/THIRD_PARTY_NOTICES" "$2"`,
		"sh", dist, distNewer, newer, runtime.GOARCH)
	return run(cmd, buildMax, nil)
})

func TestMain(m *testing.M) {
	harness.Main(m, func() error { return os.RemoveAll(built) })
}

// run runs cmd and kills it after the given time. An error includes the command's output.
func run(cmd *exec.Cmd, within time.Duration, out *bytes.Buffer) error {
	if out == nil {
		out = new(bytes.Buffer)
	}
	cmd.Stdout, cmd.Stderr = out, out
	cmd.WaitDelay = time.Second
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("%s: %w", cmd, err)
	}
	late := time.AfterFunc(within, func() { _ = cmd.Process.Kill() }) // it may just have ended
	defer late.Stop()
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

// system is a disposable copy of this machine's Debian: an overlay on the root directory, entered
// with chroot. It cannot see the sockets of the host's systemd.
type system struct {
	t    *testing.T
	root string
	addr string // the server's Kafka address
}

func newSystem(t *testing.T) *system {
	t.Helper()
	if os.Geteuid() != 0 {
		harness.Skip(t, "installing packages in a chroot needs root")
	}
	base := t.TempDir()
	mount(t, "tmpfs", base, "tmpfs", 0, "")
	s := &system{t: t, root: filepath.Join(base, "root")}
	upper, work := filepath.Join(base, "upper"), filepath.Join(base, "work")
	for _, dir := range []string{s.root, upper, work} {
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	mount(t, "overlay", s.root, "overlay", 0, "lowerdir="+*debian+",upperdir="+upper+",workdir="+work)
	mount(t, "/dev", filepath.Join(s.root, "dev"), "", syscall.MS_BIND, "")
	mount(t, "/proc", filepath.Join(s.root, "proc"), "", syscall.MS_BIND, "")
	mount(t, "tmpfs", filepath.Join(s.root, "run"), "tmpfs", 0, "")

	double, err := os.ReadFile("testdata/systemctl")
	if err != nil {
		t.Fatal(err)
	}
	s.write("/usr/bin/systemctl", string(double))
	s.command("rm", "-rf", "/etc/dpkg/dpkg.cfg.d") // Container images tell dpkg to omit manuals.
	s.command("mkdir", "-p", "/run/systemd/system")
	t.Cleanup(func() { // The test may have removed the units.
		s.shell("for unit in chronosdb chronosdb-standby; do " +
			"[ ! -e /usr/lib/systemd/system/$unit.service ] || systemctl stop $unit; done")
	})
	return s
}

// mount mounts a file system and unmounts it when the test ends.
func mount(t *testing.T, source, target, kind string, flags uintptr, data string) {
	t.Helper()
	if err := syscall.Mount(source, target, kind, flags, data); err != nil {
		harness.Missing(t, "mount %s on %s: %v; in a container this needs CAP_SYS_ADMIN", source, target, err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(target, syscall.MNT_DETACH); err != nil {
			t.Errorf("unmount %s: %v", target, err)
		}
	})
}

// write replaces a file in the system with an executable file.
func (s *system) write(path, text string) {
	s.t.Helper()
	path = filepath.Join(s.root, path)
	if err := os.RemoveAll(path); err != nil {
		s.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		s.t.Fatal(err)
	}
}

// command runs a command in the system and returns what it printed.
func (s *system) command(name string, args ...string) string {
	s.t.Helper()
	cmd := exec.Command("/usr/bin/env", append([]string{"-C", "/", name}, args...)...)
	cmd.Dir = "/"
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C", "DEBIAN_FRONTEND=noninteractive"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: s.root}
	var out bytes.Buffer
	if err := run(cmd, commandMax, &out); err != nil {
		s.t.Fatal(err)
	}
	return out.String()
}

// shell runs a shell script in the system and returns its trimmed output.
func (s *system) shell(text string) string {
	s.t.Helper()
	return strings.TrimSpace(s.command("sh", "-ec", text))
}

// configure writes a configuration file with free ports for the service.
func (s *system) configure() {
	s.t.Helper()
	web, err := harness.FreeAddr()
	if err != nil {
		s.t.Fatal(err)
	}
	s.addr, err = harness.FreeAddr()
	if err != nil {
		s.t.Fatal(err)
	}
	s.write(configFile, fmt.Sprintf("data-dir: %s\nkafka-addr: %s\nhttp-addr: %s\n", dataDir, s.addr, web))
}

// chronos waits until the server responds and then runs a chronos command line. A service counts as
// started before it listens.
func (s *system) chronos(text string) string {
	s.t.Helper()
	const ready = "until chronos topic list --bootstrap %s >/run/ready 2>&1; do sleep 0.1; done; "
	return s.shell(fmt.Sprintf(ready+text+" --bootstrap %[1]s", s.addr))
}

// consume returns the first record of the topic, and waits until it is delivered.
func (s *system) consume() string {
	s.t.Helper()
	return s.chronos("chronos consume reminders -n 1")
}

// manager has the commands of a package manager, without the file or package argument.
type manager struct {
	name, pattern string
	install       []string
	remove        []string
	purge         []string // nil if the package manager cannot purge
}

var managers = []manager{
	{
		name: "deb", pattern: "*.deb",
		install: []string{"dpkg", "--install"},
		remove:  []string{"dpkg", "--remove"},
		purge:   []string{"dpkg", "--purge"},
	},
	{
		name: "rpm", pattern: "*.rpm", // --nodeps, because rpm does not know the installed Debian packages
		install: []string{"rpm", "--upgrade", "--nodeps"},
		remove:  []string{"rpm", "--erase", "--nodeps"},
	},
}

// TestPackages installs and starts the server, upgrades it while a record is pending, removes it,
// and reinstalls it over its data.
func TestPackages(t *testing.T) {
	t.Parallel()
	for _, m := range managers {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel() // Each subtest waits for a scheduled record.
			if _, err := exec.LookPath(m.install[0]); err != nil {
				harness.Missing(t, "%v; install it with apt-get install %s", err, m.install[0])
			}
			s := newSystem(t)
			first, second := s.packages(m)
			install := func(file string) string { return s.command(m.install[0], append(m.install[1:], file)...) }
			remove := func(how []string) string { return s.command(how[0], append(how[1:], "chronosdb")...) }

			out := install(first)
			s.checkInstalled(out)
			checkManual(t, filepath.Join(s.root, manualDir))
			for _, name := range []string{noticesName, "copyright"} {
				checkNotices(t, filepath.Join(s.root, manualDir, name), s.root+"/usr/bin/chronos")
			}
			s.configure()
			s.command("systemctl", "enable", "--now", "chronosdb")
			s.chronos("echo remind | chronos produce reminders --in " + dueIn)

			s.backUp()

			before := s.shell("cat /run/chronosdb.pid")
			install(second)
			if s.shell("cat /run/chronosdb.pid") == before {
				t.Error("the upgrade has not restarted the server")
			}
			if !strings.Contains(s.shell("cat "+configFile), s.addr) || !strings.Contains(s.shell("cat "+backupFile), s.addr) {
				t.Error("the upgrade has replaced the configuration")
			}
			if got := s.consume(); got != "remind" {
				t.Errorf("read %q after the upgrade, want the scheduled record", got)
			}

			s.checkStandby()

			s.checkRemoved(remove(m.remove))
			s.shell("! systemctl is-active chronosdb-standby && ! systemctl is-enabled chronosdb-backup.timer")
			if m.purge != nil {
				s.checkRemoved(remove(m.purge))
			}
			install(second)
			s.shell("! systemctl is-active chronosdb && ! systemctl is-enabled chronosdb")
			s.configure()
			s.command("systemctl", "start", "chronosdb")
			if got := s.consume(); got != "remind" {
				t.Errorf("read %q after the removal, want the record that was there", got)
			}
		})
	}
}

// packages puts this version and a newer one into the system and returns their paths there.
func (s *system) packages(m manager) (first, second string) {
	s.t.Helper()
	if err := packNewer(); err != nil {
		s.t.Fatal(err)
	}
	if err := os.CopyFS(filepath.Join(s.root, "run", "packages"), os.DirFS(built)); err != nil {
		s.t.Fatal(err)
	}
	return s.shell("ls /run/packages/dist/" + m.pattern), s.shell("ls /run/packages/newer/" + m.pattern)
}

// checkInstalled checks a fresh installation: all files are in place, and the service is neither
// running nor enabled.
func (s *system) checkInstalled(out string) {
	s.t.Helper()
	const want = `755 root root /usr/bin/chronos
644 root root /usr/lib/systemd/system/chronosdb.service
644 root root /etc/chronosdb/chronosdb.yaml
600 root root /etc/chronosdb/backup.env
750 chronosdb chronosdb /var/lib/chronosdb`
	got := s.shell("stat -c '%a %U %G %n' /usr/bin/chronos /usr/lib/systemd/system/chronosdb.service " +
		configFile + " " + backupFile + " " + dataDir)
	if got != want {
		s.t.Errorf("installed are\n%s\nwant\n%s", got, want)
	}
	if !strings.Contains(out, "systemctl enable --now chronosdb") {
		s.t.Errorf("the installation does not say how to start the server:\n%s", out)
	}
	s.shell("! systemctl is-active chronosdb && ! systemctl is-enabled chronosdb")
	s.shell("! systemctl is-enabled chronosdb-backup.timer && ! systemctl is-enabled chronosdb-standby")
	if login := s.shell("getent passwd chronosdb"); !strings.HasSuffix(login, "/nologin") {
		s.t.Errorf("the service user has a login shell: %s", login)
	}
}

// checkRemoved checks that the binary and the manual are removed, that the data remains, and that out
// explains how to delete the data.
func (s *system) checkRemoved(out string) {
	s.t.Helper()
	s.shell("[ ! -e " + manualDir + " ]")
	s.shell("[ ! -e /usr/bin/chronos ] && [ ! -e /run/chronosdb.enabled ] && [ -e " + dataDir + "/clean-stop ]")
	if !strings.Contains(out, "rm -r "+dataDir) {
		s.t.Errorf("the removal does not say how to delete the data:\n%s", out)
	}
}
