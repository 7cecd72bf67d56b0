package authtest

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Audience is the audience of the tokens that Issuer.Token returns.
const Audience = "chronosdb"

// Issuer signs tokens and serves its public key until the test ends.
type Issuer struct {
	URL, JWKSURL string
	// TokenURL serves the client credentials grant. It accepts any secret, and returns a token for
	// one hour whose subject is the client ID.
	TokenURL string

	t   testing.TB
	key atomic.Pointer[jose.JSONWebKey]
}

// NewIssuer starts an issuer.
func NewIssuer(t testing.TB) *Issuer {
	i := &Issuer{t: t}
	i.Rotate()
	mux := http.NewServeMux()
	mux.HandleFunc("GET /keys", func(w http.ResponseWriter, _ *http.Request) {
		respond(w, jose.JSONWebKeySet{Keys: []jose.JSONWebKey{i.key.Load().Public()}})
	})
	const discovery = "GET /.well-known/openid-configuration"
	mux.HandleFunc(discovery, func(w http.ResponseWriter, _ *http.Request) {
		respond(w, map[string]string{"issuer": i.URL, "jwks_uri": i.JWKSURL})
	})
	mux.HandleFunc("POST /token", func(w http.ResponseWriter, r *http.Request) {
		client, _, _ := r.BasicAuth()
		token := i.Token(cmp.Or(client, r.FormValue("client_id")), clock.Real().Now().Add(time.Hour))
		respond(w, map[string]any{"access_token": token, "token_type": "Bearer", "expires_in": 3600})
	})
	server := httptest.NewUnstartedServer(mux)
	i.URL = "http://" + server.Listener.Addr().String()
	i.JWKSURL, i.TokenURL = i.URL+"/keys", i.URL+"/token"
	server.Start()
	t.Cleanup(server.Close)
	return i
}

func respond(w http.ResponseWriter, body any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(body) // The client reports a broken response.
}

// OAuth returns the options that accept this issuer's tokens.
func (i *Issuer) OAuth() *auth.OAuth {
	return &auth.OAuth{Issuer: i.URL, Audience: Audience, JWKSURL: i.JWKSURL, GroupsClaim: "groups"}
}

// Rotate replaces the signing key, and withdraws the old key.
func (i *Issuer) Rotate() { i.RotateTo(rand.Text()) }

// RotateTo is like Rotate, with the given key ID.
func (i *Issuer) RotateTo(id string) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	i.check(err)
	i.key.Store(&jose.JSONWebKey{Key: key, KeyID: id, Algorithm: "ES256", Use: "sig"})
}

// Token returns a token that is valid until expires, rounded down to a second.
func (i *Issuer) Token(subject string, expires time.Time, groups ...string) string {
	return i.Sign(map[string]any{
		"iss": i.URL, "aud": Audience, "sub": subject, "exp": expires.Unix(), "groups": groups,
	})
}

// Sign returns a token with exactly the given claims.
func (i *Issuer) Sign(claims map[string]any) string {
	payload, err := json.Marshal(claims)
	i.check(err)
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: i.key.Load()}, nil)
	i.check(err)
	signed, err := signer.Sign(payload)
	i.check(err)
	token, err := signed.CompactSerialize()
	i.check(err)
	return token
}

func (i *Issuer) check(err error) {
	if err != nil {
		i.t.Fatalf("token issuer: %v", err)
	}
}
