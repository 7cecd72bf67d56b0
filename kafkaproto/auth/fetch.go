package auth

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

const discoveryPath = "/.well-known/openid-configuration"

// fetchKeys returns the issuer's current keys within fetchTimeout.
func (o *OAuth) fetchKeys(ctx context.Context) (_ []jose.JSONWebKey, err error) {
	if o.Keys != nil {
		return o.keysOfFile()
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	from := o.JWKSURL
	if from == "" {
		if from, err = o.discover(ctx); err != nil {
			return nil, fmt.Errorf("the discovery of its key URL has failed: %w", err)
		}
	}
	text, err := o.get(ctx, from)
	if err != nil {
		return nil, err
	}
	return parseKeys(text)
}

func (o *OAuth) keysOfFile() (keys []jose.JSONWebKey, err error) {
	text, err := o.Keys()
	if err == nil {
		keys, err = parseKeys(text)
	}
	if err == nil && len(keys) == 0 {
		err = errors.New("it has no public signing key")
	}
	if err != nil {
		return nil, fmt.Errorf("the file of %s cannot be used: %w", o.setting("jwks-url"), err)
	}
	return keys, nil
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

// base64Padding matches a number of a key that is padded. RFC 7518 forbids it, but issuers do it.
var base64Padding = regexp.MustCompile(`("[nexy]"\s*:\s*"[\w-]+)=+"`)

// parseKeys returns the public signing keys of a key set, and skips all other keys (RFC 7517).
func parseKeys(text []byte) (keys []jose.JSONWebKey, _ error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.NewDecoder(bytes.NewReader(text)).Decode(&set); err != nil {
		return nil, fmt.Errorf("the content is not a JSON Web Key Set: %w", err)
	}
	if set.Keys == nil {
		return nil, errors.New(`the content has no field "keys"; give the issuer's jwks_uri`)
	}
	for _, text := range set.Keys {
		var key jose.JSONWebKey
		text = base64Padding.ReplaceAll(text, []byte(`${1}"`))
		if key.UnmarshalJSON(text) == nil && key.IsPublic() && (key.Use == "" || key.Use == "sig") {
			keys = append(keys, key)
		}
	}
	return keys, nil
}
