package mutant

// These bugs break authorization.
const (
	// AllowBeatsDeny lets a matching Allow win over a matching Deny.
	AllowBeatsDeny Name = "allow-beats-deny"
	// AllowWithoutRule allows an operation that no ACL matches.
	AllowWithoutRule Name = "allow-without-rule"
	// ACLHostIgnored applies an ACL to clients at any address.
	ACLHostIgnored Name = "acl-host-ignored"
	// LiteralMatchesPrefix treats a literal resource name as a prefix.
	LiteralMatchesPrefix Name = "literal-matches-prefix"
	// LongestPrefixOnly looks only at the ACLs of the longest matching prefix.
	LongestPrefixOnly Name = "longest-prefix-only"
	// DenyImplies lets a Deny of Read or Write also deny Describe.
	DenyImplies Name = "deny-implies"
	// AuditModeGrants lets anyone change users and ACLs in the audit mode.
	AuditModeGrants Name = "audit-mode-grants"
	// DenialUnaudited does not write a denial to the audit log.
	DenialUnaudited Name = "denial-unaudited"
)

var ofSecurity = []Name{
	AllowBeatsDeny, AllowWithoutRule, ACLHostIgnored, LiteralMatchesPrefix, LongestPrefixOnly,
	DenyImplies, AuditModeGrants, DenialUnaudited,
}
