package harness

import (
	"bytes"
	"sync"
)

// logBytesMax limits the retained output of a server. The tail is kept because it explains a
// failure.
const logBytesMax = 256 << 10

// logBuffer keeps the last logBytesMax bytes that a process wrote.
type logBuffer struct {
	mu struct {
		sync.Mutex
		tail []byte
		dump *bytes.Buffer // see divert
	}
}

// Write never fails. When the buffer is full, it drops the older half.
func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if dump := b.mu.dump; dump != nil {
		dump.Write(p[:min(len(p), dumpBytesMax-dump.Len())])
		return len(p), nil
	}
	b.mu.tail = append(b.mu.tail, p...)
	if over := len(b.mu.tail) - logBytesMax; over > 0 {
		keep := min(len(b.mu.tail), logBytesMax/2)
		b.mu.tail = append([]byte(nil), b.mu.tail[len(b.mu.tail)-keep:]...)
	}
	return len(p), nil
}

// divert sends all further output to dump, so that it does not push the logs out.
func (b *logBuffer) divert(dump *bytes.Buffer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.dump = dump
}

// String returns the retained output.
func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return string(b.mu.tail)
}
