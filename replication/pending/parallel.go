package pending

import (
	"errors"

	"golang.org/x/sync/errgroup"
)

// inParallel calls do for n partitions, atOnce at a time, so that they share group commits. An
// error in one call does not stop the others.
func inParallel(n, atOnce int, do func(i int) error) error {
	errs := make([]error, n)
	var group errgroup.Group
	group.SetLimit(atOnce)
	for i := range n {
		// The call of Wait below waits for this goroutine.
		group.Go(func() error {
			errs[i] = do(i)
			return nil
		})
	}
	_ = group.Wait() // The errors are in errs.
	return errors.Join(errs...)
}
