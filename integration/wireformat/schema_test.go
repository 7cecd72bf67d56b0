package wireformat

import (
	"cmp"
	"fmt"
	"go/types"
	"reflect"
	"slices"
	"strings"
)

// schemas describes how encoding/json encodes Go types.
type schemas struct {
	untagged map[*types.Var]bool // encoded fields whose key is their Go name
	nested   map[*types.Var]bool // fields that were described as part of a larger document
}

func hasMethod(t types.Type, name string) bool {
	return types.NewMethodSet(types.NewPointer(t)).Lookup(nil, name) != nil
}

// describe returns the schema of t. parents are the types that contain it.
func (s *schemas) describe(t types.Type, parents ...types.Type) string {
	switch {
	case slices.Contains(parents, t):
		return "recursive"
	case hasMethod(t, "MarshalJSON"), hasMethod(t, "UnmarshalJSON"):
		return "custom json"
	case hasMethod(t, "MarshalText"):
		return "custom text"
	}
	parents = append(parents, t)
	switch t := t.Underlying().(type) {
	case *types.Basic:
		return types.Typ[t.Kind()].Name()
	case *types.Pointer:
		return "nullable " + s.describe(t.Elem(), parents...)
	case *types.Slice:
		if element := s.describe(t.Elem(), parents...); element != "uint8" {
			return "array of " + element
		}
		return "base64"
	case *types.Array:
		return fmt.Sprintf("array of %d %s", t.Len(), s.describe(t.Elem(), parents...))
	case *types.Map:
		return "map from " + s.describe(t.Key(), parents...) + " to " + s.describe(t.Elem(), parents...)
	case *types.Struct:
		if keys := s.keys(t, parents); keys != "" {
			return "{" + strings.ReplaceAll(keys, "\n", "\n  ") + "\n}"
		}
		return "{}"
	default:
		return "any"
	}
}

// keys lists the keys of a struct in encoding order. Embedded structs are flattened.
func (s *schemas) keys(t *types.Struct, parents []types.Type) (text string) {
	for i := range t.NumFields() {
		field, tag := t.Field(i), reflect.StructTag(t.Tag(i)).Get("json")
		if len(parents) > 1 {
			s.nested[field.Origin()] = true
		}
		key, options, _ := strings.Cut(tag, ",")
		inner, isStruct := indirect(field.Type()).Underlying().(*types.Struct)
		embedsStruct := field.Embedded() && isStruct
		switch {
		case tag == "-", !field.Exported() && !embedsStruct:
		case embedsStruct && key == "":
			text += s.keys(inner, append(parents, field.Type()))
		default:
			if key == "" {
				s.untagged[field.Origin()] = true
			}
			label := strings.TrimSpace(fmt.Sprintf("%q %s", cmp.Or(key, field.Name()), options))
			text += "\n" + label + ": " + s.describe(field.Type(), parents...)
		}
	}
	return text
}

func indirect(t types.Type) types.Type {
	if pointer, ok := t.(*types.Pointer); ok {
		return indirect(pointer.Elem())
	}
	return t
}
