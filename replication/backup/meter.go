package backup

// Progress says how many bytes a command has read. Total is an estimate, which may change. It is
// never below Done, and equals Done when the command has read everything.
type Progress struct{ Done, Total int64 }

// meter counts bytes, and passes each change to a callback. The calls do not overlap.
type meter struct {
	// state holds the one value. It is not a mutex, because the callback may take any lock.
	state    chan Progress
	onChange func(Progress)
}

func newMeter(onChange func(Progress)) meter {
	m := meter{make(chan Progress, 1), onChange}
	m.state <- Progress{}
	return m
}

// add counts bytes that were read, and corrects the total.
func (m meter) add(done, total int64) {
	m.update(func(p Progress) Progress { return Progress{p.Done + done, p.Total + total} })
}

// expect sets the number of bytes that remain.
func (m meter) expect(remaining int64) {
	m.update(func(p Progress) Progress { return Progress{p.Done, p.Done + remaining} })
}

func (m meter) update(change func(Progress) Progress) {
	p := change(<-m.state)
	defer func() { m.state <- p }()
	if m.onChange != nil {
		m.onChange(p)
	}
}

func (m meter) done() int64 {
	p := <-m.state
	m.state <- p
	return p.Done
}
