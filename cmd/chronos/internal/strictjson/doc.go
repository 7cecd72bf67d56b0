// Package strictjson is the one reader of JSON that a user wrote. It refuses what encoding/json
// would silently change: text that is not Unicode, which can make two IDs one, and repeated names.
//
// Decode fills a struct, and also rejects unknown fields. A caller that must bound lists, or keep a
// value as it was written, takes the text apart with Check, Each and Unquote.
//
// An error names the field as the JSON text spells it, such as headers[1].name, and the expected
// JSON type. It never names a Go type. Of this project, the package imports only bom and usage.
package strictjson
