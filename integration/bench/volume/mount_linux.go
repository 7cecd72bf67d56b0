package volume

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	fuseDevice  = "/dev/fuse"
	loopControl = "/dev/loop-control"
)

// Mount mounts a new volume on an empty directory. The volume occupies its whole size in memory.
// The function unmount waits until all files on the volume are closed.
func Mount(dir string, size int64) (unmount func() error, err error) {
	if os.Geteuid() != 0 {
		return nil, fmt.Errorf("%w: this user is not root", ErrUnavailable)
	}
	if _, err := exec.LookPath("mkfs.ext4"); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	image := filepath.Join(dir, "image")
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		return nil, err
	}
	stop, err := startHelper(image, dir, size)
	if err != nil {
		return nil, err
	}
	loop, err := attachLoop(image)
	// From here on, only the loop device keeps the image alive.
	err = errors.Join(err, unix.Unmount(image, unix.MNT_DETACH), os.Remove(image))
	if err == nil {
		err = formatAndMount(loop.Name(), dir)
	}
	if loop != nil {
		err = errors.Join(err, loop.Close())
	}
	if err != nil {
		return nil, errors.Join(err, stop())
	}
	return stop, nil
}

// startHelper mounts the image, and starts the process that serves it.
func startHelper(image, dir string, size int64) (stop func() error, err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	fd, err := unix.Open(fuseDevice, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("%w: open %s: %w", ErrUnavailable, fuseDevice, err)
	}
	connection := os.NewFile(uintptr(fd), fuseDevice)
	defer connection.Close()
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0,allow_other", fd, unix.S_IFREG)
	if err := unix.Mount("chronos-bench", image, "fuse", 0, options); err != nil {
		return nil, fmt.Errorf("%w: mount the image: %w", ErrUnavailable, err)
	}
	helper := exec.Command(self, Argument, dir, strconv.FormatInt(size, 10))
	helper.Stderr, helper.ExtraFiles = os.Stderr, []*os.File{connection}
	helper.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // The helper must outlive Ctrl-C.
	stdin, err := helper.StdinPipe()
	if err == nil {
		err = helper.Start()
	}
	if err != nil {
		return nil, errors.Join(err, unix.Unmount(image, unix.MNT_DETACH))
	}
	return func() error { return errors.Join(stdin.Close(), helper.Wait()) }, nil
}

// attachLoop returns a loop device for the image. The device detaches itself after its last use.
func attachLoop(image string) (*os.File, error) {
	control, err := os.Open(loopControl)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	defer control.Close()
	backing, err := os.OpenFile(image, os.O_RDWR|unix.O_DIRECT, 0)
	if err != nil {
		return nil, err
	}
	defer backing.Close()
	number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
	if err != nil {
		return nil, fmt.Errorf("find a free loop device: %w", err)
	}
	loop, err := os.OpenFile("/dev/loop"+strconv.Itoa(number), os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	config := unix.LoopConfig{Fd: uint32(backing.Fd())}
	config.Info.Flags = unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO
	if err := unix.IoctlLoopConfigure(int(loop.Fd()), &config); err != nil {
		return nil, errors.Join(fmt.Errorf("attach %s: %w", loop.Name(), err), loop.Close())
	}
	return loop, nil
}

func formatAndMount(device, dir string) error {
	// The image starts as zeros, so neither mkfs nor the kernel has to clear the inode tables.
	out, err := exec.Command("mkfs.ext4", "-q", "-b", "4096", "-m", "0", "-E",
		"nodiscard,lazy_itable_init=1,lazy_journal_init=1", device).CombinedOutput()
	if err != nil {
		return fmt.Errorf("mkfs.ext4: %w\n%s", err, out)
	}
	// A cloud volume has no write cache, so a sync sends it no flush.
	if err := unix.Mount(device, dir, "ext4", 0, "barrier=0,noinit_itable"); err != nil {
		return fmt.Errorf("mount %s: %w", device, err)
	}
	return nil
}
