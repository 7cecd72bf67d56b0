package httpapi

import (
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
)

// OIDCLogin says where a browser goes to log in.
type OIDCLogin struct {
	URL string `json:"url"`
}

// readOIDCBody reads the body of a step of the OpenID Connect login.
func (c *call) readOIDCBody(into any) error {
	if !c.api.o.Gate.HasOIDC() {
		return problemf(kindRefused, "this server has no OpenID Connect login; see --oidc-client-id")
	}
	return readBody(c.request, into)
}

func beginOIDC(c *call) (any, error) {
	var body struct {
		RedirectURL string `json:"redirect_url"`
	}
	if err := c.readOIDCBody(&body); err != nil {
		return nil, err
	}
	r := c.request.WithContext(c.ctx)
	target, refusal := c.api.o.Gate.BeginOIDC(c.writer, r, c.caller, body.RedirectURL)
	if refusal != nil {
		return nil, refusal
	}
	return OIDCLogin{target}, nil
}

func finishOIDC(c *call) (any, error) {
	var body httpauth.Callback
	if err := c.readOIDCBody(&body); err != nil {
		return nil, err
	}
	r := c.request.WithContext(c.ctx)
	if refusal := c.api.o.Gate.FinishOIDC(c.writer, r, c.caller, body); refusal != nil {
		return nil, refusal
	}
	return showSession(c)
}
