package acl

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

func randomName(rng *rand.Rand) (name string) {
	for range 1 + rng.IntN(3) {
		name += pick(rng, "a", "a", "b", "*", "!")
	}
	return name
}

// hostsOf lists the hosts of rules that match each client address.
var hostsOf = map[string][]string{
	"127.0.0.1":        {"*", "127.0.0.1", "127.0.0.0/24", "::ffff:127.0.0.1"},
	"::ffff:127.0.0.2": {"*", "127.0.0.0/24"},
	"::1%lo":           {"*", "0:0:0:0:0:0:0:1"},
}

// modelAllows applies Kafka's rules by a scan, and shares no code with the index.
func modelAllows(rules map[Rule]bool, principals []string, addr string, op Operation, res Resource) (allowed bool) {
	impliedBy := map[Operation][]Operation{Describe: {Read, Write, Delete, Alter}, DescribeConfigs: {AlterConfigs}}
	for r := range rules {
		covers := r.Pattern == Literal && (r.Name == "*" || r.Name == res.Name) ||
			r.Pattern == Prefixed && strings.HasPrefix(res.Name, r.Name)
		if !covers || r.Type != res.Type || !slices.Contains(principals, r.Principal) && r.Principal != "User:*" ||
			!slices.Contains(hostsOf[addr], r.Host) {
			continue
		}
		same := r.Operation == op || r.Operation == All
		if r.Permission == Deny && same {
			return false
		}
		allowed = allowed || r.Permission == Allow && (same || slices.Contains(impliedBy[op], r.Operation))
	}
	return allowed
}

// TestModel adds and removes random rules. Removing one of a resource's rules must keep the others
// (CVE-2024-27309), and no change may affect an earlier set.
func TestModel(t *testing.T) {
	for seed := range uint64(40) {
		rng := rand.New(rand.NewPCG(seed, 0))
		operation := func() Operation { return Read + Operation(rng.IntN(9)) }
		set, model, used := Set{}, map[Rule]bool{}, []Rule{}
		for range 50 {
			earlier, before := set, slices.SortedFunc(set.All(), Compare)
			for range 2 {
				used = append(used, Rule{
					pick(rng, Topic, Group), randomName(rng), pick(rng, Literal, Prefixed),
					pick(rng, "User:a", "User:b", Everyone, "Group:a", "Group:ab", "Group:*"),
					pick(rng, "*", "*", "*", "127.0.0.1", "127.0.0.0/24", "::ffff:127.0.0.1", "0:0:0:0:0:0:0:1", "localhost"),
					pick(rng, All, operation(), operation()), pick(rng, Allow, Allow, Deny),
				})
			}
			a, b, c := used[len(used)-1], pick(rng, used...), pick(rng, used...)
			set = set.With(a, b, a).Without(c, c)
			model[a], model[b] = true, true
			delete(model, c)
			if !slices.Equal(slices.SortedFunc(set.All(), Compare), slices.SortedFunc(maps.Keys(model), Compare)) ||
				set.Len() != len(model) || !slices.Equal(slices.SortedFunc(earlier.All(), Compare), before) {
				t.Fatalf("seed %d: the set has the wrong rules", seed)
			}
			for range 40 {
				principal, op := pick(rng, "User:a", "User:b", Anonymous), operation()
				addr := pick(rng, "127.0.0.1", "::ffff:127.0.0.2", "::1%lo")
				res := Resource{pick(rng, Topic, Group), pick(rng, "", randomName(rng), randomName(rng)+"a", randomName(rng))}
				groups, principals := pick(rng, nil, []string{"a"}, []string{"ab", "b"}, []string{"ab", "a"}), []string{principal}
				for _, name := range groups {
					principals = append(principals, "Group:"+name)
				}
				got, rule := set.Decide(Client{principal, NewGroups(groups...), netip.MustParseAddr(addr)}, op, res)
				if got != modelAllows(model, principals, addr, op, res) {
					t.Fatalf("seed %d: %s at %s, %s on %s: got %v by rule %v", seed, principals, addr, op, res, got, rule)
				}
			}
		}
		if empty := set.Without(used...); empty.Size() != 0 || len(empty.byPrincipal) != 0 {
			t.Fatalf("seed %d: an emptied set is %+v", seed, empty)
		}
	}
}

func writeRule(p Permission, pattern PatternType, name string) Rule {
	return Rule{Topic, name, pattern, "User:a", "*", Write, p}
}

func TestAllowsSome(t *testing.T) {
	for _, c := range []struct {
		allow, deny Rule
		want        bool
	}{
		{writeRule(Allow, Literal, "ab"), writeRule(Deny, Literal, "a"), true},
		{writeRule(Allow, Literal, "ab"), writeRule(Deny, Literal, "ab"), false},
		{writeRule(Allow, Literal, "ab"), writeRule(Deny, Prefixed, "a"), false},
		{writeRule(Allow, Prefixed, "ab"), writeRule(Deny, Literal, "ab"), true},
		{writeRule(Allow, Prefixed, "ab"), writeRule(Deny, Prefixed, "abc"), true},
		{writeRule(Allow, Prefixed, "ab"), writeRule(Deny, Prefixed, "ab"), false},
		{writeRule(Allow, Prefixed, "ab"), writeRule(Deny, Literal, "*"), false},
		{writeRule(Allow, Literal, "*"), writeRule(Deny, Prefixed, "*"), true},
		{writeRule(Allow, Literal, "*"), writeRule(Deny, Literal, "*"), false},
	} {
		set := NewSet(c.allow, c.deny)
		if set.AllowsSome(Client{Principal: "User:a"}, Write, Topic) != c.want ||
			set.AllowsSome(Client{Principal: "User:b"}, Write, Topic) ||
			set.AllowsSome(Client{Principal: "User:a"}, Write, Group) {
			t.Errorf("%v and %v: want %v, for this principal and type only", c.allow, c.deny, c.want)
		}
		c.allow.Principal, c.deny.Principal = "Group:x", "Group:y"
		if NewSet(c.allow, c.deny).AllowsSome(Client{Groups: NewGroups("x", "y")}, Write, Topic) != c.want {
			t.Errorf("%v and %v: want %v", c.allow, c.deny, c.want)
		}
	}
}

func TestInvalidRules(t *testing.T) {
	for text, spoil := range map[string]func(*Rule){
		"resource type": func(r *Rule) { r.Type = AnyResource },
		"pattern type":  func(r *Rule) { r.Pattern = Match },
		"Unknown(99)":   func(r *Rule) { r.Operation = 99 },
		"permission":    func(r *Rule) { r.Permission = 0 },
		"empty":         func(r *Rule) { r.Name = "" },
		"bytes":         func(r *Rule) { r.Name = strings.Repeat("n", ruleBytesMax) },
		"kafka-cluster": func(r *Rule) { r.Type = Cluster },
		"no type":       func(r *Rule) { r.Principal = "a" },
		"CIDR":          func(r *Rule) { r.Host = "127.0.0.0/33" },
	} {
		r := writeRule(Allow, Literal, "t")
		spoil(&r)
		if err := r.Check(); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), text) {
			t.Errorf("%v: got %v, want an error about %q", r, err, text)
		}
	}
}

// BenchmarkDecide checks one topic against 10,000 ACLs.
func BenchmarkDecide(b *testing.B) {
	for _, users := range []int{1000, 1} {
		var rules []Rule
		for i := range 10_000 {
			r := writeRule(Allow, Literal+PatternType(i%2), fmt.Sprint("topic-", i))
			r.Principal = fmt.Sprint("User:", i%users)
			rules = append(rules, r)
		}
		set := NewSet(rules...)
		b.Run(fmt.Sprint("users=", users), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if ok, _ := set.Decide(Client{Principal: "User:0", Addr: netip.IPv6Loopback()}, Write, OfTopic("topic-5000")); !ok {
					b.Fatal("denied")
				}
			}
		})
	}
}
