package pending

import (
	"errors"

	"github.com/chronosdb/chronosdb/log/base/task"
)

// inParallel calls do for n partitions, atOnce at a time, so that they share group commits. An
// error in one call does not stop the others.
func inParallel(n, atOnce int, do func(i int) error) error {
	errs := make([]error, n)
	task.Each(n, atOnce, func(i int) { errs[i] = do(i) })
	return errors.Join(errs...)
}
