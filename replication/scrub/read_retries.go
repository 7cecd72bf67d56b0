package scrub

import (
	"time"

	"go.uber.org/zap"
)

const (
	// retryPause is the time between two retries of a failed read.
	retryPause = time.Second
	// warningPause is the least time between two log lines about failed reads.
	warningPause = time.Minute
)

// readRetries repeats the reads that have failed, and logs them.
type readRetries struct {
	retryAt, warnAt time.Duration
	isWarned        bool // an error was logged, and no recovery since
}

// step retries the failed reads if that is due, and returns the pause until the next retry.
func (r *readRetries) step(o *Options, now time.Duration) time.Duration {
	failures := o.FS.Failures()
	if len(failures) == 0 {
		return idleMax
	}
	if now < r.retryAt {
		return r.retryAt - now
	}
	if now >= r.warnAt {
		r.warnAt, r.isWarned = now+warningPause, true
		o.Logger.Error("reads from the disk fail, and are tried again; check the disk",
			zap.String("file", failures[0].Path), zap.Int64("position", failures[0].Position),
			zap.Int("files", len(failures)), zap.Int64("read_errors", o.FS.Count()),
			zap.Error(failures[0].Err))
	}
	r.retryAt = now + retryPause
	o.FS.Retry()
	if r.isWarned && len(o.FS.Failures()) == 0 {
		r.isWarned = false
		o.Logger.Info("reads from the disk succeed again")
	}
	return retryPause
}
