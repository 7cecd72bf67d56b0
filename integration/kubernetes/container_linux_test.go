package kubernetes

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// imageUser is the user and the group of the Dockerfile.
const imageUser = 65532

func imageBinary() string {
	return filepath.Join(os.TempDir(), fmt.Sprintf("chronos-image-%d", os.Getpid()), "chronos")
}

func removeImage() error { return os.RemoveAll(filepath.Dir(imageBinary())) }

// buildImage builds the binary as the Dockerfile does, and returns the Dockerfile's environment. The
// binary of the harness may need shared libraries, which the image lacks.
var buildImage = sync.OnceValues(func() ([]string, error) {
	cmd := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", imageBinary(), "../../cmd/chronos")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("go build: %w\n%s", err, out)
	}
	dockerfile, err := os.ReadFile("../../Dockerfile")
	_, env, _ := strings.Cut(string(dockerfile), "\nENV ")
	env, _, _ = strings.Cut(env, "\n")
	return strings.Fields(env), errors.Join(err, os.Chmod(imageBinary(), 0o755))
})

// container runs the image in a network namespace. Its root directory belongs to root, so the
// server can write only to its volume.
type container struct {
	root, namespace string
	user, group     int
	env             []string // overrides the image's environment
}

// unpack fills the root directory with the content of the image.
func (c *container) unpack() error {
	if _, err := buildImage(); err != nil {
		return err
	}
	err := c.mkdir("/etc")
	if _, missing := os.Stat(c.path("/chronos")); missing != nil {
		err = errors.Join(err, os.Link(imageBinary(), c.path("/chronos")))
	}
	return err
}

func (c *container) path(inside string) string { return filepath.Join(c.root, inside) }

func (c *container) mkdir(inside string) error {
	err := os.MkdirAll(c.path(inside), 0o755)
	for dir := c.path(inside); strings.HasPrefix(dir, c.root); dir = filepath.Dir(dir) {
		err = errors.Join(err, os.Chmod(dir, 0o755)) // whatever the umask is
	}
	return err
}

// mountVolume creates a file system's directory, which only root and group can write to.
func (c *container) mountVolume(inside string, group int) error {
	return errors.Join(c.mkdir(inside+"/lost+found"), os.Chown(c.path(inside), 0, group),
		os.Chmod(c.path(inside), 0o775|os.ModeSetgid))
}

// write replaces a file atomically, because the server may be reading it.
func (c *container) write(inside string, data []byte, mode os.FileMode, group int) error {
	fresh := c.path(inside + ".new")
	return errors.Join(c.mkdir(filepath.Dir(inside)), os.WriteFile(fresh, data, mode), os.Chmod(fresh, mode),
		os.Chown(fresh, 0, group), os.Rename(fresh, c.path(inside)))
}

// commandLine returns the arguments of ip that run a command in the container. Each program execs the
// next, so signals reach the command.
func (c *container) commandLine(command ...string) []string {
	imageEnv, _ := buildImage()
	chroot, _ := exec.LookPath("chroot")
	return slices.Concat([]string{"netns", "exec", c.namespace, "env", "-i"}, imageEnv, c.env,
		[]string{chroot, fmt.Sprintf("--userspec=%d:%d", c.user, c.group), c.root}, command)
}

func (c *container) start(args ...string) (*harness.Process, error) {
	return harness.Launch{Binary: "ip", Args: c.commandLine(append([]string{"/chronos"}, args...)...)}.Spawn()
}

// exec runs a command as kubectl exec and docker exec do.
func (c *container) exec(command ...string) (string, error) {
	return home(c.root).run("ip", c.commandLine(command...)...)
}
