package pending

import (
	"errors"

	"golang.org/x/sync/errgroup"
)

// InParallel does something for n partitions, atOnce at a time, so that they share the disk's
// syncs. An error of one keeps it from none of the others.
func InParallel(n, atOnce int, do func(i int) error) error {
	errs := make([]error, n)
	var group errgroup.Group
	group.SetLimit(atOnce)
	for i := range n {
		// Wait, below, waits for it.
		group.Go(func() error {
			errs[i] = do(i)
			return nil
		})
	}
	_ = group.Wait() // each has put its error into errs
	return errors.Join(errs...)
}
