package timer

// expectDueNow notes that count records of the staged batch at base were due at their append, at
// due or before, and are not delivered yet.
func (s *Schedule) expectDueNow(base Offset, count int, due UnixMs) {
	if count <= 0 {
		return
	}
	s.step.dueNow.Add(base, count)
	s.step.dueNow.Expect(due)
	s.step.dueNowUnlanded.Add(base, count)
}

// forgoDueNow takes note that a record which was due at its append will not be delivered.
func (s *Schedule) forgoDueNow(o Offset) {
	s.step.dueNow.Done(o)
	s.step.dueNowUnlanded.Done(o)
}

// setBackMax is by how much the clock may have been set back for a producer to go on waiting for a
// record that was due at its append: it comes when the clock gets there.
const setBackMax UnixMs = 60_000

// publishNowDone moves NowDone, and calls OnNowDone if it moved.
func (s *Schedule) publishNowDone(now UnixMs) {
	st := &s.step
	st.dueNow.Waive(now + setBackMax)
	done := st.dueNow.Low(st.applied.Staging)
	if st.suspended {
		// Nobody knows when deliveries go on: that they are sure to come is all there is to wait
		// for.
		done = st.applied.Staging
	}
	if raise(&s.nowDone, done) {
		s.o.OnNowDone(done, s.partitionLog.End())
	}
}

// NowDone returns a staging offset: every record below it that was due when it was appended has
// been appended to the partition log.
func (s *Schedule) NowDone() Offset { return Offset(s.nowDone.Load()) }
