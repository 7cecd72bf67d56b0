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
	// regexInstructionsMax limits the size of a compiled regular expression. The worst-case time of a
	// match is proportional to that size times the length of the name.
	regexInstructionsMax = 4096
	// regexBytesMax limits the text of a regular expression before it is parsed. Long lists of topics
	// belong in the request's field for topic names.
	regexBytesMax = 16 << 10
	// briefBytesMax limits the client text that an error message quotes.
	briefBytesMax = 200
	// regexRefreshInterval is the minimum time between two searches for the same subscription, however
	// often the topics change (REGEX_BATCH_REFRESH_MIN_INTERVAL_MS in Kafka's GroupMetadataManager).
	regexRefreshInterval = 10 * time.Second
	// searchMax limits the duration of a search. A request whose new regular expression exceeds it is
	// rejected. If an existing expression exceeds it, the members keep their current topics.
	searchMax = 5 * time.Second
	// searchStride is the number of names matched between two checks of the clock.
	searchStride = 16
)

// Search matches regular expressions against all topic names. That can be slow, so the caller runs
// it without holding the group's lock, and then passes it to the heartbeat in Moment.Found.
type Search struct {
	topics Topics
	own    string   // the heartbeat's new regular expression, if any
	wanted []string // all expressions to match, starting with own
	found  map[string][]assignor.Topic

	canDescribe func(topic string) bool // see HeartbeatRequest
}

// Search returns the search to run before a heartbeat, or nil if none is needed. It covers the
// heartbeat's regular expression if the subscription is new, and existing expressions whose topics
// may have changed. g is nil if the group does not exist.
func (g *Group) Search(at Moment, r *HeartbeatRequest) *Search {
	if r.MemberEpoch < JoinEpoch {
		return nil // the member is leaving
	}
	var wanted []string
	own := OrEmpty(r.TopicRegex)
	if own == "" || g.hasSubscription(r.TopicNames, own) {
		own = ""
	} else {
		wanted = append(wanted, own)
	}
	if g != nil && g.topicsVersion != at.Topics.Version() {
		for _, s := range g.subscriptions {
			if s.regex != "" && s.version != at.Topics.Version() && g.mayRefresh(r, s.regex) &&
				at.Now.Sub(s.searchedAt) >= regexRefreshInterval {
				s.searchedAt = at.Now // keeps other heartbeats from repeating this search
				wanted = append(wanted, s.regex)
			}
		}
	}
	if wanted == nil {
		return nil
	}
	return &Search{topics: at.Topics, own: own, wanted: wanted, canDescribe: r.CanDescribe}
}

// mayRefresh reports whether a heartbeat may repeat the search for regex. With ACLs the result
// depends on the client, so only a client that subscribes to regex may. Otherwise a member with
// fewer permissions would take topics away from the other subscriptions.
func (g *Group) mayRefresh(r *HeartbeatRequest, regex string) bool {
	if r.CanDescribe == nil {
		return true
	}
	if r.TopicRegex != nil {
		return *r.TopicRegex == regex
	}
	m := g.members[r.MemberID]
	return m != nil && m.subscription.regex == regex
}

func (g *Group) hasSubscription(names []string, regex string) bool {
	return g != nil && g.subscriptions[subscriptionKey(sortNames(names), regex)] != nil
}

// Run performs the search. An error must fail the heartbeat. late means that the search timed out
// on the expression of an existing subscription.
func (s *Search) Run(c clock.Clock) (late bool, err error) {
	s.found = make(map[string][]assignor.Topic, len(s.wanted))
	until := c.Elapsed() + searchMax
	for _, regex := range s.wanted {
		if s.found[regex] != nil {
			continue // several subscriptions share this expression
		}
		switch found, ok := s.match(regex, c, until); {
		case ok:
			s.found[regex] = found
		case regex == s.own:
			return false, reject(ErrInvalidRegex, "SubscribedTopicRegex `%s` takes more than %v to match "+
				"against all topics. Use a simpler one.", brief(regex), searchMax)
		default:
			return true, nil
		}
	}
	return false, nil
}

// of returns the topics that matched regex, or nil if regex was not searched.
func (s *Search) of(regex string) []assignor.Topic {
	if s == nil {
		return nil
	}
	return s.found[regex]
}

// match returns the topics whose whole name matches regex, as a non-nil slice. It returns false if
// the time runs out.
func (s *Search) match(
	regex string, c clock.Clock, until time.Duration,
) (found []assignor.Topic, ok bool) {
	found = []assignor.Topic{}
	pattern, err := compileRegex(regex)
	if err != nil {
		return found, true // an invalid expression from the log matches nothing
	}
	names := 0
	for name, topic := range s.topics.All() {
		if pattern.MatchString(name) && (s.canDescribe == nil || s.canDescribe(name)) {
			found = append(found, topic)
		}
		names++
		if names%searchStride == 0 && c.Elapsed() > until {
			return nil, false
		}
	}
	return found, true
}

// CompileRegex compiles a client's regular expression so that it matches whole names. It enforces
// the size limits and keeps its error messages short.
func CompileRegex(text string) (*regexp.Regexp, error) {
	if len(text) > regexBytesMax {
		return nil, fmt.Errorf("the expression has %d bytes, but the limit is %d", len(text),
			regexBytesMax)
	}
	pattern, err := compileRegex(text)
	if err != nil {
		return nil, errors.New(brief(err.Error())) // The error may quote the whole expression.
	}
	return pattern, nil
}

// brief truncates client text for an error message.
func brief(text string) string {
	if len(text) <= briefBytesMax {
		return text
	}
	return strings.ToValidUTF8(text[:briefBytesMax], "") + "…"
}

func compileRegex(text string) (*regexp.Regexp, error) {
	// Parse the text on its own first, because the group around it could make an invalid text such as
	// "a)|(b" valid.
	parsed, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil, err
	}
	program, err := syntax.Compile(parsed.Simplify())
	if err != nil {
		return nil, err
	}
	if len(program.Inst) > regexInstructionsMax {
		return nil, fmt.Errorf("the expression compiles to %d instructions, but the limit is %d",
			len(program.Inst), regexInstructionsMax)
	}
	return regexp.Compile(`\A(?:` + text + `)\z`)
}
