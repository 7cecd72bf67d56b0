package vfs

import "golang.org/x/sys/unix"

// FlipBit inverts one bit of a file, as a failing disk does. Both readers and a later power cut see
// the change. An unsynced write that covers the byte may still repair it.
func (c *Crash) FlipBit(name string, position int64, bit int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, err := c.lookupLocked("flip", name)
	if err != nil {
		return err
	}
	if n.dir || position < 0 || position >= n.live.size {
		return pathError("flip", name, unix.EINVAL)
	}
	for _, content := range []*content{&n.live, &n.durable} {
		var b [1]byte
		if content.readAt(b[:], position) == 1 {
			b[0] ^= 1 << bit
			content.writeAt(b[:], position)
		}
	}
	n.durable.share()
	return nil
}

// LastWrite returns the position and the length of the newest write to a file. The length is 0 if
// the file does not exist, or was not written since the last power cut.
func (c *Crash) LastWrite(name string) (position, length int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, err := c.lookupLocked("stat", name)
	if err != nil {
		return 0, 0
	}
	return n.lastWriteAt, n.lastWriteBytes
}
