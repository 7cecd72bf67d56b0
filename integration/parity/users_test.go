package parity

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The users to whom ACLs do not apply.
const (
	admin           = "admin"           // the super user
	unauthenticated = "unauthenticated" // sends its requests without logging in
)

const randomUsers = 20

// user is a principal with one set of ACLs.
type user struct {
	name string
	// acls has entries of the form "PERMISSION OPERATION TYPE NAME [HOST]", each followed by a
	// semicolon. A name such as "a*" is a prefix.
	acls string
	// allVersions makes the user send every version of a request, and not only the newest.
	allVersions bool
}

// resourceTypes lists the operations and some patterns of each type. The first pattern covers the
// resources that the scenarios are mainly about.
var resourceTypes = []struct{ name, operations, patterns string }{
	{"topic", "read write create delete alter describe describeConfigs alterConfigs", "a* a b b* a-* *"},
	{"group", "read delete describe describeConfigs alterConfigs", "g* g h g-* *"},
	{"transactionalID", "write describe", "x* x y x-* *"},
	{"cluster", "create alter describe clusterAction describeConfigs alterConfigs idempotentWrite", "kafka-cluster"},
}

func allUsers() []user {
	const (
		allButCluster = "allow all topic *; allow all group *; allow all transactionalID *;"
		all           = allButCluster + "allow all cluster kafka-cluster;"
	)
	users := []user{
		{name: admin, acls: "deny all topic b;"},
		{name: unauthenticated},
		{name: "nothing", allVersions: true},
		{name: "everything", acls: all, allVersions: true},
		{name: "no-topic-a", acls: allButCluster + "deny all topic a*;", allVersions: true},
		{name: "no-group-g", acls: allButCluster + "deny all group g*;", allVersions: true},
		{name: "cluster-without-topics", acls: all + "deny all topic *;"},

		// These users have the least that the requests with several checks need.
		{name: "consumer", acls: "allow read group g*; allow read topic a*;"},
		{name: "member", acls: "allow read group g*; allow describe topic *;"},
		{name: "monitor", acls: "allow describe group g*; allow describe transactionalID x*; allow describe topic *;"},
		{name: "cleaner", acls: "allow delete group g*; allow read topic a*;"},
		{name: "creator", acls: "allow create topic a*; allow describe topic a*;"},
		{name: "cluster-creator", acls: "allow create cluster kafka-cluster; allow describe topic a*;"},
		{name: "cluster-deleter", acls: "allow delete cluster kafka-cluster;"},
		{name: "producer", acls: "allow write transactionalID x*; allow write topic *;"},
		{name: "processor", acls: "allow write transactionalID x*; allow read group g*; allow read topic a*;"},

		{name: "literal", acls: "allow all topic a; allow all group g; allow all transactionalID x;"},
		{name: "upper-case", acls: "allow all topic A*; allow all group G;"},
		{name: "star-as-prefix", acls: "allow all topic **;"},
		{name: "literal-denied", acls: "allow write topic a; deny write topic a;"},
		{name: "literal-in-denied-prefix", acls: "allow write topic a-missing; deny write topic a*;"},
		{name: "prefix-in-denied-prefix", acls: "allow write topic a-*; deny all topic a*;"},
		{name: "prefix-partly-denied", acls: "allow write topic a*; deny write topic a; deny write topic a-*;"},
		{name: "wildcard-denied", acls: "allow write topic a; deny write topic *;"},

		{name: "own-host", acls: "allow all topic * 127.0.0.1; deny all topic b 192.0.2.1;"},
		{name: "other-host", acls: "allow all topic * 192.0.2.1; allow all group *; deny all group g* 127.0.0.1;"},
		{name: "own-range", acls: "allow all topic * 127.0.0.0/8; deny all topic b 192.0.2.0/24;"},
		{name: "denied-range", acls: "allow all topic *; deny all topic * 127.0.0.0/30; allow all group * ::/0;"},
	}
	for _, r := range resourceTypes {
		for operation := range strings.FieldsSeq(r.operations) {
			name := r.name + "-" + operation
			acl := fmt.Sprintf("%s %s %s;", operation, r.name, strings.Fields(r.patterns)[0])
			rest := allButCluster // A permission on the cluster can replace the denied one.
			if r.name == "cluster" {
				rest = all
			}
			users = append(users, user{name: name, acls: "allow " + acl}, user{name: "no-" + name, acls: rest + "deny " + acl})
		}
	}
	for seed := range uint64(randomUsers) {
		users = append(users, randomUser(seed))
	}
	return users
}

func randomUser(seed uint64) user {
	random := rand.New(rand.NewPCG(seed, 0))
	pick := func(choices string) string {
		words := strings.Fields(choices)
		return words[random.IntN(len(words))]
	}
	u := user{name: fmt.Sprintf("r%d", seed)}
	for _, r := range resourceTypes {
		for range 2 + random.IntN(2*len(strings.Fields(r.patterns))+2) {
			u.acls += fmt.Sprintf("%s %s %s %s %s;", pick("allow allow allow deny"), pick("all all "+r.operations),
				r.name, pick(r.patterns), pick("* * * * 127.0.0.1 192.0.2.1"))
		}
	}
	return u
}

// creations returns the user's ACLs as the items of a CreateAcls request.
func (u user) creations(t *testing.T) (all []kmsg.CreateACLsRequestCreation) {
	for acl := range strings.FieldsFuncSeq(u.acls, func(r rune) bool { return r == ';' }) {
		words := append(strings.Fields(acl), "*")
		c := kmsg.NewCreateACLsRequestCreation()
		c.Principal, c.ResourceName, c.Host = "User:"+u.name, words[3], words[4]
		check(t, c.PermissionType.UnmarshalText([]byte(words[0])))
		check(t, c.Operation.UnmarshalText([]byte(words[1])))
		check(t, c.ResourceType.UnmarshalText([]byte(words[2])))
		if prefix, ok := strings.CutSuffix(c.ResourceName, "*"); ok && prefix != "" {
			c.ResourceName, c.ResourcePatternType = prefix, kmsg.ACLResourcePatternTypePrefixed
		}
		all = append(all, c)
	}
	return all
}
