package idoracle

import "slices"

// After the server has confirmed a job's success, its group does not get it again, and no redrive
// brings it back. There are two exceptions to the second half. A success that is reported after the
// lock has expired is confirmed even if the job has died. After a reset, a group reads both a job
// and its earlier copies. The same holds for a job that a worker has discarded.

func (c *checker) checkCompletion(f *fact) {
	for _, done := range f.attempts {
		if !done.endsJob() || done.Confirmed == 0 {
			continue
		}
		readsCopies := slices.ContainsFunc(c.Groups,
			func(g Group) bool { return g.Name == done.Group && g.isAfterReset() })
		endsCopies := done.Confirmed < done.Began+c.Lock && !readsCopies
		for _, a := range f.attempts {
			isSame := a.Group == done.Group && a.Run == done.Run && (a.Offset == done.Offset || endsCopies)
			if isSame && a.Began > done.Confirmed {
				c.report(f.ID, RunsAgain, "%s got %s again, %s after its completion", a.Group, a.label(),
					a.Began-done.Confirmed)
			}
		}
	}
}
