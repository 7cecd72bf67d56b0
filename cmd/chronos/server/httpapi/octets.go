package httpapi

import (
	"encoding/base64"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/strictjson"
)

// Octets represents arbitrary bytes in JSON, as Text if they are valid UTF-8 and as Base64
// otherwise. Both fields are nil for a null value.
type Octets struct {
	Text   *string
	Base64 *string
}

// octetsOf encodes p as text or base64.
func octetsOf(p []byte) Octets {
	text, encoded := strictjson.TextOrBase64(p)
	return Octets{text, encoded}
}

// Bytes decodes the value, and returns nil for null. name is the field name for error messages.
func (o Octets) Bytes(name string) ([]byte, error) {
	switch {
	case o.Text != nil && o.Base64 != nil:
		return nil, invalidf("%s and %s_base64 are mutually exclusive; give one", name, name)
	case o.Text != nil:
		return []byte(*o.Text), nil
	case o.Base64 == nil:
		return nil, nil
	}
	p, err := base64.StdEncoding.DecodeString(*o.Base64)
	if err != nil {
		return nil, invalidf("%s_base64 is not standard base64 with padding", name)
	}
	return p, nil
}
