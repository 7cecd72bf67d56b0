package auth_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/auth/authtest"
)

func TestPersonOfAGrant(t *testing.T) {
	const ours, other, ann = `"aud":"a","sub":"s",`, `"aud":"other","sub":"s",`, `"email":"ann"`
	const inG, inH, unverified = ann + `,"groups":"g"`, ann + `,"groups":"h"`, `,"email_verified":false`
	issuer, stranger := authtest.NewIssuer(t), authtest.NewIssuer(t)
	// Without members, the access token is opaque, and UserInfo fails.
	for name, c := range map[string]struct{ access, id, userInfo, want, doubt string }{
		"the access token decides":  {ours + inG, `"email":"bob","groups":"h"`, "", "User:ann[g]", ""},
		"it names the console":      {ours + inG + `,"client_id":"console"`, ann, "", "User:ann[g]", ""},
		"it is for another API":     {other + inG, ann, "", "User:ann[g]", ""},
		"it is of another subject":  {other + inG + `,"sub":"x"`, ann, ann, "User:ann[]", "has no groups"},
		"it has another name":       {other + `"email":"bob"`, inH, "", "User:ann[h]", `is the name of "bob"`},
		"it has expired":            {ours + inG + `,"exp":1`, inH, "", "User:ann[h]", ""},
		"it is forged":              {ours + inG, ann, inH, "User:ann[h]", ""},
		"it omits the groups":       {ours + `"hasgroups":true`, inH, "", "too many groups", ""},
		"a member of no group":      {ours + ann, ann, "refused", "User:ann[]", ""},
		"an outage may hide groups": {ours + ann, ann, "", "UserInfo fails", ""},
		"only roles in the token":   {ours + ann + `,"roles":"g"`, inH, "", "User:ann[g h]", "the access token lacks"},
		"groups in the ID token":    {ours + ann, inH, "", "User:ann[h]", "the access token lacks"},
		"groups in UserInfo":        {ours + ann, ann, inH, "User:ann[h]", "the access token lacks"},
		"groups but no roles":       {"", inH, "", "User:ann[h]", ""},
		"the name in UserInfo":      {"", `"groups":"g"`, inH, "User:ann[g]", ""},
		"UserInfo is needed":        {"", ann, "", "UserInfo fails", ""},
		"unverified":                {ours + inG, ann + unverified, "", "not verified", ""},
		"unverified in UserInfo":    {"", ann, inG + `,"email_verified":"false"`, "not verified", ""},
		"an early ID token":         {"", inH + `,"nbf":1e11`, "", "nbf is", ""},
		"unverified but unused":     {ours + `"groups":"g"`, ann + unverified, "", "User:s[g]", ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, auth.Options{OAuth: &auth.OAuth{
				Issuer: issuer.URL, Audience: "a", PrincipalClaim: "client_id,email,sub", GroupsClaim: "roles,groups",
			}})
			parse := func(members string) (claims map[string]any, _ error) {
				if members == "" {
					return nil, errors.New("UserInfo fails")
				} else if members == "refused" {
					return nil, auth.ErrTokenForAnotherAPI
				}
				f.must(json.Unmarshal([]byte(`{"sub":"s",`+members+"}"), &claims))
				return claims, nil
			}
			g := auth.Grant{UserInfo: func() (map[string]any, error) { return parse(c.userInfo) }}
			g.IDClaims, _ = parse(c.id)
			if name == "it is forged" {
				g.AccessToken = f.sign(stranger, c.access+`,"iss":"`+issuer.URL+`"`)
			} else if c.access != "" {
				g.AccessToken = f.sign(issuer, c.access)
			}
			id, err := f.Issuers()[0].Person(t.Context(), g)
			got, doubt := fmt.Sprint(id.Principal, id.Groups.Names()), f.Stats().Doubt
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, c.want) || !strings.Contains(doubt, c.doubt) || c.doubt == "" && doubt != "" {
				t.Errorf("got %s, with the doubt %q", got, doubt)
			}
			f.clock.Advance(time.Hour)
			if f.Stats().Doubt != "" {
				t.Error("the doubt has lasted for an hour")
			}
		})
	}
}

func TestABearerTokenWithAnUnverifiedAddressIsRefused(t *testing.T) {
	issuer := authtest.NewIssuer(t)
	f := newFixture(t, auth.Options{OAuth: &auth.OAuth{Issuer: issuer.URL, Audience: "a", PrincipalClaim: "name,email"}})
	for members, want := range map[string]string{
		`"email_verified":false`:              `!"ann" is not verified`,
		`"email_verified":"false"`:            `!"ann" is not verified`,
		`"email_verified":true`:               "User:ann[]",
		`"email_verified":false,"name":"bob"`: "User:bob[]",
	} {
		f.wantLogin(f.sign(issuer, `"aud":"a","email":"ann",`+members), want)
	}
}

func TestAPersonNeedsTheScopes(t *testing.T) {
	issuer := authtest.NewIssuer(t)
	f := newFixture(t, auth.Options{OAuth: &auth.OAuth{Issuer: issuer.URL, Audience: "a", Scope: "kafka"}})
	const refusal = `lacks the scope "kafka", which --oauth-scope requires; add it to --oidc-scopes`
	for _, c := range []struct{ token, granted, want string }{
		{f.sign(issuer, `"aud":"a","sub":"s","scp":"kafka"`), "api://a/kafka", "User:s <nil>"},
		{f.sign(issuer, `"aud":"a","sub":"s","scope":"email"`), "kafka", refusal},
		{f.sign(issuer, `"aud":"other","sub":"s"`), "kafka", refusal},
		{"opaque", "openid kafka", "User:s <nil>"},
		{"opaque", "openid", refusal},
	} {
		id, err := f.Issuers()[0].Person(t.Context(), auth.Grant{
			AccessToken: c.token, IDClaims: map[string]any{"sub": "s"}, Scopes: strings.Fields(c.granted),
		})
		if got := fmt.Sprint(id.Principal, " ", err); !strings.Contains(got, c.want) {
			t.Errorf("granted %s: got %s, want %s", c.granted, got, c.want)
		}
	}
}
