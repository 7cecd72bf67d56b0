package access

import (
	"maps"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
)

// idleWarningsMax limits the warnings about ACLs at the start.
const idleWarningsMax = 20

// issuersOf converts the OAuth settings. first is nil without an issuer.
func issuersOf(settings *config.OAuth) (first *auth.OAuth, more []*auth.OAuth) {
	all, _ := settings.Issuers() // Check has validated the list.
	for _, o := range all {
		more = append(more, &auth.OAuth{
			Issuer: o.Issuer, Audience: o.Audience, JWKSURL: o.JWKSURL, PrincipalClaim: o.PrincipalClaim,
			GroupsClaim: o.GroupsClaim, Prefix: o.Prefix, Scope: o.Scope,
			CA: readerOf(o.CA), BearerToken: readerOf(o.JWKSTokenFile), Keys: readerOf(o.KeysFile()),
		})
	}
	if len(more) == 0 {
		return nil, nil
	}
	return more[0], more[1:]
}

// warnOfIdleACLs logs the principals of stored ACLs that can match no client.
func (c *Control) warnOfIdleACLs() {
	causes := map[string]error{}
	for r := range c.acls().All() {
		err := c.Authenticator.CheckPrincipal(r.Principal)
		if err != nil && len(causes) < idleWarningsMax {
			causes[r.Principal] = err
		}
	}
	for _, principal := range slices.Sorted(maps.Keys(causes)) {
		c.o.Logger.Warn("the ACLs of a principal have no effect", zap.String("principal", principal),
			zap.Error(causes[principal]))
	}
}
