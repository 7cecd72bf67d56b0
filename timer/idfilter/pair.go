package idfilter

// Pair is a filter and its replacement. To rebuild the filter, the owner sets Next, adds the stored
// IDs to it, and calls Install. The owner provides the lock.
type Pair struct {
	Ready *Filter // nil until the first Install
	Next  *Filter // nil unless it is being built
}

// AddNew adds hashes to both filters, because the scan for Next may have passed their IDs.
func (p *Pair) AddNew(hashes []uint64) {
	for _, f := range [...]*Filter{p.Ready, p.Next} {
		if f != nil {
			f.AddNew(hashes)
		}
	}
}

// Install replaces Ready with Next.
func (p *Pair) Install() { p.Ready, p.Next = p.Next, nil }

// Added returns the number of IDs in Ready.
func (p *Pair) Added() int64 {
	if p.Ready == nil {
		return 0
	}
	return p.Ready.ids
}
