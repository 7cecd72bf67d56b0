package assignor

// ranking keeps members sorted by load, which is their number of partitions. Changing a load by one
// takes constant time.
type ranking struct {
	load     []int   // by member
	order    []int32 // members, the least loaded first
	position []int32 // index of each member in order
	// start[n] is the index in order of the first member with a load of at least n.
	start []int32
}

func newRanking(members, loadMax int) ranking {
	r := ranking{
		load:     make([]int, members),
		order:    make([]int32, members),
		position: make([]int32, members),
		start:    make([]int32, loadMax+2),
	}
	for m := range r.order {
		r.order[m], r.position[m] = int32(m), int32(m)
	}
	for load := 1; load < len(r.start); load++ {
		r.start[load] = int32(members)
	}
	return r
}

// increase adds one to a member's load. It swaps the member to the end of its bucket, and moves the
// start of the next bucket down to include it.
func (r *ranking) increase(m int32) {
	above := r.load[m] + 1
	r.start[above]--
	r.swap(r.position[m], r.start[above])
	r.load[m] = above
}

// decrease subtracts one from a member's load. It swaps the member to the start of its bucket, and
// moves that start past it.
func (r *ranking) decrease(m int32) {
	own := r.load[m]
	r.swap(r.position[m], r.start[own])
	r.start[own]++
	r.load[m] = own - 1
}

func (r *ranking) swap(i, j int32) {
	r.order[i], r.order[j] = r.order[j], r.order[i]
	r.position[r.order[i]], r.position[r.order[j]] = i, j
}
