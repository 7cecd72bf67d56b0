package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

const (
	// doubtReportedFor is how long Stats describes a doubtful login.
	doubtReportedFor = time.Hour
	// doubtInterval is the least time between two warnings in the log.
	doubtInterval = time.Minute
)

// ErrTokenForAnotherAPI means that UserInfo has refused an access token. Entra ID's endpoint always
// does, so unlike an outage, a refusal hides no groups.
var ErrTokenForAnotherAPI = errors.New("UserInfo does not accept the access token")

// Grant is what the issuer has returned for the code of an OpenID Connect login.
type Grant struct {
	AccessToken string
	IDClaims    map[string]any // of an ID token that the caller has verified
	// Scopes are those that the issuer says it has granted. They count if the access token is opaque.
	Scopes []string
	// UserInfo asks that endpoint about the ID token's subject. It returns nil if there is none.
	UserInfo func() (map[string]any, error)
}

// Person returns who has logged in. The access token decides if it is valid as a bearer token, so
// that the person has the same rights at every port. An error is a Failure, or that of UserInfo.
func (i *Issuer) Person(ctx context.Context, g Grant) (Identity, error) {
	access, unfit := i.accessClaims(ctx, g.AccessToken)
	if err := i.checkGrant(g, access); err != nil {
		return Identity{}, err
	}
	if unfit != nil {
		return i.personOfIDToken(g, access, FailureOf(unfit).Cause)
	}
	id, err := i.verifiedIdentity(access, g.IDClaims)
	if err != nil {
		return id, err
	}
	// The provider may be set up to send some groups only to the console.
	claims := completed(access, g.IDClaims)
	if i.lacksGroups(claims) {
		if claims, err = g.UserInfo(); err != nil && !errors.Is(err, ErrTokenForAnotherAPI) {
			return Identity{}, err
		}
	}
	names, err := i.groupNames(claims)
	if groups := acl.NewGroups(names...); len(groups.Names()) > len(id.Groups.Names()) {
		id.Groups = groups
		i.a.doubt(id, "has groups in the console that the access token lacks, so it escapes their Deny rules")
	}
	return id, err
}

// checkGrant applies the rules for a bearer token's start and scopes, whichever token names the
// person. access is nil unless the issuer has signed the access token.
func (i *Issuer) checkGrant(g Grant, access map[string]any) error {
	if err := checkNotBefore(g.IDClaims, i.a.o.Clock.Now()); err != nil {
		return err
	}
	scopes := g.Scopes
	if access != nil {
		scopes = scopesOf(access)
	}
	if err := i.o.checkScopes(scopes); err != nil {
		return refused(fmt.Sprintf("%v, which %s requires; add it to --oidc-scopes, and let the "+
			"identity provider grant it to this person", err, i.o.setting("scope")))
	}
	return nil
}

// accessClaims returns an error unless the token would name a user as a bearer token. With the
// error, it returns the claims if the issuer has signed them.
func (i *Issuer) accessClaims(ctx context.Context, jwt string) (map[string]any, error) {
	signed, err := jose.ParseSignedCompact(jwt, algorithms)
	if err != nil {
		return nil, refused("the token is not a JWT with an asymmetric signature")
	}
	if issuer, _ := i.a.issuerOf(signed); issuer != i {
		return nil, refused("the token has another issuer")
	}
	if _, err := i.VerifySignature(ctx, jwt); err != nil {
		return nil, err
	}
	claims, _, err := i.verifyClaims(ctx, jwt, signed)
	maps.DeleteFunc(claims, func(name string, _ any) bool { return namesClient(name) })
	if err == nil {
		_, err = i.userName(claims)
	}
	return claims, err
}

// namesClient reports whether a claim names a service. In a Grant, it would name everybody after
// the console.
func namesClient(claim string) bool {
	return slices.Contains([]string{"client_id", "azp", "appid", "cid"}, claim)
}

// personOfIDToken completes the ID token, because a login without its groups would escape their
// Deny rules. unfit says why the access token is no bearer token.
func (i *Issuer) personOfIDToken(g Grant, access map[string]any, unfit string) (Identity, error) {
	claims := g.IDClaims
	if subject, ok := access["sub"].(string); ok && claims["sub"] == subject && i.lacksGroups(claims) {
		claims = completed(claims, access) // Keycloak has the roles only there.
	}
	if i.lacksName(claims) || i.lacksGroups(claims) {
		info, err := g.UserInfo()
		if err != nil {
			return Identity{}, err
		}
		claims = completed(claims, info)
	}
	id, err := i.verifiedIdentity(claims, g.IDClaims)
	cause := ", where the access token was not accepted: " + unfit
	switch other, _ := i.userName(access); {
	case err != nil:
	case i.lacksGroups(claims):
		i.a.doubt(id, "has no groups, and escapes their Deny rules, in the console"+cause)
	case other != "" && other != id.Name():
		i.a.doubt(id, fmt.Sprintf("is the name of %q in the console%s", other, cause))
	}
	return id, err
}

func completed(claims, more map[string]any) map[string]any {
	all := map[string]any{}
	maps.Copy(all, more)
	maps.Copy(all, claims)
	return all
}

// lacksName reports whether the first choice for a person's name is missing.
func (i *Issuer) lacksName(claims map[string]any) bool {
	for _, path := range itemsOf(cmp.Or(i.o.PrincipalClaim, "sub")) {
		if claimAt(claims, path) != nil {
			return false
		}
		if !namesClient(path) && !strings.Contains(path, ",") {
			break
		}
	}
	return true
}

// lacksGroups reports whether all claims of groups are missing. Providers leave out an empty one.
func (i *Issuer) lacksGroups(claims map[string]any) bool {
	isPresent := func(path string) bool { return claimAt(claims, path) != nil }
	return i.o.GroupsClaim != "" && !slices.ContainsFunc(itemsOf(i.o.GroupsClaim), isPresent)
}

// verifiedIdentity refuses a name that is an unverified address, according to claims or else more.
func (i *Issuer) verifiedIdentity(claims, more map[string]any) (Identity, error) {
	id, err := i.identity(claims)
	if err == nil && i.isUnverified(id, completed(claims, more)) {
		return Identity{}, refused(fmt.Sprintf("the email address %q is not verified; verify it at the "+
			"identity provider, or name users by another claim in %s", id.Name(),
			i.o.setting("principal-claim")))
	}
	return id, err
}

// isUnverified reports whether the user's name is an email address that anybody may have entered.
func (i *Issuer) isUnverified(id Identity, claims map[string]any) bool {
	email, _ := claims["email"].(string)
	isName := slices.Contains(itemsOf(i.o.PrincipalClaim), "email") && i.o.Prefix+email == id.Name()
	return isName && fmt.Sprint(claims["email_verified"]) == "false" // Cognito sends a string.
}

// doubt is a login that has succeeded, but may have the wrong name or groups.
type doubt struct {
	text string
	at   time.Time
}

func (a *Authenticator) doubt(id Identity, problem string) {
	now := a.o.Clock.Now()
	if last := a.doubted.Load(); last == nil || now.Sub(last.at) >= doubtInterval {
		a.doubted.Store(&doubt{id.Principal + " " + problem, now})
		a.o.Logger.Warn("a login may have the wrong rights; check the identity provider's settings",
			zap.String("principal", id.Principal), zap.String("problem", problem))
	}
}
