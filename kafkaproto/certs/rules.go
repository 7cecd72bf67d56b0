package certs

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// CommonNameRule maps a subject to its first common name, and keeps a subject that has none. It
// skips escaped characters, so a value that contains ",CN=" cannot pose as the common name.
const CommonNameRule = `RULE:^(?:(?:[^\\]|\\.)*?[,+])??CN=((?:[^\\,+]|\\.)+).*$/$1/,DEFAULT`

var (
	// ruleSyntax matches the first rule of a list. Its groups are the rule, the pattern, the
	// replacement and the letter case.
	ruleSyntax = regexp.MustCompile(
		`^(DEFAULT|RULE:((?:[^\\/]|\\.)*)/((?:[^\\/]|\\.)*)/([LU]?))\s*(?:,\s*|$)`)
	// replacementSyntax matches the parts of a Java replacement that are not literal text.
	replacementSyntax = regexp.MustCompile(`\\.|\$(?:\d+|\{\w+\})?`)
)

// Rules map the subject of a client certificate to a user name, like Kafka's
// ssl.principal.mapping.rules. The zero value keeps the whole subject.
type Rules struct {
	// PrefersSPIFFE applies the rules to the SPIFFE ID of a certificate that has one.
	PrefersSPIFFE bool
	list          []rule
}

// rule is one entry of Rules. The zero value is DEFAULT.
type rule struct {
	// As in Kafka, a rule applies if its pattern matches the whole subject, but the replacement is
	// then made for each match of the unanchored pattern.
	whole, pattern *regexp.Regexp
	template       string // in the syntax of regexp.Expand
	letterCase     string // "L", "U" or empty
}

// ParseRules parses a comma-separated list of DEFAULT and RULE:pattern/replacement/[LU]. Patterns
// have RE2 syntax, which lacks Java's lookaround and backreferences.
func ParseRules(text string) (Rules, error) {
	var rules Rules
	for text = strings.TrimSpace(text); text != ""; {
		m := ruleSyntax.FindStringSubmatch(text)
		if m == nil {
			return Rules{}, fmt.Errorf("%q does not start with a rule; write DEFAULT or "+
				"RULE:pattern/replacement/ with an optional L or U, and separate rules with commas", text)
		}
		r := rule{letterCase: m[4]}
		if m[1] != "DEFAULT" {
			if err := r.compile(m[2], m[3]); err != nil {
				return Rules{}, fmt.Errorf("the rule %q is invalid: %w", m[1], err)
			}
		}
		rules.list, text = append(rules.list, r), text[len(m[0]):]
	}
	return rules, nil
}

func (r *rule) compile(pattern, replacement string) (err error) {
	r.pattern, err = regexp.Compile(pattern)
	if err == nil {
		r.whole, err = regexp.Compile(`^(?:` + pattern + `)$`)
	}
	if err != nil {
		return fmt.Errorf("%w; use RE2 syntax, without lookaround or backreferences", err)
	}
	r.template = replacementSyntax.ReplaceAllStringFunc(replacement, func(part string) string {
		translated, ok := r.translate(part)
		if !ok {
			err = errors.New(part + ` is not a group of the pattern; write \$ for a dollar sign`)
		}
		return translated
	})
	return err
}

// translate converts an escape or a group reference from Java's syntax to Go's.
func (r *rule) translate(part string) (_ string, ok bool) {
	if part[0] == '\\' {
		return strings.ReplaceAll(part[1:], "$", "$$"), true
	}
	if strings.HasPrefix(part, "${") {
		return part, r.pattern.SubexpIndex(part[2:len(part)-1]) >= 0
	}
	// Java takes as many digits as still name a group.
	for end := len(part); end > 1; end-- {
		if n, err := strconv.Atoi(part[1:end]); err == nil && n <= r.pattern.NumSubexp() {
			return fmt.Sprintf("${%d}%s", n, part[end:]), true
		}
	}
	return "", false
}

// Apply returns the user name that the first matching rule gives. ok is false if no rule matches.
func (rules Rules) Apply(subject string) (name string, ok bool) {
	if len(rules.list) == 0 {
		return subject, true
	}
	for _, r := range rules.list {
		if r.whole == nil {
			return subject, true
		}
		if !r.whole.MatchString(subject) {
			continue
		}
		name = r.pattern.ReplaceAllString(subject, r.template)
		switch r.letterCase {
		case "L":
			name = strings.ToLower(name)
		case "U":
			name = strings.ToUpper(name)
		}
		return name, true
	}
	return "", false
}
