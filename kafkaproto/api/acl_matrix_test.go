package api_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// permissionsNeeded lists what aclFixture.request needs for each API, in the order of the checks.
// Other tests cover the filtering of lists and the topics of share sessions.
var permissionsNeeded = map[string][]string{
	"ApiVersions":                           {},
	"SaslHandshake":                         {},
	"SaslAuthenticate":                      {},
	"DescribeCluster":                       {},
	"CreateDelegationToken":                 {},
	"RenewDelegationToken":                  {},
	"ExpireDelegationToken":                 {},
	"DescribeDelegationToken":               {},
	"StreamsGroupHeartbeat":                 {},
	"StreamsGroupDescribe":                  {},
	"StreamsGroupTopologyDescriptionUpdate": {},
	"ListGroups":                            {},
	"ListTransactions":                      {},
	"Produce":                               {"Write topic t"},
	"Fetch":                                 {"Read topic t"},
	"DescribeProducers":                     {"Read topic t"},
	"ListOffsets":                           {"Describe topic t"},
	"OffsetForLeaderEpoch":                  {"Describe topic t"},
	"Metadata":                              {"Describe topic t"},
	"DescribeTopicPartitions":               {"Describe topic t"},
	"CreateTopics":                          {"Create topic new"},
	"DeleteTopics":                          {"Delete topic t"},
	"DeleteRecords":                         {"Delete topic t"},
	"CreatePartitions":                      {"Alter topic t"},
	"DescribeConfigs":                       {"DescribeConfigs topic t"},
	"AlterConfigs":                          {"AlterConfigs topic t"},
	"IncrementalAlterConfigs":               {"AlterConfigs topic t"},
	"FindCoordinator":                       {"Describe group g"},
	"DescribeGroups":                        {"Describe group g"},
	"JoinGroup":                             {"Read group g"},
	"SyncGroup":                             {"Read group g"},
	"Heartbeat":                             {"Read group g"},
	"LeaveGroup":                            {"Read group g"},
	"ShareFetch":                            {"Read group g"},
	"ShareAcknowledge":                      {"Read group g"},
	"ConsumerGroupHeartbeat":                {"Read group g", "Describe topic t"},
	"ShareGroupHeartbeat":                   {"Read group g", "Describe topic t"},
	"OffsetCommit":                          {"Read group g", "Read topic t"},
	"AlterShareGroupOffsets":                {"Read group g", "Read topic t"},
	"OffsetFetch":                           {"Describe group g", "Describe topic t"},
	"DescribeShareGroupOffsets":             {"Describe group g", "Describe topic t"},
	"ConsumerGroupDescribe":                 {"Describe group g", "Describe topic t"},
	"ShareGroupDescribe":                    {"Describe group g", "Describe topic t"},
	"OffsetDelete":                          {"Delete group g", "Read topic t"},
	"DeleteShareGroupOffsets":               {"Delete group g", "Read topic t"},
	"DeleteGroups":                          {"Delete group g"},
	"InitProducerId":                        {"Write txn x"},
	"EndTxn":                                {"Write txn x"},
	"AddPartitionsToTxn":                    {"Write txn x", "Write topic t"},
	"AddOffsetsToTxn":                       {"Write txn x", "Read group g"},
	"TxnOffsetCommit":                       {"Write txn x", "Read group g", "Read topic t"},
	"DescribeTransactions":                  {"Describe txn x"},
	"DescribeAcls":                          {"Describe cluster"},
	"DescribeUserScramCredentials":          {"Describe cluster"},
	"DescribeLogDirs":                       {"Describe cluster"},
	"DescribeQuorum":                        {"Describe cluster"},
	"ListPartitionReassignments":            {"Describe cluster"},
	"WriteTxnMarkers":                       {"Alter cluster"},
	"CreateAcls":                            {"Alter cluster"},
	"DeleteAcls":                            {"Alter cluster"},
	"AlterUserScramCredentials":             {"Alter cluster"},
	"AlterReplicaLogDirs":                   {"Alter cluster"},
	"ElectLeaders":                          {"Alter cluster"},
	"AlterPartitionReassignments":           {"Alter cluster"},
	"UpdateFeatures":                        {"Alter cluster"},
	"UnregisterBroker":                      {"Alter cluster"},
	"UnregisterController":                  {"Alter cluster"},
	"AddRaftVoter":                          {"Alter cluster"},
	"RemoveRaftVoter":                       {"Alter cluster"},
	"DescribeClientQuotas":                  {"DescribeConfigs cluster"},
	"ListConfigResources":                   {"DescribeConfigs cluster"},
	"AlterClientQuotas":                     {"AlterConfigs cluster"},
}

// TestACLMatrix sends every version of every API with exactly the permissions that it needs, without
// each of them, without authentication, and in audit mode.
func TestACLMatrix(t *testing.T) {
	testenv.Slow(t)
	for _, a := range newFixture(t).service.List() {
		needs, ok := permissionsNeeded[a.Name]
		if !ok {
			t.Errorf("%s is missing from permissionsNeeded", a.Name)
		}
		for version := a.ServedFrom; version <= a.Max; version++ {
			if a.Name == "AddPartitionsToTxn" && version >= 4 {
				needs = []string{"ClusterAction cluster"}
			}
			m := matrixCell{a.Name, kmsg.Key(a.Key), version, needs}
			t.Run(fmt.Sprint(a.Name, " v", version), m.run)
		}
	}
}

type matrixCell struct {
	name    string
	key     kmsg.Key
	version int16
	needs   []string
}

func (m matrixCell) run(t *testing.T) {
	fresh := func(mode authz.Mode, rules ...string) *aclFixture {
		b := newACLFixture(t, mode)
		b.replicas.Of("t", 1).Put(records(t, 1, 1, compression.None)) // for DeleteRecords
		b.grant(rules...)
		return b
	}
	b := fresh(authz.Enforce).as(root)
	allowed := errorCodes(b.do(m.request(b)))
	for _, code := range deniedCodes {
		if slices.Contains(allowed, code) {
			t.Fatalf("a super user gets the codes %v", allowed)
		}
	}
	b = fresh(authz.Enforce, m.needs...)
	b.expect(m.request(b), allowed...)
	if b.authorizer.Denials() != 0 {
		t.Error("an allowed request was counted as denied")
	}
	if b = fresh(authz.Enforce, m.needs...).as(acl.Anonymous); len(m.needs) == 0 {
		b.do(m.request(b))
		if b.authorizer.Denials() != 0 {
			t.Error("an unrestricted API was denied")
		}
		return
	}
	m.checkDenied(b, m.needs[0])
	for _, need := range m.needs { // No other operation on the resource replaces the needed one.
		rules := append([]string{"deny " + need, "All" + need[strings.Index(need, " "):]}, m.needs...)
		if m.name == "WriteTxnMarkers" {
			rules = append(rules, "deny ClusterAction cluster")
		}
		m.checkDenied(fresh(authz.Enforce, rules...), need)
		for i, rule := range rules { // The Deny of a group wins over the user's own Allow.
			if strings.HasPrefix(rule, "deny ") {
				rules[i] += " for Group:banned"
			}
		}
		m.checkDenied(fresh(authz.Enforce, rules...).memberOf("team", "banned"), need)
	}
	var ofTeam []string
	for _, need := range m.needs {
		ofTeam = append(ofTeam, need+" for Group:team", "deny "+need+" for Group:banned")
	}
	for _, group := range []string{"team", "roots"} {
		b = fresh(authz.Enforce, ofTeam...).memberOf("other", group)
		b.expect(m.request(b), allowed...)
	}
	m.checkDenied(fresh(authz.Enforce, ofTeam...).memberOf("other"), m.needs[0])
	b = fresh(authz.Audit)
	if slices.Contains([]string{"CreateAcls", "DeleteAcls", "AlterUserScramCredentials"}, m.name) {
		m.checkDenied(b, m.needs[0])
	} else {
		b.expect(m.request(b), allowed...)
		if b.authorizer.Denials() == 0 {
			t.Error("audit mode did not report the missing permission")
		}
	}
}

func (b *aclFixture) memberOf(groups ...string) *aclFixture {
	b.session.Client.Groups = acl.NewGroups(groups...)
	return b
}

func (m matrixCell) request(b *aclFixture) kmsg.Request { return b.request(m.key, m.version) }

func (m matrixCell) checkDenied(b *aclFixture, missing string) {
	b.t.Helper()
	before, want := b.state(), deniedCodes[ruleForAlice(missing).Type]
	out := b.do(m.request(b))
	if dirs, ok := out.(*kmsg.DescribeLogDirsResponse); ok && m.version < 3 && len(dirs.Dirs) == 0 {
		dirs.ErrorCode = want // These versions have no field for the code.
	}
	if !slices.Equal(slices.Compact(errorCodes(out)), []int16{want}) {
		b.t.Errorf("without %s: want code %d in %s", missing, want, asJSON(out))
	}
	if after := b.state(); after != before {
		b.t.Errorf("without %s, the state changed from\n%s\nto\n%s", missing, before, after)
	}
	principal := b.session.Client.Principal
	if !b.hasLogged("client request refused", m.name, principal, kerr.TypedErrorForCode(want).Message) ||
		!b.hasLogged("verdict", m.name, principal) {
		b.t.Errorf("without %s, a line of the client log or the audit log is missing: %v", missing, b.seen.All())
	}
}

// TestDenialRevealsNothingAboutTopic checks that the denial of a name is the same whether or not the
// topic exists, and that the denial of an ID does not contain the name.
func TestDenialRevealsNothingAboutTopic(t *testing.T) {
	for _, a := range newFixture(t).service.List() {
		needs := permissionsNeeded[a.Name]
		if len(needs) == 0 || !strings.HasSuffix(needs[len(needs)-1], "topic t") {
			continue
		}
		for version := a.ServedFrom; version <= a.Max; version++ {
			b := newACLFixture(t, authz.Enforce)
			b.grant(needs[:len(needs)-1]...)
			r := b.request(kmsg.Key(a.Key), version)
			existing := asJSON(b.do(r))
			if err := b.replicas.DeleteTopicContext(t.Context(), b.id); err != nil {
				t.Fatal(err)
			}
			missing := b.do(r)
			if slices.Contains(errorCodes(missing), kerr.UnknownTopicID.Code) || strings.HasSuffix(a.Name, "GroupDescribe") {
				if strings.Contains(existing, `"t"`) || strings.Contains(existing, "topic t ") {
					t.Errorf("%s v%d reveals the name: %s", a.Name, version, existing)
				}
			} else if asJSON(missing) != existing {
				t.Errorf("%s v%d: an existing topic gives\n%s\na missing one\n%s", a.Name, version, existing, asJSON(missing))
			}
		}
	}
}

func TestChangesAreAudited(t *testing.T) {
	for key, detail := range map[kmsg.Key]string{
		kmsg.CreateTopics:              "topic created",
		kmsg.DeleteTopics:              "topic deleted",
		kmsg.CreatePartitions:          "partition count raised to 3",
		kmsg.DeleteRecords:             "records of partition 1 deleted",
		kmsg.AlterConfigs:              "set retention.ms=5; delete all other configs",
		kmsg.IncrementalAlterConfigs:   "set retention.ms=5; delete segment.ms",
		kmsg.AlterClientQuotas:         "producer_byte_rate",
		kmsg.DeleteGroups:              "group deleted",
		kmsg.OffsetDelete:              "offsets of topic t deleted in partitions [0]",
		kmsg.AlterShareGroupOffsets:    "start offsets reset: t-1=1",
		kmsg.DeleteShareGroupOffsets:   "share state deleted for topics t",
		kmsg.WriteTxnMarkers:           "transaction marker for producer 5 in t-1",
		kmsg.ElectLeaders:              "requested: t [0 1]",
		kmsg.AlterPartitionAssignments: "t-0 to brokers [7]",
		kmsg.AlterReplicaLogDirs:       "t [0 1] to /elsewhere",
		kmsg.RemoveRaftVoter:           "voter 8",
	} {
		for _, run := range []string{"allowed", "denied", "validate only"} {
			b := newACLFixture(t, authz.Enforce)
			r := b.request(key, -1)
			if run != "denied" {
				b.grant("All cluster", "All topic *", "All group *")
			}
			if field := reflect.ValueOf(r).Elem().FieldByName("ValidateOnly"); field.IsValid() {
				field.SetBool(run == "validate only")
			} else if run == "validate only" {
				continue
			}
			b.do(r)
			if b.hasLogged("verdict", alice, detail) != (run == "allowed") {
				t.Errorf("%s, %s: the logs have %v", key.Name(), run, b.seen.All())
			}
		}
	}
}
