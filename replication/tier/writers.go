package tier

import (
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Records below the start cannot be compared with the log. A root therefore lists the server runs
// whose objects belong to its history, and each data object names the run that has written it.
// A leader commits a root before it stores any records, so the list also knows a run that stops in
// its first round.

// writersMax limits that list, whose oldest entries are merged into the first. copiesMax limits
// manifest.Copies.
const writersMax, copiesMax = 256, 64

// writer says that the objects of a server run are this history's, up to a serial.
type writer struct {
	// Run is the time at which the run began, in nanoseconds. The first entry has 0, for all runs.
	Run  int64 `json:"run,string"`
	Last int64 `json:"last"`
	// Epoch and End claim the round after Last, which the run may have left unfinished. This log has
	// had the run's records up to End. A copy of a running server may lack the later ones.
	Epoch batch.LeaderEpoch `json:"epoch,omitempty"`
	End   batch.Offset      `json:"end,omitempty"`
}

// hasLeft reports whether an object is from the run's unfinished round, and has only records that
// this log has had.
func (w writer) hasLeft(s Stamp, index *footer) bool {
	return index.Run == w.Run && s == Stamp{w.Epoch, w.Last + 1} && index.end() <= w.End
}

// writers is never modified.
type writers []writer

// claims reports whether a data object belongs to the history of a root. Version 0.4.0 records no
// runs, so up to its last root, the stamps are the only evidence.
func (m *manifest) claims(root Stamp, name string, index *footer) bool {
	s := parseName(name).Stamp
	hasWritten := func(w writer) bool {
		return (w.Run == index.Run || w.Run == 0) && s.Serial <= w.Last || w.hasLeft(s, index)
	}
	return slices.Contains(m.Copies, name) || slices.ContainsFunc(m.Writers.upTo(root), hasWritten)
}

// author returns the writer of a root, with the claim on its next round, or the zero value. end is
// Facts.RootEpochEnd.
func (all writers) author(root Stamp, end batch.Offset) writer {
	if len(all) == 0 {
		return writer{}
	}
	w := all[len(all)-1]
	w.Epoch, w.End = root.Epoch, end
	return w
}

// withAuthor returns a new list whose last entry is w, the result of author.
func (all writers) withAuthor(w writer) writers {
	if len(all) == 0 {
		return nil
	}
	return append(slices.Clone(all[:len(all)-1]), w)
}

// finished returns a new list that claims no unfinished round.
func (all writers) finished() writers {
	all = slices.Clone(all)
	for i, w := range all {
		all[i] = writer{Run: w.Run, Last: w.Last}
	}
	return all
}

// upTo returns a new list in which no run has finished a round after a stamp.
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

// isAuthor reports whether this leadership has written the root, and so may store records.
func (p *Partition) isAuthor(f *Facts, o *outline) bool {
	w := o.author(f)
	return w.Run == p.s.began && w.Epoch == f.Epoch
}

func (o *outline) author(f *Facts) writer { return o.Writers.author(o.stamp(), f.RootEpochEnd) }

// claim records this run's objects, and the copies that follow the last stamp of this history.
func (p *Partition) claim(e *Edit, lastOwn Stamp) {
	m, run := &e.next, p.s.began
	all := slices.DeleteFunc(m.Writers.upTo(lastOwn), func(w writer) bool { return w.Run == run })
	all = append(all, writer{Run: run, Last: e.Stamp.Serial})
	for ; len(all) > writersMax; all = all[1:] {
		all[1] = writer{Last: max(all[0].Last, all[1].Last)}
	}
	copies := slices.Concat(m.Copies, p.uploader.copies)
	m.Writers, m.Copies = all, copies[max(len(copies)-copiesMax, 0):]
}
