package metadata

import (
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

func setPassword(name string, m Mechanism) Command {
	return Command{SetCredentials: &SetCredentials{
		Name: name, SaltSecret: []byte("secret of " + name),
		Set: []Credential{NewCredential(m, IterationsMin, []byte("some salt"), []byte(name))},
	}}
}

func deletePassword(name string, m ...Mechanism) Command {
	return Command{SetCredentials: &SetCredentials{Name: name, Delete: m}}
}

func readRules(from, n int) (rules []acl.Rule) {
	for i := range n {
		rules = append(rules, acl.Rule{
			Type: acl.Group, Name: fmt.Sprint("g\xff", from+i), Pattern: acl.Literal, Principal: "User:a", Host: "*",
			Operation: acl.Read, Permission: acl.Allow,
		})
	}
	return rules
}

func TestLifeOfAUser(t *testing.T) {
	first := applyAll(t, newImage(), setPassword("a", SCRAMSHA512))
	both := applyAll(t, first, setPassword("a", SCRAMSHA256), setPassword("b", SCRAMSHA256))
	if u := both.User("a"); len(u.Credentials) != 2 || u.Serial != first.User("a").Serial ||
		first.User("a").Credential(SCRAMSHA256) != nil || string(both.SaltSecret()) != "secret of a" {
		t.Fatalf("after a second credential: %+v, salt secret %q", u, both.SaltSecret())
	}
	gone := throughSnapshot(t, applyAll(t, both, deletePassword("a", SCRAMSHA256, SCRAMSHA512)))
	again := applyAll(t, gone, setPassword("a", SCRAMSHA512))
	if gone.User("a") != nil || again.User("a").Serial == first.User("a").Serial {
		t.Fatalf("deleted: %+v, created again: %+v", gone.User("a"), again.User("a"))
	}
	weak := setPassword("a", SCRAMSHA256)
	weak.SetCredentials.Set[0].Iterations--
	for c, want := range map[Command]error{
		weak: ErrInvalidCredential, setPassword("", 1): ErrInvalidCredential, setPassword("*", 1): ErrInvalidCredential,
		setPassword("ANONYMOUS", 1): ErrInvalidCredential, setPassword("a", 3): ErrUnknownMechanism,
		deletePassword("a", SCRAMSHA512, SCRAMSHA256): ErrUnknownCredential,
	} {
		if next, _, err := Apply(first, c); !errors.Is(err, want) || next != first {
			t.Errorf("%+v: got %v, want %v", c.SetCredentials, err, want)
		}
	}
}

func TestLimitsOfUsersAndACLs(t *testing.T) {
	m := newImage()
	for i := range UsersMax {
		m = applyAll(t, m, setPassword(fmt.Sprint(i), SCRAMSHA256))
	}
	for i := 0; i < ACLsMax; i += ACLChangesMax {
		m = applyAll(t, m, Command{ChangeACLs: &ChangeACLs{Create: readRules(i, ACLChangesMax)}})
	}
	applyAll(t, m, setPassword("0", SCRAMSHA512), Command{ChangeACLs: &ChangeACLs{Create: readRules(0, 1)}})
	for i, c := range []Command{
		setPassword("one more", SCRAMSHA256),
		{ChangeACLs: &ChangeACLs{Create: readRules(ACLsMax, 1)}},
		{ChangeACLs: &ChangeACLs{Delete: readRules(0, ACLChangesMax+1)}},
	} {
		if _, _, err := Apply(m, c); !errors.Is(err, ErrSecurityLimit) {
			t.Errorf("command %d: got %v", i, err)
		}
	}
}

// TestUsersAndACLsOnASingleNode cuts the power after each change. A dump must show no secret.
func TestUsersAndACLsOnASingleNode(t *testing.T) {
	fs, user := vfs.NewCrash(1), setPassword("a", SCRAMSHA256)
	s := openStore(t, fs)
	for i, c := range []Command{
		user,
		{ChangeACLs: &ChangeACLs{Create: readRules(0, 2)}},
		deletePassword("a", SCRAMSHA256),
		{ChangeACLs: &ChangeACLs{Delete: readRules(0, 2)}},
		{ChangeACLs: &ChangeACLs{Create: readRules(5, 2)}},
	} {
		if _, err := s.Propose(c); err != nil {
			t.Fatal(err)
		}
		want := s.Image()
		fs = fs.CrashClone(0, rand.New(rand.NewPCG(1, 1)))
		s = openStore(t, fs)
		if got := s.Image(); got.IsCluster() || !reflect.DeepEqual(got.Users(), want.Users()) ||
			!slices.Equal(slices.Collect(got.ACLs().All()), slices.Collect(want.ACLs().All())) {
			t.Fatalf("command %d: recovered %+v, want %+v", i, got, want)
		}
		if err := s.snapshotLocked(); err != nil {
			t.Fatal(err)
		}
		text, _, err := InspectSnapshot(fs, s.snapshotPath())
		if err != nil || strings.Contains(string(text), `"users"`) != (i < 2) {
			t.Fatalf("command %d: the snapshot is %s (%v)", i, text, err)
		}
		keys := user.SetCredentials.Set[0]
		for _, secret := range [][]byte{keys.Salt, keys.StoredKey, keys.ServerKey, want.SaltSecret()} {
			if strings.Contains(string(text), base64.StdEncoding.EncodeToString(secret)) {
				t.Fatalf("the dump shows a secret: %s", text)
			}
		}
	}
}
