package tier

import "slices"

// Records below the start cannot be compared with the log. A root therefore lists the server runs
// whose objects belong to its history, and each data object names the run that has written it.

// writersMax limits that list. The oldest entries are merged into the first.
const writersMax = 256

// writer says that the objects of a server run are this history's, up to a serial.
type writer struct {
	// Run is the time at which the run began, in nanoseconds. The first entry has 0, for all runs.
	Run  int64 `json:"run,string"`
	Last int64 `json:"last"`
}

// writers is never modified.
type writers []writer

// has reports whether an object belongs to this history. Version 0.4.0 records no runs, so its
// objects, and all under its roots, have only their stamps as evidence.
func (all writers) has(run, serial int64) bool {
	return run == 0 || len(all) == 0 || slices.ContainsFunc(all, func(w writer) bool {
		return (w.Run == run || w.Run == 0) && serial <= w.Last
	})
}

// with returns the list for the root with a serial.
func (all writers) with(serial int64, more ...writer) writers {
	if all = slices.Clone(all); len(all) == 0 {
		all = writers{{Last: serial - 1}}
	}
	for _, w := range more {
		if !all.has(w.Run, w.Last) {
			all = append(slices.DeleteFunc(all, func(old writer) bool { return old.Run == w.Run }), w)
		}
	}
	for ; len(all) > writersMax; all = all[1:] {
		all[1] = writer{Last: max(all[0].Last, all[1].Last)}
	}
	return all
}
