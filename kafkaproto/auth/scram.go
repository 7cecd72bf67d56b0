package auth

import (
	"crypto/hmac"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// scramMessageBytesMax limits the memory that an unfinished exchange holds.
const scramMessageBytesMax = 4096

const malformedSCRAM = "the SCRAM message is malformed"

// scramChallenge is the state between the two steps of SCRAM (RFC 5802).
type scramChallenge struct {
	account     account
	credential  metadata.Credential
	header      string // the GS2 header, which the client's final message repeats
	clientFirst string // without the header
	serverFirst string
	clientNonce string
	nonce       string // the client's nonce followed by the server's random part
}

// challenge handles the client's first message.
func (a *Authenticator) challenge(mechanism, message string) (*scramChallenge, error) {
	m := metadata.SCRAMSHA256
	if mechanism == SCRAMSHA512 {
		m = metadata.SCRAMSHA512
	} else if mechanism != SCRAMSHA256 {
		return nil, refused("the SASL mechanism is not supported")
	}
	authorizationID, bare, ok := cutGS2Header(message)
	if !ok || len(message) > scramMessageBytesMax || !strings.Contains(bare, ",") {
		return nil, refused(malformedSCRAM)
	}
	fields := strings.Split(bare, ",")
	name, hasName := parseName(fields[0], "n=")
	nonce, hasNonce := strings.CutPrefix(fields[1], "r=")
	switch {
	case !hasName || !hasNonce || name == "" || nonce == "":
		return nil, refused(malformedSCRAM)
	case authorizationID != "" && authorizationID != name:
		return nil, refused(otherAuthorizationID)
	case slices.Contains(fields[2:], "tokenauth=true"):
		return nil, refused("delegation tokens are not supported")
	}
	acc, err := a.lookup(name)
	if err != nil {
		return nil, err
	}
	c := &scramChallenge{
		account: acc, credential: a.credential(acc, m), header: strings.TrimSuffix(message, bare),
		clientFirst: bare, clientNonce: nonce, nonce: nonce + a.newNonce(),
	}
	c.serverFirst = fmt.Sprintf("r=%s,s=%s,i=%d", c.nonce,
		base64.StdEncoding.EncodeToString(c.credential.Salt), c.credential.Iterations)
	return c, nil
}

// verify checks the client's final message, and returns the server's.
func (c *scramChallenge) verify(message string) (string, error) {
	h := c.credential.Mechanism.Hash()
	digest := h()
	signed, encodedProof, _ := strings.Cut(message, ",p=")
	proof, err := base64.StdEncoding.DecodeString(encodedProof)
	binding, rest, _ := strings.Cut(signed, ",")
	if err != nil || len(proof) != digest.Size() || !c.isBinding(binding) {
		return "", refused(malformedSCRAM)
	}
	// librdkafka before 2.6.1 repeats its own nonce in front. That form also contains the server's
	// random part and is covered by the proof, so it cannot be replayed either.
	nonce, _, _ := strings.Cut(rest, ",")
	if nonce != "r="+c.nonce && nonce != "r="+c.clientNonce+c.nonce {
		return "", refused("the SCRAM nonce is not the one that the server sent")
	}
	transcript := c.clientFirst + "," + c.serverFirst + "," + signed
	clientKey := mac(h, c.credential.StoredKey, transcript)
	subtle.XORBytes(clientKey, clientKey, proof)
	digest.Write(clientKey)
	switch {
	case len(c.credential.StoredKey) == 0:
		return "", c.account.failure("the user has no " + c.credential.Mechanism.String() + " credential")
	case !hmac.Equal(digest.Sum(nil), c.credential.StoredKey):
		return "", c.account.failure("wrong password")
	}
	return "v=" + base64.StdEncoding.EncodeToString(mac(h, c.credential.ServerKey, transcript)), nil
}

// isBinding reports whether field repeats the GS2 header. Kafka does not check the field, so some
// clients always send the encoding of "n,,". That is harmless: the only other content that a header
// can have is the user's own name.
func (c *scramChallenge) isBinding(field string) bool {
	return field == "c=biws" || field == "c="+base64.StdEncoding.EncodeToString([]byte(c.header))
}
