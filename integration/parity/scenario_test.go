package parity

import (
	"cmp"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// scenario is a sequence of requests. testdata/scenarios.txt describes the syntax.
type scenario struct {
	name  string
	users []string // nil means all users
	steps []step
}

// step is one request of a scenario.
type step struct {
	setUp          bool // the super user sends the request, which must succeed
	key            int16
	oldest, newest int16  // versions
	until          string // the request is repeated until its verdict contains this text
	body           string // YAML
}

// trial is one run of a scenario.
type trial struct {
	name    string // the user, the newcomer or the value that varies, without spaces
	version int16
}

var stepSyntax = regexp.MustCompile(`^  (set-up )?(\w+) (\d+)(?:-(\d+))? (?:until "(.*?)" )?(\{.*\})$`)

func readScenarios(t *testing.T, path string) (all []scenario) {
	text, err := os.ReadFile(path)
	check(t, err)
	for line := range strings.SplitSeq(strings.ReplaceAll(string(text), "\n    ", " "), "\n") {
		switch {
		case line == "" || line[0] == '#':
		case line[0] == ' ':
			last := &all[len(all)-1]
			last.steps = append(last.steps, parseStep(t, line))
		default:
			name, users, _ := strings.Cut(line, ":")
			all = append(all, scenario{name: name, users: slices.Collect(strings.FieldsSeq(users))})
		}
	}
	return all
}

func parseStep(t *testing.T, line string) step {
	m := stepSyntax.FindStringSubmatch(line)
	for key := int16(0); m != nil && key <= kmsg.MaxKey; key++ {
		if strings.EqualFold(kmsg.NameForKey(key), m[2]) {
			oldest, _ := strconv.Atoi(m[3]) // stepSyntax allows only digits.
			newest, _ := strconv.Atoi(cmp.Or(m[4], m[3]))
			return step{m[1] != "", key, int16(oldest), int16(newest), m[5], m[6]}
		}
	}
	t.Fatalf("bad syntax or unknown API in the step %q", line)
	return step{}
}

// subject returns the last step, whose versions are those of the scenario.
func (s scenario) subject() step { return s.steps[len(s.steps)-1] }

// trials returns the runs of the scenario. Each user starts with the newest version.
func (s scenario) trials(users []user) (all []trial) {
	for _, u := range users {
		if s.users != nil && !slices.Contains(s.users, u.name) {
			continue
		}
		for version := s.subject().newest; version >= s.subject().oldest; version-- {
			all = append(all, trial{u.name, version})
			if !u.allVersions {
				break
			}
		}
	}
	return all
}
