package relay

import (
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// Role says what an instance does for a route.
type Role string

// An instance is starting until it knows which one is active.
const (
	Starting Role = "starting"
	Active   Role = "active"
	Standby  Role = "standby"
)

type subject string

const (
	aboutSource   subject = "source"
	aboutTarget   subject = "target"
	aboutSession  subject = "session"
	aboutIdentity subject = "identity"
	aboutReading  subject = "reading" // of a partition, like aboutRefusal
	aboutRefusal  subject = "refusal"
	aboutWait     subject = "wait"
	aboutOrder    subject = "order"

	// These have only warnings.
	aboutReplicas subject = "replicas"
	aboutCancels  subject = "cancellations"
)

// about identifies a problem, so that a later result replaces it.
type about struct {
	subject   subject
	partition int32
}

// progress is what the lag of a partition is computed from.
type progress struct {
	end       int64
	since     time.Time // the time of the oldest record that is not copied yet, or zero
	refusedAt int64
}

// status collects what a route's goroutines know for health and metrics. No decision reads it.
type status struct {
	logger           *zap.Logger
	mu               lockorder.Mutex[lockorder.Leaf]
	role             Role
	problems         map[about]string
	warnings         map[subject]string
	marks            []mark // nil on a standby
	partitions       map[int32]progress
	copied, rejected int64
}

func newStatus(logger *zap.Logger) *status {
	return &status{
		logger: logger, role: Starting, problems: map[about]string{}, partitions: map[int32]progress{},
		warnings: map[subject]string{},
	}
}

// set replaces a problem, or removes it if err is nil. It logs only changes.
func (s *status) set(key about, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setLocked(key, err)
}

func (s *status) setLocked(key about, err error) {
	if old, exists := s.problems[key]; err == nil && exists {
		delete(s.problems, key)
		if len(s.problems) == 0 {
			s.logger.Info("no problem remains")
		}
	} else if err != nil && err.Error() != old {
		s.problems[key] = err.Error()
		s.logger.Warn("the relay waits", zap.Error(err))
	}
}

// warn is like set, for a risk that does not stop the route.
func (s *status) warn(key subject, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		delete(s.warnings, key)
	} else if err.Error() != s.warnings[key] {
		s.warnings[key] = err.Error()
		s.logger.Warn(err.Error())
	}
}

// become notes the role. An active instance passes its marks, and a standby forgets its problems.
func (s *status) become(role Role, marks ...mark) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if role != s.role {
		s.logger.Info("the role has changed", zap.String("role", string(role)))
	}
	for key := range s.problems {
		if role == Standby && key.subject != aboutSource && key.subject != aboutTarget {
			s.setLocked(key, nil)
		}
	}
	s.role = role
	s.setMarks(marks)
}

func (s *status) setMarks(marks []mark) {
	s.marks = marks
	for key := range s.problems {
		isPassed := int(key.partition) < len(marks) &&
			marks[key.partition].Next > s.partitions[key.partition].refusedAt
		if key.subject == aboutRefusal && isPassed {
			s.setLocked(key, nil)
		}
	}
}

func (s *status) noteReadable(cursors []*cursor) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := 0; i < len(cursors) && len(s.problems) > 0; i++ {
		if c := cursors[i]; c.err == nil && c.Sum == 0 {
			s.setLocked(about{aboutReading, c.partition}, nil)
		}
	}
}

func (s *status) noteEnd(partition int32, end int64, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.partitions[partition]
	p.end = end
	if int(partition) >= len(s.marks) || end <= max(s.marks[partition].Next, 0) {
		p.since = time.Time{}
	} else if p.since.IsZero() {
		p.since = now
	}
	s.partitions[partition] = p
}

func (s *status) noteRefusal(r *record, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.partitions[r.partition] = progress{s.partitions[r.partition].end, timeOf(r), r.offset}
	s.setLocked(about{aboutRefusal, r.partition}, err)
}

// noteCommit takes the last copied record of each partition.
func (s *status) noteCommit(marks []mark, last []*record, copied, rejected int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.copied, s.rejected = s.copied+int64(copied), s.rejected+int64(rejected)
	s.setMarks(marks)
	for _, r := range last {
		p := s.partitions[r.partition]
		p.since = timeOf(r)
		if r.isLast {
			p.since = time.Time{}
		}
		s.partitions[r.partition] = p
	}
}

func timeOf(r *record) time.Time {
	if r.timestamp <= 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(r.timestamp))
}

// Report is the state of a route in /health.
type Report struct {
	Source     string   `json:"source"`
	Target     string   `json:"target"`
	Role       Role     `json:"role"`
	LagRecords int64    `json:"lag_records"`
	LagSeconds float64  `json:"lag_seconds"`
	Copied     int64    `json:"copied"`
	Rejected   int64    `json:"rejected"`
	Problems   []string `json:"problems"`
	Warnings   []string `json:"warnings"`
}

// Reports returns the state of each route.
func (r *Relay) Reports() (all []Report) {
	for _, one := range r.routes {
		all = append(all, one.status.report(one.Route, one.o.Clock.Now()))
	}
	return all
}

func (s *status) report(route Route, now time.Time) Report {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := Report{
		Source: route.Source, Target: route.Target, Role: s.role, Copied: s.copied, Rejected: s.rejected,
		Problems: append([]string{}, slices.Compact(slices.Sorted(maps.Values(s.problems)))...),
		Warnings: append([]string{}, slices.Sorted(maps.Values(s.warnings))...),
	}
	for i, m := range s.marks {
		p := s.partitions[int32(i)]
		lag := max(p.end-max(m.Next, 0), 0)
		r.LagRecords += lag
		if lag > 0 && !p.since.IsZero() {
			r.LagSeconds = max(r.LagSeconds, now.Sub(p.since).Round(time.Millisecond).Seconds())
		}
	}
	return r
}
