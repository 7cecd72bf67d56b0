package signals

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// Context returns a context that SIGTERM and SIGINT cancel, until stop is called.
func Context(parent context.Context) (_ context.Context, stop context.CancelFunc) {
	return signal.NotifyContext(parent, syscall.SIGTERM, os.Interrupt)
}

// Unattended keeps a hangup, and the end of the program that reads the output, from killing the
// process. systemd would take either death for a success, and not restart it. Other commands must
// still end when their reader does. The signals are caught, because children inherit ignored ones.
func Unattended() {
	dropped := make(chan os.Signal, 1)
	signal.Notify(dropped, syscall.SIGPIPE)
	notifyHangup(dropped)
}

// ForWorker is like Unattended, but also returns each SIGTERM, SIGINT and SIGHUP.
func ForWorker() (_ chan os.Signal, stop func()) {
	Unattended()
	requests := make(chan os.Signal, 2) // one to finish the jobs, and one to abort them
	signal.Notify(requests, syscall.SIGTERM, os.Interrupt)
	notifyHangup(requests)
	return requests, func() { signal.Stop(requests) }
}

func notifyHangup(c chan<- os.Signal) {
	if !signal.Ignored(syscall.SIGHUP) { // Under nohup, it stays ignored, also for children.
		signal.Notify(c, syscall.SIGHUP)
	}
}
