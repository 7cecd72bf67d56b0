// Package strictjson decodes a JSON object that a user wrote, and rejects unknown fields.
//
// An error names the field as the JSON text spells it, such as headers[1].name, and the expected
// JSON type. It never names a Go type. The package imports only bom and usage.
package strictjson
