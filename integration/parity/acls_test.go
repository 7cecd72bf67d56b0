package parity

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestACLs(t *testing.T) {
	users, recorded := allUsers(), openGolden(t, "testdata/acls.golden")
	fixtures, scenarios := readScenarios(t, "testdata/fixtures.txt"), readScenarios(t, "testdata/scenarios.txt")
	b := start(t, longSessions)
	if !*record {
		checkCoverage(t, b, scenarios)
	}
	b.createUsers(t, users)
	for _, f := range fixtures {
		b.run(t, f, trial{name: admin})
	}
	for _, s := range scenarios {
		recorded.judge(t, s.name, checksum(s, users, fixtures), s.trials(users),
			func(t *testing.T, tr trial) string { return b.run(t, s, tr) })
	}
}

// checkCoverage requires a scenario for each version of each API that the server advertises.
func checkCoverage(t *testing.T, b *broker, scenarios []scenario) {
	resp, err := b.connect(t, admin).Do(&kmsg.ApiVersionsRequest{})
	check(t, err)
	for _, api := range resp.(*kmsg.ApiVersionsResponse).ApiKeys {
		for version := api.MinVersion; version <= api.MaxVersion; version++ {
			if !slices.ContainsFunc(scenarios, func(s scenario) bool {
				st := s.subject()
				return st.key == api.ApiKey && st.oldest <= version && version <= st.newest
			}) {
				t.Errorf("version %d of %s has no scenario; add one", version, kmsg.NameForKey(api.ApiKey))
			}
		}
	}
}
