package security

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/profile"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// TestMistakesSendNoRequest includes empty arguments, as unset shell variables produce them.
func TestMistakesSendNoRequest(t *testing.T) {
	isolate(t)
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	cluster.Control(func(r kmsg.Request) (kmsg.Response, error, bool) {
		t.Errorf("the server has received a %T", r)
		return nil, nil, false
	})
	t.Setenv(profile.BootstrapEnv, cluster.ListenAddrs()[0])
	for line, want := range map[string]string{
		"acl delete --all --yes":              "requires a USER",
		"acl delete  --all --yes":             "is empty",
		"acl delete User: --all --yes":        "is empty",
		"acl delete u --yes":                  "requires OPERATION RESOURCE",
		"acl delete u read":                   "is incomplete",
		"acl delete u read topic:":            "is empty",
		"acl delete u  topic:t":               "unknown operation",
		"acl delete u any topic:t":            "unknown operation",
		"acl delete u --read=":                "is empty",
		"acl delete u --read t --host=":       "--host",
		"acl delete u --all --deny":           "no other selection",
		"acl create u read orders":            "want topic:NAME",
		"acl create u --read a,b":             "matches no topic",
		"acl create u --read *.eu":            "matches no topic",
		"acl create u write group:g":          "does not apply to a group",
		"acl create u --read t --host laptop": "want an IP address",
		"acl check u read topic:a*":           "not a pattern",
		"user create u --write=":              "is empty",
		"user create u --host 192.0.2.1":      "limits ACLs and not logins",
		"user create a:b":                     "colon",
		"user delete ":                        "requires one NAME",
		"quota set --ip ::1 --fetch-rate 1":   "is for IP addresses",
		"quota delete":                        "name the entity",
		"quota delete --user u --client-id=":  "is empty",
		"quota delete --user u ":              "unknown quota",
		"quota set --user u":                  "requires a quota",
		"quota set --request-percent NaN":     "greater than 0",
		"quota set --user u --default-user":   "cannot be used together",
	} {
		expect(t, line, want)
	}
}

func TestListedResourcesCanBeTypedAgain(t *testing.T) {
	for _, pattern := range []acl.PatternType{acl.Literal, acl.Prefixed} {
		for _, name := range []string{"a", "a.", "*", "a*", "a:b"} {
			r := acl.Rule{Type: acl.TransactionalID, Name: name, Pattern: pattern}
			if got, err := parseResource(formatResource(r)); got != r || err != nil {
				t.Errorf("%v is listed as %s, which means %v (%v)", r, formatResource(r), got, err)
			}
		}
	}
}

func TestJavaSettingsAreEscaped(t *testing.T) {
	got := passwordSettings([]string{"a:1"}, profile.Security{User: "admin"}, savedUser{User: `AD\jörg`})
	if want := `username="AD\\\\j\u00f6rg" password="PASSWORD";`; !strings.Contains(got, want) {
		t.Errorf("there is no %s in\n%s", want, got)
	}
}
