// Package auth finds out who a client is, from a password, an OAuth token or a certificate.
//
// One Authenticator serves the Kafka listeners and the HTTP API. It does not touch client sockets:
// the caller passes SASL messages to an Exchange, and writes the audit line of a Failure. All work
// runs on the caller's goroutine, except that KeepKeysFresh has one for each issuer.
//
// # Passwords
//
// The metadata holds SCRAM credentials. PLAIN and HTTP passwords are checked against them, so there
// is no second store. The credentials of the user admin are derived from a file, and exist only in
// this broker's memory.
//
// A client cannot tell which users exist. An unknown user is checked against a decoy credential,
// which has the salt format and the iterations that most stored users have. Every wrong password
// gets the same message after the same time. Only a user whose salt format or iterations differ
// from the majority's can be recognized, because SCRAM reveals both.
//
// # Tokens
//
// A token's iss selects one Issuer, and only that issuer's keys can verify it. Each issuer owns its
// keys and its fetches, and no fetch holds a slot of the pool, so an issuer that hangs delays only
// its own tokens. Each name belongs to one issuer: all but the first have a prefix, no prefix
// begins another, and the first may not use any of them. A token whose groups cannot be read in
// full is refused, because a missing group may have a Deny. Nothing is stored on disk.
//
// # Floods
//
// Three limits apply, and none of them locks an account or bans an address:
//
//   - A failure is reported after failureDelay.
//   - After failureBurst recent failures, each attempt from the address waits for throttleDelay
//     before it is checked. A correct login waits too. Otherwise an attacker could take the lack
//     of a quick response as a failure, and hang up. Tokens cannot be guessed, so only a failed
//     one waits, and one that the issuer has signed never counts against its address. A user who
//     has logged in from the address does not wait either, until that user fails there.
//   - Key derivations and signature checks run in a pool that has a quarter of the cores, and that
//     pauses after each failure. Throttled addresses share one place in its queue for
//     passwords, and one for tokens. A token that has been verified before needs no place.
package auth
