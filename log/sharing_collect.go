package log

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/space"
)

// This file frees shared files. It removes those that no log needs, and empties others by copying
// their live bytes into the segments.

const (
	// collectInterval is how often the shared files are checked, while there are any.
	collectInterval = time.Second
	// idleAfter is the time without a shared write after which all shared files are unshared.
	idleAfter = 5 * time.Minute
	// unshareRetry is the pause before the next attempt on a file that could not be emptied, for
	// example because of a read error.
	unshareRetry = time.Minute
	// unshareParallel is how many logs are unshared concurrently.
	unshareParallel = 4
)

// collectLoop is the goroutine that frees shared files, until Close.
func (c *Committer) collectLoop() {
	s := c.o.Sharing
	_, now := c.o.Clock.Read()
	s.lastWrite.Store(int64(now))
	for {
		if s.store.IsEmpty() {
			select {
			case <-s.wrote:
			case <-c.stop:
				return
			}
		}
		if !c.sleepFor(collectInterval) {
			return
		}
		c.checkLoad()
		didWork, err := true, error(nil)
		for didWork && err == nil && !c.isClosing.Load() {
			didWork, err = c.CollectOnce()
		}
		if err != nil && !c.isClosing.Load() {
			s.o.Logger.Warn("cannot free the space of shared files; trying again later", zap.Error(err))
			if !IsTransient(err) && !c.sleepFor(unshareRetry) {
				return
			}
		}
	}
}

// CollectOnce removes the unused shared files, and unshares one batch of those that are due. It
// reports whether there was such a batch. Only tests in Manual mode call it.
func (c *Committer) CollectOnce() (didWork bool, err error) {
	s := c.o.Sharing
	if s == nil || c.failure() != nil {
		return false, nil
	}
	if !s.isOn.Load() {
		s.store.Seal()
	}
	_, now := c.o.Clock.Read()
	files, err := s.store.Collect(now)
	if err != nil {
		return false, err
	}
	situation := shared.Situation{
		Now: now, IsIdle: now-time.Duration(s.lastWrite.Load()) >= idleAfter, Room: math.MaxInt64,
	}
	if isIdle := s.o.Tuning.IsIdle; isIdle != nil {
		situation.IsIdle = isIdle()
	}
	if s.o.Reserve != nil {
		u := s.o.Reserve.Usage()
		situation.IsLow, situation.Room = u.Level != space.Ample, u.Free/4
		situation.IsSpent = u.Level >= space.HalfSpent
	}
	plan := shared.Plan(files, situation)
	if len(plan) == 0 {
		return false, nil
	}
	for i := range files {
		if _, isPlanned := findUsage(plan, files[i].ID); isPlanned {
			files[i].RetryAt = now + unshareRetry
		}
	}
	unshareErr := c.unshareFiles(plan)
	if errors.Is(unshareErr, ErrFailed) {
		c.fail(unshareErr)
		return true, unshareErr
	}
	if unshareErr != nil && !c.isClosing.Load() {
		s.o.Logger.Warn("cannot move records out of shared files; trying again later",
			zap.Error(unshareErr))
	}
	_, err = s.store.Collect(now)
	return true, err
}

func findUsage(files []shared.Usage, id shared.FileID) (int, bool) {
	return slices.BinarySearchFunc(files, id, func(u shared.Usage, id shared.FileID) int {
		return cmp.Compare(u.ID, id)
	})
}

// unshareFiles unshares the extents of all open logs in the given files. It leaves those that a
// file has lost, so that they do not hold up the others until they are repaired.
func (c *Committer) unshareFiles(plan []shared.Usage) error {
	request := unshareRequest{
		files: shared.Span{First: plan[0].ID, Last: plan[len(plan)-1].ID},
		wants: func(e shared.Extent) bool {
			i, isPlanned := findUsage(plan, e.File)
			return isPlanned && e.At+e.Length <= plan[i].Size
		},
		onStep: func(bytes int) bool {
			c.stats.unsharedBytes.Add(int64(bytes))
			return !c.isClosing.Load()
		},
	}
	logs := c.logs()
	errs := make([]error, len(logs))
	c.each(len(logs), unshareParallel, func(i int) {
		if c.isClosing.Load() {
			return
		}
		if err := logs[i].unshare(request); err != nil && !errors.Is(err, ErrClosed) {
			errs[i] = fmt.Errorf("log %s: %w", logs[i].dir, err)
		}
	})
	// One error stands for all, but a fatal one must not be missed.
	if i := slices.IndexFunc(errs, func(err error) bool { return errors.Is(err, ErrFailed) }); i >= 0 {
		return errs[i]
	}
	return cmp.Or(errs...)
}
