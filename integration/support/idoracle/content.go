package idoracle

// Whatever a topic has accepted is delivered, dies and is redriven with its whole key and value.

func (c *checker) checkContent(f *fact) {
	for _, j := range f.jobs {
		if j.Digest != f.Digest {
			c.report(f.ID, Altered, "%s has another key or value at offset %d", j.label(), j.Offset)
		}
		for _, l := range c.DeadLetters {
			if l.Partition == j.Partition && l.Offset == j.Offset && l.Digest != f.Digest {
				c.report(f.ID, Altered, "a dead letter of %s lacks its key or value", j.label())
			}
		}
	}
}
