package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// serverArgs make retention run often enough to take effect during a soak test. The cache is
// small, so that it is full before the baseline of the memory is taken.
var serverArgs = []string{
	"--retention-check-interval", "1s", "--log-level", "warn", "--cache-memory", "16MiB",
}

func main() {
	minutes := flag.Float64("minutes", 10, "how long the load lasts")
	dir := flag.String("dir", "", "directory for the server's data; temporary by default")
	rate := flag.Int("rate", 1500, "total records per second of all producers")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	duration := time.Duration(*minutes * float64(time.Minute))
	err := run(ctx, *dir, duration, *rate)
	if cleanErr := harness.RemoveBinary(); err == nil {
		err = cleanErr
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		os.Exit(1)
	}
	fmt.Println("soak: no leaks and no data loss")
}

// run starts a server, runs the load and checks the results.
func run(ctx context.Context, dir string, duration time.Duration, rate int) (err error) {
	if dir == "" {
		if dir, err = os.MkdirTemp("", "chronos-soak-"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	}
	data := filepath.Join(dir, "data")
	launch, addr, err := harness.ServeLaunch(data, serverArgs...)
	if err != nil {
		return err
	}
	p, err := launch.Start()
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			fmt.Fprintln(os.Stderr, p.Logs())
			p.Kill()
		}
	}()
	l, err := newLoad(ctx, addr, rate)
	if err != nil {
		return err
	}
	defer l.close()
	w := &monitor{
		pid: p.Pid(), httpAddr: launch.HTTPAddr, dataDir: data, began: time.Now(), duration: duration,
	}
	loadErr := l.run(ctx, duration, func() error {
		select {
		case <-p.Exited():
			return harness.ErrExited
		default:
			return w.sample(os.Stdout)
		}
	})
	if err := errors.Join(loadErr, ctx.Err()); err != nil {
		return err
	}
	if err := errors.Join(w.check(os.Stdout), l.check(ctx)); err != nil {
		return err
	}
	return p.Stop()
}
