package journal

// Stats holds a journal's counters since Open, and its current size.
type Stats struct {
	Commits      int64 // Commits counts commit records.
	Confirms     int64 // Confirms counts the empty records written by Confirm.
	Entries      int64 // Entries counts committed entries.
	WrittenBytes int64 // WrittenBytes is the size of the records on disk, including padding.
	Waits        int64 // Waits counts commits that found no file ready.
	Recycled     int64 // Recycled counts reuses of files.

	Files      int   // Files is the current number of files.
	FullFiles  int   // FullFiles is the number of full files that await release.
	FileBytes  int64 // FileBytes is the total size of the files.
	Unreleased int64 // Unreleased counts the commit records that a crash now would replay.
}

// Stats returns the journal's statistics.
func (j *Journal) Stats() Stats {
	c := &j.counters
	s := Stats{
		Commits: c.commits.Load(), Entries: c.entries.Load(), Confirms: c.confirms.Load(),
		WrittenBytes: c.writtenBytes.Load(), Waits: c.waits.Load(), Recycled: c.recycled.Load(),
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	s.Files, s.FullFiles = len(j.mu.files), len(j.mu.full)
	for _, f := range j.mu.files {
		s.FileBytes += f.header.fileBytes
	}
	s.Unreleased = int64(j.mu.next - 1 - j.mu.released)
	return s
}
