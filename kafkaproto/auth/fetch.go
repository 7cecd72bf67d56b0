package auth

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

const discoveryPath = "/.well-known/openid-configuration"

// fetchKeys returns the issuer's current keys within fetchTimeout.
func (o *OAuth) fetchKeys(ctx context.Context) (none parsedKeys, err error) {
	if o.Keys != nil {
		return o.keysOfFile()
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	from := o.JWKSURL
	if from == "" {
		if from, err = o.discover(ctx); err != nil {
			return none, fmt.Errorf("the discovery of its key URL has failed: %w", err)
		}
	}
	text, err := o.get(ctx, from)
	if err != nil {
		return none, err
	}
	return parseKeys(text)
}

func (o *OAuth) keysOfFile() (set parsedKeys, err error) {
	text, err := o.Keys()
	if err == nil {
		set, err = parseKeys(text)
	}
	if err == nil && len(set.keys) == 0 {
		err = errors.New("it has no public signing key" + set.skipped)
	}
	if err != nil {
		return set, fmt.Errorf("the file of %s cannot be used: %w", o.setting("jwks-url"), err)
	}
	return set, nil
}

// discover returns the key URL in the issuer's discovery document.
func (o *OAuth) discover(ctx context.Context) (string, error) {
	text, err := o.get(ctx, strings.TrimSuffix(o.Issuer, "/")+discoveryPath)
	if err != nil {
		return "", err
	}
	var document struct {
		Issuer  string `json:"issuer"`
		JWKSURL string `json:"jwks_uri"`
	}
	if err := json.Unmarshal(text, &document); err != nil {
		return "", fmt.Errorf("%s is not a discovery document: %w", discoveryPath, err)
	}
	if document.Issuer != o.Issuer {
		return "", fmt.Errorf("the provider calls itself %.200q, and %s must be exactly that",
			document.Issuer, o.setting("issuer"))
	}
	err = checkURL(document.JWKSURL)
	if strings.HasPrefix(o.Issuer, "https:") && !strings.HasPrefix(document.JWKSURL, "https:") {
		err = errors.New("must start with https://") // Another machine must not point at loopback.
	}
	if err != nil {
		return "", fmt.Errorf("the jwks_uri %.200q %w", document.JWKSURL, err)
	}
	return document.JWKSURL, nil
}

// get sends no Accept header, because Kubernetes refuses application/json for its keys.
func (o *OAuth) get(ctx context.Context, url string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	token, err := o.bearerToken()
	if err != nil {
		return nil, err
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := o.httpClient().Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	switch status := response.StatusCode; status {
	case http.StatusOK:
	case http.StatusUnauthorized, http.StatusForbidden:
		return nil, fmt.Errorf("the response has HTTP status %d; check %s", status,
			o.setting("jwks-token-file"))
	default:
		return nil, fmt.Errorf("the response has HTTP status %d; the URL must respond without a "+
			"redirect", status)
	}
	text, err := io.ReadAll(response.Body)
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, fmt.Errorf("the response is larger than %d MiB", responseBytesMax>>20)
	}
	return text, err
}

// skippedBytesMax bounds the reasons that are kept for one key set.
const skippedBytesMax = 1 << 10

// parsedKeys has the public signing keys of a key set.
type parsedKeys struct {
	keys    []jose.JSONWebKey
	skipped string // for each signing key that cannot be used, "; " and the reason
}

// parseKeys reads a key set. As RFC 7517 asks, a key that cannot be used does not fail the others.
func parseKeys(text []byte) (parsed parsedKeys, _ error) {
	var set struct {
		Keys []any `json:"keys"`
	}
	if err := json.NewDecoder(bytes.NewReader(text)).Decode(&set); err != nil {
		return parsed, fmt.Errorf("the content is not a JSON Web Key Set: %w", err)
	}
	if set.Keys == nil {
		return parsed, errors.New(`the content has no field "keys"; give the issuer's jwks_uri`)
	}
	for _, item := range set.Keys {
		fields, _ := item.(map[string]any)
		if use, _ := fields["use"].(string); use != "" && use != "sig" {
			continue
		}
		if key, err := parseKey(fields); err == nil {
			parsed.keys = append(parsed.keys, key)
		} else if len(parsed.skipped) < skippedBytesMax {
			parsed.skipped += fmt.Sprintf("; key %.100q: %.200s", key.KeyID, err)
		}
	}
	return parsed, nil
}

// parseKey gives go-jose only the key itself. It would also check the certificates and thumbprints,
// which verify no token, and which issuers get wrong. The result has its ID even after an error.
func parseKey(fields map[string]any) (key jose.JSONWebKey, err error) {
	used := map[string]string{}
	for _, name := range []string{"kty", "crv", "n", "e", "x", "y"} {
		if value, ok := fields[name].(string); ok {
			used[name] = strings.TrimRight(value, "=") // RFC 7518 forbids padding, but issuers add it.
		}
	}
	text, _ := json.Marshal(used) // Strings cannot fail.
	if fields["d"] != nil || fields["k"] != nil {
		err = errors.New("it is secret; publish only a public key")
	} else {
		err = key.UnmarshalJSON(text)
	}
	key.KeyID, _ = fields["kid"].(string)
	return key, err
}
