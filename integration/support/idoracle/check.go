package idoracle

import (
	"fmt"
	"maps"
	"slices"
)

// Complaint is a kind of violation.
type Complaint string

// These are the complaints. The file of each property explains its own.
const (
	Invented       Complaint = "invented"
	AppendedTwice  Complaint = "appended twice"
	Early          Complaint = "early"
	Late           Complaint = "after its deadline"
	RunsAgain      Complaint = "runs after its completion"
	LostIdentity   Complaint = "lost its identity"
	Overlaps       Complaint = "overlaps"
	OutOfOrder     Complaint = "out of order"
	NotWithdrawn   Complaint = "not withdrawn"
	Lost           Complaint = "lost"
	TooManyRuns    Complaint = "too many runs"
	TooFewRuns     Complaint = "too few runs"
	DuplicateTaken Complaint = "a duplicate was taken"
	NotAtomic      Complaint = "not atomic"
	Altered        Complaint = "not whole"
	Shifted        Complaint = "shifted"
	Moved          Complaint = "left its partition"
)

// Violation is something in the history of an ID that must not happen.
type Violation struct {
	ID        string
	Complaint Complaint
	// Reason has the details. If no order explains the ID, it concerns one of the possible orders.
	Reason string
	// Other is a second ID that takes part, or is empty.
	Other string
}

// Result is the verdict on a history.
type Result struct {
	// Violations has each complaint at most once for an ID.
	Violations []Violation
	// IDs counts all IDs, and Undecided those with too many possible orders.
	IDs, Undecided int
}

// checker collects the violations of a history.
type checker struct {
	*History
	Result
}

// Check returns the verdict on a history.
func Check(h *History) Result {
	c, facts, ids := checker{History: h}, factsOf(h), map[string]bool{}
	for _, f := range facts {
		if f.Kind == Put {
			ids[f.ID] = true
			c.checkOnce(f)
			c.checkTiming(f)
			c.checkCompletion(f)
			c.checkIdentity(f)
			c.checkContent(f)
		}
	}
	c.checkOrigins()
	c.checkOrdering(facts)
	c.IDs = len(ids)
	needs := map[need]string{}
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		own := slices.DeleteFunc(slices.Clone(facts), func(f *fact) bool { return !f.concerns(id) })
		c.checkExclusion(own)
		s := search{History: h, facts: own}
		if complaint, reason := s.judge(); s.isExhausted() {
			c.Undecided++
		} else if complaint != "" {
			c.report(id, complaint, "%s", reason)
		} else {
			c.checkTransactions(id, &s, needs)
		}
	}
	return c.Result
}

func (c *checker) report(id string, complaint Complaint, format string, args ...any) {
	c.reportPair(id, "", complaint, format, args...)
}

func (c *checker) reportPair(id, other string, complaint Complaint, format string, args ...any) {
	isKnown := func(v Violation) bool { return v.ID == id && v.Complaint == complaint }
	if !slices.ContainsFunc(c.Violations, isKnown) {
		reason := fmt.Sprintf(format, args...)
		c.Violations = append(c.Violations, Violation{id, complaint, reason, other})
	}
}
