package main

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestAQueueOnAnotherTeamsTopic(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const queue = " billing.events --group shipping.events"
	s := newSite(t, "billing", "shipping")
	for _, step := range [][3]string{
		{"admin", "acl create shipping --read billing.*", ""},
		{"billing", "queue create billing.events --partitions 1", "goes to dlq.billing.events,"},
		{"billing", "queue create billing.events --group billing.audit", "goes to dlq.billing.events,"},
		{"admin", "queue create billing.events --group billing.other", "goes to dlq.billing.events,"},
		{"admin", "queue create billing.plain --group shipping.plain", "goes to dlq.shipping.plain,"},
		{"shipping", "queue create" + queue + " --attempts 1", "goes to dlq.shipping.events,"},
		{"admin", "queue create" + queue, "exists: dead-letter topic dlq.shipping.events"},

		{"billing", "produce billing.events", ""},
		{"shipping", "queue work" + queue + " -n 1 -- false", ""},
		{"shipping", "consume dlq.shipping.events -n 1", "hello"},
		{"billing", "!consume dlq.shipping.events -n 1", ""},
		{"shipping", "queue jobs" + queue + " --state dead", "exit status 1"},
		{"shipping", "!queue redrive" + queue, `needs Write on topic "billing.events"`},
		{"admin", "acl create shipping write topic:billing.events", ""},
		{"shipping", "queue redrive" + queue, "redriven: 1 record"},

		{"shipping", "queue delete" + queue + " --dry-run", "would keep: topic billing.events"},
		{"shipping", "queue delete" + queue + " --yes", "deleted: dead-letter topic dlq.shipping.events"},
		{"billing", "consume billing.events -n 1", "hello"},
	} {
		s.expect(step[0], step[1], step[2])
	}
}

func TestAnAutomaticDeadLetterTopicLeaksNoJob(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := newSite(t, "billing", "shipping")
	s.expect("billing", "topic create billing.events --partitions 1", "")
	s.expect("billing", "produce billing.events", "")
	s.expect("admin", "acl create billing read group:shipping.shared", "")
	// The first topic belongs to the other team.
	for group, want := range map[string]string{"shipping.shared": `"value":null`, "billing.own": `"value":"hello"`} {
		s.expect("admin", "share config "+group+" --config share.auto.offset.reset=earliest", "")
		s.expect("billing", "share work "+group+" billing.events -n 5 -- false", "")
		for end := time.Now().Add(testenv.Patience); time.Now().Before(end); {
			var described struct {
				Topic string `json:"dead_letter_topic"`
			}
			asAdmin(t, "GET", "http://"+s.server.http+"/v1/shares/"+group, nil, &described)
			if described.Topic != "" {
				break
			}
		}
		s.expect("admin", "consume dlq."+group+" -n 1 -o json", want)
		s.expect("admin", "share redrive "+group, "redriven: 1 record")
		s.expect("billing", "share work "+group+" billing.events -n 1 -- cat", "hello")
	}
}

// Each change runs with only the permissions that the manual names for it.
func TestAPreviewNeedsNoMorePermissionsThanItsChange(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := newSite(t, "clerk")
	s.expect("admin", "queue create mails --partitions 1", "")
	s.expect("admin", "topic create plain", "")
	s.expect("admin", "schedule put -t mails --id a --value v --in 1h", "")
	for _, c := range []struct {
		acls, changes []string
	}{
		{
			[]string{"read,write topic:mails"},
			[]string{"schedule move mails 0 0.0.0 --in 2h", "schedule now -t mails", "schedule cancel -t mails --id-prefix a"},
		},
		{[]string{"read topic:mails group:mails"}, []string{"queue purge mails", "queue retry mails --all"}},
		{[]string{"delete topic:plain"}, []string{"topic delete plain"}},
		{
			[]string{"delete topic:mails topic:dlq.mails group:mails", "alter-configs group:mails"},
			[]string{"queue delete mails"},
		},
	} {
		s.expect("admin", "acl delete clerk --all --yes", "")
		for _, rule := range c.acls {
			s.expect("admin", "acl create clerk "+rule, "")
		}
		for _, change := range c.changes {
			s.expect("clerk", change+" --dry-run", "would ")
			s.expect("clerk", change+" --yes", "")
		}
	}
}
