package consumer

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// regexInstructionsMax bounds a compiled regular expression. To match a name takes time in
	// proportion to its length and to this, at most.
	regexInstructionsMax = 4096
	// regexBytesMax bounds its text before anything is made of it: topics that are listed one by one
	// have a request field of their own.
	regexBytesMax = 16 << 10
	// briefBytesMax is how much of an expression a refusal shows.
	briefBytesMax = 200
	// regexPause is the time between two searches for a regular expression, however often the topics
	// change (REGEX_BATCH_REFRESH_MIN_INTERVAL_MS in Kafka's GroupMetadataManager).
	regexPause = 10 * time.Second
	// searchMax bounds a search. A request whose own expression takes longer is refused; for any
	// other, members keep the topics that they have.
	searchMax = 5 * time.Second
	// searchStride is how many names are matched between two looks at the clock.
	searchStride = 16
)

// Search finds the topics that regular expressions stand for. That may take long, so whoever owns
// the group runs it while others use the group, and gives it to the heartbeat that waits for it.
type Search struct {
	topics Topics
	own    string   // the expression that the heartbeat brings, empty for none
	wanted []string // that one first
	found  map[string][]assignor.Topic
}

// Search returns what has to be searched for before a heartbeat: the expression that it brings, if
// that is new here, and those whose topics may have changed. It is nil if there is nothing. Without
// a group, g is nil.
func (g *Group) Search(at Moment, r *HeartbeatRequest) *Search {
	if r.MemberEpoch < JoinEpoch {
		return nil // it leaves
	}
	var wanted []string
	own := orEmpty(r.TopicRegex)
	if own == "" || g.hasSubscription(r.TopicNames, own) {
		own = ""
	} else {
		wanted = append(wanted, own)
	}
	if g != nil && g.topicsVersion != at.Topics.Version() {
		for _, s := range g.subscriptions {
			if s.regex != "" && s.version != at.Topics.Version() &&
				at.Now.Sub(s.searchedAt) >= regexPause {
				s.searchedAt = at.Now // the next heartbeat need not wait for the same
				wanted = append(wanted, s.regex)
			}
		}
	}
	if wanted == nil {
		return nil
	}
	return &Search{topics: at.Topics, own: own, wanted: wanted}
}

func (g *Group) hasSubscription(names []string, regex string) bool {
	return g != nil && g.subscriptions[subscriptionKey(sortNames(names), regex)] != nil
}

// Run matches all names. An error refuses the heartbeat. Late says that an expression of other
// members takes too long.
func (s *Search) Run(c clock.Clock) (late bool, err error) {
	s.found = make(map[string][]assignor.Topic, len(s.wanted))
	until := c.Elapsed() + searchMax
	for _, regex := range s.wanted {
		if s.found[regex] != nil {
			continue // members with other names besides have the same
		}
		switch found, ok := s.match(regex, c, until); {
		case ok:
			s.found[regex] = found
		case regex == s.own:
			return false, refuse(ErrInvalidRegex, "SubscribedTopicRegex `%s` takes more than %v to match "+
				"against all topics. Use a simpler one.", brief(regex), searchMax)
		default:
			return true, nil
		}
	}
	return false, nil
}

// of returns the topics that were found for an expression, nil if none were searched for.
func (s *Search) of(regex string) []assignor.Topic {
	if s == nil {
		return nil
	}
	return s.found[regex]
}

// match returns the topics whose whole name an expression matches, never nil. It reports false if
// it has no time left.
func (s *Search) match(
	regex string, c clock.Clock, until time.Duration,
) (found []assignor.Topic, ok bool) {
	found = []assignor.Topic{}
	pattern, err := compileRegex(regex)
	if err != nil {
		return found, true // it has come from a log, and stands for nothing that we understand
	}
	names := 0
	for name, topic := range s.topics.All() {
		if pattern.MatchString(name) {
			found = append(found, topic)
		}
		if names++; names%searchStride == 0 && c.Elapsed() > until {
			return nil, false
		}
	}
	return found, true
}

// CompileRegex returns a regular expression of a client that matches whole names, if it is neither
// too long nor too large. The error is short.
func CompileRegex(text string) (*regexp.Regexp, error) {
	if len(text) > regexBytesMax {
		return nil, fmt.Errorf("it has %d bytes, allowed are %d", len(text), regexBytesMax)
	}
	pattern, err := compileRegex(text)
	if err != nil {
		return nil, errors.New(brief(err.Error())) // It may quote all of the expression.
	}
	return pattern, nil
}

// brief is the beginning of a text that a client wrote.
func brief(text string) string {
	if len(text) <= briefBytesMax {
		return text
	}
	return strings.ToValidUTF8(text[:briefBytesMax], "") + "…"
}

func compileRegex(text string) (*regexp.Regexp, error) {
	// Alone first: what is put around it below could complete it.
	parsed, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil, err
	}
	program, err := syntax.Compile(parsed.Simplify())
	if err != nil {
		return nil, err
	}
	if len(program.Inst) > regexInstructionsMax {
		return nil, fmt.Errorf("it compiles to %d instructions, allowed are %d",
			len(program.Inst), regexInstructionsMax)
	}
	return regexp.Compile(`\A(?:` + text + `)\z`)
}
