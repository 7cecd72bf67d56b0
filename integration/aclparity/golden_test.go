package aclparity

import (
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

const (
	goldenPath   = "testdata/kafka.golden"
	goldenHeader = `# The verdicts of Apache Kafka, written by go test -aclparity.record. Do not edit.
# Each scenario has a checksum of its inputs. Below each verdict are the users that got it.
# "*" means all other users. "USER@N" means version N and older versions.`
	otherUsers = "*"
)

// golden maps the heading of each scenario to the rest of its paragraph in the golden file.
type golden map[string]string

// heading identifies a scenario together with the inputs that its verdicts depend on.
func heading(s scenario, users []user, fixtures []scenario) string {
	return fmt.Sprintf("%s (%08x)", s.name, crc32.ChecksumIEEE(fmt.Append(nil, s, users, fixtures)))
}

func readGolden(t *testing.T) golden {
	text, err := os.ReadFile(goldenPath)
	check(t, err)
	g := golden{}
	for paragraph := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		first, rest, _ := strings.Cut(paragraph, "\n")
		g[first] = rest
	}
	return g
}

func (g golden) write(t *testing.T, headings []string) {
	paragraphs := []string{goldenHeader}
	for _, h := range headings {
		if g[h] != "" {
			paragraphs = append(paragraphs, h+"\n"+g[h])
		}
	}
	check(t, os.WriteFile(goldenPath, []byte(strings.Join(paragraphs, "\n\n")+"\n"), 0o644))
}

func (tr trial) String() string { return fmt.Sprintf("%s@%d", tr.user, tr.version) }

// encodeVerdicts returns the paragraph for the verdicts of a scenario's trials.
func encodeVerdicts(trials []trial, verdicts []string) string {
	users, older, commonest := map[string][]string{}, map[string][]string{}, verdicts[0]
	for i, tr := range trials {
		switch verdict := verdicts[i]; {
		case i == 0 || trials[i-1].user != tr.user:
			if users[verdict] = append(users[verdict], tr.user); len(users[verdict]) > len(users[commonest]) {
				commonest = verdict
			}
		case verdict != verdicts[i-1]:
			older[verdict] = append(older[verdict], tr.String())
		}
	}
	users[commonest] = []string{otherUsers}
	for verdict, names := range older {
		users[verdict] = append(users[verdict], names...)
	}
	var lines []string
	for _, verdict := range slices.Sorted(maps.Keys(users)) {
		lines = append(lines, verdict, "\t"+strings.Join(users[verdict], " "))
	}
	return strings.Join(lines, "\n")
}

// decodeVerdicts is the inverse of encodeVerdicts.
func decodeVerdicts(trials []trial, paragraph string) (verdicts []string) {
	recorded := map[string]string{}
	for pair := range slices.Chunk(strings.Split(paragraph, "\n"), 2) {
		for name := range strings.FieldsSeq(pair[1]) {
			recorded[name] = pair[0]
		}
	}
	for i, tr := range trials {
		name, verdict := tr.user, recorded[otherUsers]
		if i > 0 && trials[i-1].user == tr.user {
			name, verdict = tr.String(), verdicts[i-1]
		}
		if own, ok := recorded[name]; ok {
			verdict = own
		}
		verdicts = append(verdicts, verdict)
	}
	return verdicts
}
