package api

import (
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// fetchContext is the fetch session state of one request.
type fetchContext struct {
	id, epoch int32        // session ID and epoch in the request
	forgotten []sessionKey // partitions to remove from the session

	opens   bool          // a full fetch that requests a new session
	session *fetchSession // set for an incremental fetch
}

// resolveSession classifies the fetch as full or incremental and selects the partitions to read:
// those in the request, or those in its session. It runs on the writer goroutine, in request order.
// A session error becomes the top-level error of the response.
func (f *fetchReply) resolveSession(w *Waiter) {
	c := &f.context
	if c.epoch == sessionInitialEpoch || c.epoch == sessionFinalEpoch {
		if c.id != noSession && f.ownSession() != nil {
			f.s.sessions.remove(c.id) // A full fetch closes the session that it names.
		}
		c.opens = c.epoch == sessionInitialEpoch && len(f.partitions) > 0 && f.isCacheable()
		return
	}
	f.err = f.resume(w)
	if f.err != nil {
		f.topics, f.partitions = nil, nil
	}
}

// ownSession returns the session that the request names, or nil if the client's principal has no
// such session.
func (f *fetchReply) ownSession() *fetchSession {
	if s := f.s.sessions.find(f.context.id); s != nil && s.principal == f.call.client.Principal {
		return s
	}
	return nil
}

// isCacheable reports whether the request's topics may be stored in a session. An invalid topic
// name can be arbitrarily long, and the session cache limits only partitions, not bytes.
func (f *fetchReply) isCacheable() bool {
	return !slices.ContainsFunc(f.topics, func(t fetchTopic) bool {
		return len(t.name) > metadata.MaxTopicNameBytes
	})
}

// resume applies an incremental fetch to its session, like Kafka's FetchManager.newContext.
func (f *fetchReply) resume(w *Waiter) error {
	c := &f.context
	s := f.ownSession()
	if s == nil {
		return errSessionNotFound
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.epoch != c.epoch {
		return errSessionEpoch
	}
	if s.usesIDs != (f.version >= fetchTopicIDs) {
		return errSessionTopicID
	}
	if !f.isCacheable() {
		return f.endSession(s)
	}
	f.eachRequested(func(key sessionKey, read partition.FetchRead) { s.setLocked(key, read) })
	for _, key := range c.forgotten {
		s.forgetLocked(key)
	}
	size := s.mu.order.Len()
	if size == 0 {
		f.s.sessions.remove(s.id)
		return nil // As in Kafka, treat the request as a full fetch.
	}
	if _, ok := w.tryReserve(int64(size) * fetchPartitionBytes); !ok ||
		!f.s.sessions.touch(s, size, f.s.o.Clock.Now()) {
		return f.endSession(s)
	}
	s.mu.epoch = nextSessionEpoch(s.mu.epoch)
	c.session = s
	f.loadPartitions(s, size)
	return nil
}

// endSession removes a session that cannot stay cached. Kafka has no error code for a memory
// shortage, so it returns errSessionNotFound. The client then sends a full fetch, whose partitions
// are charged to request memory.
func (f *fetchReply) endSession(s *fetchSession) error {
	f.s.sessions.remove(s.id)
	return errSessionNotFound
}

// eachRequested calls fn for each partition in the request.
func (f *fetchReply) eachRequested(fn func(key sessionKey, read partition.FetchRead)) {
	next := 0
	for i := range f.topics {
		t := &f.topics[i]
		for range t.count {
			p := &f.partitions[next]
			fn(sessionKey{t.name, t.id, p.index}, p.read)
			next++
		}
	}
}

// loadPartitions replaces the fetch's partitions with the session's, in session order. Adjacent
// partitions of one topic share a topic entry.
func (f *fetchReply) loadPartitions(s *fetchSession, size int) {
	f.topics, f.partitions = f.topics[:0], make([]fetchPartition, 0, size)
	s.eachLocked(func(p *sessionPartition) {
		last := len(f.topics) - 1
		if last < 0 || f.topics[last].name != p.key.name || f.topics[last].id != p.key.id {
			f.topics = append(f.topics, fetchTopic{name: p.key.name, id: p.key.id})
			last++
		}
		f.topics[last].count++
		read := p.read
		read.ReadCommitted = f.committed // As in Kafka, use this request's isolation level.
		f.partitions = append(f.partitions, fetchPartition{
			index: p.key.index, read: read, sent: p.sent,
		})
	})
}

// updateSession records the response in the session, creating a session if one was requested. It
// returns the session ID for the response.
func (f *fetchReply) updateSession() (id int32, err error) {
	c := &f.context
	switch {
	case f.err != nil:
		return noSession, nil
	case c.session != nil:
		s := c.session
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.mu.epoch != nextSessionEpoch(c.epoch) {
			return noSession, errSessionEpoch // Another request has advanced the session.
		}
		f.eachOutcome(s.recordSentLocked)
		return s.id, nil
	case c.opens:
		now := f.s.o.Clock.Now()
		s := f.s.sessions.create(f.call.client.Principal, f.version >= fetchTopicIDs, len(f.partitions),
			now, func(s *fetchSession) {
				f.eachRequested(func(key sessionKey, read partition.FetchRead) { s.setLocked(key, read) })
				f.eachOutcome(s.recordSentLocked)
			})
		if s != nil {
			return s.id, nil
		}
	}
	return noSession, nil
}

// eachOutcome calls fn with the outcome of each partition that the response lists.
func (f *fetchReply) eachOutcome(fn func(key sessionKey, out fetchOutcome)) {
	next := 0
	for i := range f.topics {
		t := &f.topics[i]
		for range t.count {
			p := &f.partitions[next]
			if p.outcome.listed {
				fn(sessionKey{t.name, t.id, p.index}, p.outcome)
			}
			next++
		}
	}
}
