package tier

import "slices"

// Records below the start cannot be compared with the log. A root therefore lists the server runs
// whose objects belong to its history, and each data object names the run that has written it.

// writersMax limits that list, whose oldest entries are merged into the first. copiesMax limits
// manifest.Copies.
const writersMax, copiesMax = 256, 64

// writer says that the objects of a server run are this history's, up to a serial.
type writer struct {
	// Run is the time at which the run began, in nanoseconds. The first entry has 0, for all runs.
	Run  int64 `json:"run,string"`
	Last int64 `json:"last"`
}

// writers is never modified.
type writers []writer

// claims reports whether a data object belongs to the history of a root. Version 0.4.0 records no
// runs, so up to its last root, the stamps are the only evidence.
func (m *manifest) claims(root Stamp, name string, run int64) bool {
	serial := parseName(name).Serial
	hasWritten := func(w writer) bool { return (w.Run == run || w.Run == 0) && serial <= w.Last }
	return slices.Contains(m.Copies, name) || slices.ContainsFunc(m.Writers.upTo(root), hasWritten)
}

// upTo returns a new list that claims nothing after a stamp.
func (all writers) upTo(s Stamp) writers {
	if len(all) == 0 {
		return writers{{Last: s.Serial}}
	}
	all = slices.Clone(all)
	for i := range all {
		all[i].Last = min(all[i].Last, s.Serial)
	}
	return all
}

// claim records this run's objects, and the copies that follow the last stamp of this history.
func (p *Partition) claim(e *Edit, lastOwn Stamp) {
	m, run := &e.next, p.s.began
	all := slices.DeleteFunc(m.Writers.upTo(lastOwn), func(w writer) bool { return w.Run == run })
	for all = append(all, writer{run, e.Stamp.Serial}); len(all) > writersMax; all = all[1:] {
		all[1] = writer{Last: max(all[0].Last, all[1].Last)}
	}
	copies := slices.Concat(m.Copies, p.uploader.copies)
	m.Writers, m.Copies = all, copies[max(len(copies)-copiesMax, 0):]
}
